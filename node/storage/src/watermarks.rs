//! The file `watermarks`: the [collection watermark](Watermark) of each partition.
//!
//! It is a small file. Its fields are pairs of a partition's number (varint) and
//! its watermark. Snapshots leave it out: a restored copy is no evidence of a delete.
//!
//! Invariant: a watermark is durable before the collection, or the verification, that it stands
//! for.

use std::collections::BTreeMap;
use std::io;
use std::sync::MutexGuard;

use super::small::Kind;
use super::{Engine, OpenError};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::tombstones::watermark::Watermark;
use starling_runtime::sync::lock;
use starling_runtime::{mutant, time};

const FILE: &str = "watermarks";
const TEMP: &str = "watermarks.tmp";
const KIND: Kind = Kind {
    magic: b"\xffSTARWMK",
    version: 1,
    // 65,536 partitions of at most 302 bytes.
    bytes_max: 20 << 20,
    foreign: "it is not a file of watermarks",
};

/// Watermarks by partition.
pub type ByPartition = BTreeMap<u32, Watermark>;

/// The watermarks of an open folder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Watermarks {
    marks: ByPartition,
    is_saved: bool,
}

impl Engine {
    fn watermarks(&self) -> MutexGuard<'_, Watermarks> {
        lock(&self.watermarks)
    }

    /// Reads the file. A folder without one may be of a release that kept none, so its `verified`
    /// partitions may have collected anything. A damaged file is no evidence, and counts as empty.
    pub async fn load_watermarks(&self, verified: &[u32]) -> Result<(), OpenError> {
        let path = self.folder.join(FILE);
        let invalid = |_| OpenError::damaged(&path, 0, "its fields are not valid");
        let read = KIND.read(&path).await.and_then(|found| {
            found.map(|(_, fields)| decode(&fields).map_err(invalid)).transpose()
        });
        *self.watermarks() = match read {
            Ok(Some(_)) if mutant("watermarks-are-not-saved") => Watermarks::default(),
            Ok(Some(marks)) => Watermarks { marks, is_saved: true },
            Ok(None) => {
                let unknown = Watermark::unknown(time::wall_clock_ms());
                let marks = verified.iter().map(|partition| (*partition, unknown.clone()));
                Watermarks { marks: marks.collect(), is_saved: false }
            }
            Err(error @ OpenError::Damaged { .. }) => {
                tracing::warn!(%error, "this node no longer knows which deletes it has collected");
                Watermarks::default()
            }
            Err(error) => return Err(error),
        };
        Ok(())
    }

    /// The watermark of `partition`.
    pub fn watermark(&self, partition: u32) -> Watermark {
        self.watermarks().marks.get(&partition).cloned().unwrap_or_default()
    }

    /// Changes the watermarks, durably. After an error they are as before.
    pub async fn change_watermarks(
        &self,
        change: impl FnOnce(&mut ByPartition) + Send + 'static,
    ) -> io::Result<()> {
        let engine = self.clone();
        self.in_folder(async move {
            let mut next = Watermarks { is_saved: true, ..engine.watermarks().clone() };
            change(&mut next.marks);
            next.marks.retain(|_, mark| *mark != Watermark::default());
            if next != *engine.watermarks() {
                KIND.replace(&engine.folder, (TEMP, FILE), &encode(&next.marks)).await?;
                *engine.watermarks() = next;
            }
            Ok(())
        })
        .await
    }
}

fn encode(marks: &ByPartition) -> Vec<u8> {
    let mut fields = Vec::new();
    for (partition, mark) in marks {
        fields.put_varint(u64::from(*partition));
        mark.encode(&mut fields);
    }
    fields
}

fn decode(fields: &[u8]) -> Result<ByPartition, DecodeError> {
    let mut from = Decoder::new(fields);
    let mut marks = ByPartition::new();
    while from.remaining() > 0 {
        marks.insert(from.varint_u32("partition")?, Watermark::decode(&mut from)?);
    }
    Ok(marks)
}
