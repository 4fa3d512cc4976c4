//! The file `registers`: what the acceptors of [registers](starling_domain::register) must remember
//! beside their objects.
//!
//! It is a small file. Its fields are the floor, the names of the linearizable buckets, and the
//! partitions that vote. Snapshots leave it out: a restored copy has forgotten votes.
//!
//! Invariants: the floor is durable before the collection that it stands for. A partition stops
//! voting, durably, before a copy that lost data is verified.

use std::collections::BTreeSet;
use std::io;
use std::ops::Bound;
use std::sync::{MutexGuard, PoisonError};

use super::small::Kind;
use super::{Engine, OpenError, WriteError};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::key::Key;
use starling_domain::object::Object;

const FILE: &str = "registers";
const TEMP: &str = "registers.tmp";
const KIND: Kind = Kind {
    magic: b"\xffSTARREG",
    version: 1,
    // 65,536 partitions and 1,024 buckets.
    bytes_max: 1 << 20,
    foreign: "it is not a file about registers",
};

/// Bytes that are read at a time while the policies are checked.
const PAGE_BYTES: usize = 1 << 20;

/// What the file holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registers {
    /// The highest round of all registers that were collected here, or where a replica came from.
    pub floor: u64,
    /// The partitions whose copies have all votes that their replicas ever gave.
    pub voting: BTreeSet<u32>,
    /// The linearizable buckets, as they were when the data was last checked against them.
    buckets: BTreeSet<String>,
}

impl Engine {
    /// The content of the file, locked.
    #[doc(hidden)]
    pub fn registers(&self) -> MutexGuard<'_, Registers> {
        self.registers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the file, for a node with these linearizable `buckets`. If they have changed, it reads
    /// all data, and fails if any of it was written under another policy.
    #[doc(hidden)]
    pub async fn load_registers(&self, buckets: &BTreeSet<String>) -> Result<(), OpenError> {
        let had_registers = self.identity_file.lock().await.as_ref().map(|f| f.has_registers());
        if buckets.is_empty() && had_registers != Some(true) {
            return Ok(());
        }
        let path = self.folder.join(FILE);
        let invalid = |_| OpenError::damaged(&path, 0, "its fields are not valid");
        let read = KIND.read(&path).await.and_then(|found| {
            found.map(|(_, fields)| Registers::decode(&fields).map_err(invalid)).transpose()
        });
        let saved = match read {
            Err(error @ OpenError::Damaged { .. }) => {
                tracing::warn!(%error, "this node recovers its votes from the other replicas");
                None
            }
            read => read?,
        };
        let is_checked = saved.as_ref().is_some_and(|saved| saved.buckets == *buckets);
        *self.registers() = saved.unwrap_or_default();
        if is_checked {
            return Ok(());
        }
        let checked = self.check_policies(buckets).await;
        checked.map_err(OpenError::disk("change the bucket policies of", &self.folder))?;
        self.save_policies(buckets.clone()).await.map_err(OpenError::disk("write", &path))
    }

    async fn check_policies(&self, buckets: &BTreeSet<String>) -> io::Result<()> {
        let check = |key: &Key, object: &Object| {
            let (bucket, was_register) = (key.bucket(), object.is_register());
            if object.is_empty() || was_register == buckets.contains(bucket) {
                return Ok(());
            }
            let (was, is) = if was_register { ("", "not ") } else { ("not ", "") };
            Err(io::Error::other(format!(
                "bucket {bucket:?} is now {is}linearizable, and has keys or tombstones from when \
                 it was {was}linearizable: set its policy back, and copy its keys to a new bucket"
            )))
        };
        let mut from = Bound::Unbounded;
        loop {
            let page = self.scan(from, Bound::Unbounded, PAGE_BYTES).await;
            let page = page.map_err(io::Error::other)?;
            page.iter().try_for_each(|(key, object)| check(key, object))?;
            let Some((last, _)) = page.last() else { break };
            from = Bound::Excluded(last.clone());
        }
        for kept in self.hint_owners() {
            let hints = self.hints_of(&kept.owner, None, usize::MAX);
            hints.iter().try_for_each(|hint| check(&hint.key, &hint.object))?;
        }
        Ok(())
    }

    async fn save_policies(&self, buckets: BTreeSet<String>) -> io::Result<()> {
        let mut identity = self.identity_file.lock().await;
        identity.as_mut().ok_or(io::Error::other(WriteError::Closed))?.allow_registers().await?;
        drop(identity);
        self.change_registers(move |saved| {
            // Without such buckets, nothing keeps track of which partitions vote.
            saved.voting.retain(|_| !buckets.is_empty());
            saved.buckets = buckets;
        })
        .await
    }

    /// Changes the file, durably. After an error its content is as before.
    #[doc(hidden)]
    pub async fn change_registers(
        &self,
        change: impl FnOnce(&mut Registers) + Send + 'static,
    ) -> io::Result<()> {
        let engine = self.clone();
        self.in_folder(async move {
            let mut next = engine.registers().clone();
            change(&mut next);
            if next != *engine.registers() {
                KIND.replace(&engine.folder, (TEMP, FILE), &next.encode()).await?;
                *engine.registers() = next;
            }
            Ok(())
        })
        .await
    }

    /// Waits until the log's batch with this [number](super::Ticket::batch) is synced.
    #[doc(hidden)]
    pub async fn batch_synced(&self, batch: u64) -> Result<(), WriteError> {
        self.shared.commits.synced(batch).await
    }

    /// True if it is.
    #[doc(hidden)]
    pub fn is_batch_synced(&self, batch: u64) -> bool {
        self.shared.commits.is_durable(batch)
    }
}

impl Registers {
    fn encode(&self) -> Vec<u8> {
        let mut fields = Vec::new();
        fields.put_varint(self.floor);
        fields.put_varint(self.buckets.len() as u64);
        self.buckets.iter().for_each(|name| fields.put_block(name.as_bytes()));
        fields.put_varint(self.voting.len() as u64);
        self.voting.iter().for_each(|partition| fields.put_varint(u64::from(*partition)));
        fields
    }

    fn decode(fields: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(fields);
        let floor = from.varint("floor")?;
        let buckets = (0..from.count(1, "buckets")?).map(|_| Ok(from.str("bucket")?.to_owned()));
        let buckets = buckets.collect::<Result<_, _>>()?;
        let voting = (0..from.count(1, "partitions")?).map(|_| from.varint_u32("partition"));
        let voting = voting.collect::<Result<_, _>>()?;
        from.finish().map(|()| Self { floor, voting, buckets })
    }
}
