//! The file `incomplete`: the partitions that were verified while a home replica was away.
//!
//! Such a copy serves reads. But it may lack writes that it once acked together with that replica,
//! so it proves no absence until it was compared with all. A partition is in the file before it is
//! verified. Snapshots leave the file out: a restored copy is verified anew.

use std::collections::BTreeSet;
use std::io;
use std::sync::MutexGuard;

use super::small::Kind;
use super::{Engine, OpenError};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_runtime::sync::lock;

const FILE: &str = "incomplete";
const TEMP: &str = "incomplete.tmp";
const KIND: Kind = Kind {
    magic: b"\xffSTARINC",
    version: 1,
    // 65,536 partitions.
    bytes_max: 1 << 18,
    foreign: "it is not a list of incomplete partitions",
};

impl Engine {
    /// The incomplete partitions, locked.
    pub fn incomplete(&self) -> MutexGuard<'_, BTreeSet<u32>> {
        lock(&self.incomplete)
    }

    /// Reads the file. If it is damaged, all of the ring's `partitions` are incomplete.
    pub async fn load_incomplete(&self, partitions: u32) -> Result<(), OpenError> {
        let path = self.folder.join(FILE);
        let invalid = |_| OpenError::damaged(&path, 0, "its fields are not valid");
        let read = KIND.read(&path).await.map(Option::unwrap_or_default);
        *self.incomplete() = match read.and_then(|(_, fields)| decode(&fields).map_err(invalid)) {
            Err(error @ OpenError::Damaged { .. }) => {
                tracing::warn!(%error, "this node compares its data with all other replicas");
                (0..partitions).collect()
            }
            read => read?,
        };
        Ok(())
    }

    /// Notes durably for each of these partitions whether it is incomplete.
    pub async fn set_incomplete(&self, partitions: Vec<(u32, bool)>) -> io::Result<()> {
        let engine = self.clone();
        self.in_folder(async move {
            let mut next = engine.incomplete().clone();
            for (partition, is_incomplete) in partitions {
                match is_incomplete {
                    true => next.insert(partition),
                    false => next.remove(&partition),
                };
            }
            if next != *engine.incomplete() {
                let mut fields = Vec::new();
                next.iter().for_each(|partition| fields.put_varint(u64::from(*partition)));
                KIND.replace(&engine.folder, (TEMP, FILE), &fields).await?;
                *engine.incomplete() = next;
            }
            Ok(())
        })
        .await
    }
}

fn decode(fields: &[u8]) -> Result<BTreeSet<u32>, DecodeError> {
    let mut from = Decoder::new(fields);
    std::iter::from_fn(|| (from.remaining() > 0).then(|| from.varint_u32("partition"))).collect()
}
