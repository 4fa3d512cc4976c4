//! The part of a node's report about what runs out with time, and the findings about it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Finding;
use crate::runtime::time;
use crate::service::base::secrets::CurrentSecrets;
use crate::service::replica::Replica;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Outlook {
    /// Why the node takes no new values. Its condition has this field already.
    #[serde(skip_serializing)]
    disk_low: Option<String>,
    /// The deleted and expired keys that it is to collect.
    dead_keys: u64,
    /// For how long their number has grown; `None`: the collection keeps up.
    dead_keys_growing_ms: Option<u64>,
    /// What is wrong with the dates of its certificate.
    certificate: Option<String>,
}

impl Outlook {
    pub(super) fn of(replica: &Replica, secrets: &CurrentSecrets) -> Self {
        let disk_low = replica.engine().why_no_new_values();
        let backlog = replica.partitions().backlog();
        let growing = backlog.grows_since().map(|since| time::now().since(since));
        Self {
            disk_low,
            dead_keys: backlog.dead(),
            dead_keys_growing_ms: growing.map(|time| time.as_millis() as u64),
            certificate: secrets.certificate_warning(),
        }
    }

    /// The finding about the disk of the node called `name`.
    pub(super) fn disk_finding(&self, name: &str) -> Option<Finding> {
        Some(Finding {
            what: format!("{name} takes no new values: {}", self.disk_low.as_ref()?),
            since: None,
            todo:
                "Delete keys, make room on its disk, or add nodes. It frees the space of deleted \
                   and expired keys by itself."
                    .to_owned(),
        })
    }

    /// The other findings about it.
    pub(super) fn findings(&self, name: &str) -> Vec<Finding> {
        let mut found = Vec::new();
        if let Some(warning) = &self.certificate {
            found.push(Finding {
                what: format!("The certificate of {name} {warning}"),
                since: None,
                todo: "Replace the files in `security.certificate` and `security.key`. The node \
                       reads them without a restart."
                    .to_owned(),
            });
        }
        if let Some(growing_ms) = self.dead_keys_growing_ms {
            found.push(Finding {
                what: format!(
                    "{name} has a growing backlog of {} deleted or expired keys",
                    self.dead_keys
                ),
                since: Some(Duration::from_millis(growing_ms)),
                todo: format!(
                    "They fill the disks, and none is collected while a storage node is down. \
                     `starling status` with the address of {name} shows what the collection waits \
                     for."
                ),
            });
        }
        found
    }
}
