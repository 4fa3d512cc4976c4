//! The ports that a service publishes. Scripts and clients reach those at `localhost`.

use crate::file::node::Node;
use crate::file::{Read, ready};

/// A TCP port of `localhost`, and the port of the service to which it leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Published {
    pub(crate) port: u16,
    pub(crate) own: u16,
    /// False: the file leaves the port open, so one that another service names goes first.
    pub(crate) is_named: bool,
}

/// Reads the items of `ports`. Where an engine would choose a free port, the service's own counts.
pub(super) fn read(items: &[Node]) -> Read<Vec<Published>> {
    let mut all = Vec::new();
    for item in items {
        let text = match item.get("published") {
            Some(published) => published.text(),
            None => item.text().rsplit(':').nth(1).unwrap_or_default(),
        };
        let first = text.split('-').next().and_then(|first| first.trim().parse::<u16>().ok());
        let first = first.filter(|first| *first > 0);
        for (offset, own) in (0..).zip(ready::ports(std::slice::from_ref(item))?) {
            let port = first.map_or(Some(own), |first| first.checked_add(offset));
            all.extend(port.map(|port| Published { port, own, is_named: first.is_some() }));
        }
    }
    Ok(all)
}
