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
use std::sync::MutexGuard;

use super::small::Kind;
use super::{Engine, OpenError, WriteError};
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::knob;
use starling_runtime::sync::lock;

const FILE: &str = "registers";
const TEMP: &str = "registers.tmp";
const KIND: Kind = Kind {
    magic: b"\xffSTARREG",
    version: 1,
    // 65,536 partitions and 4,096 buckets.
    bytes_max: 1 << 20,
    foreign: "it is not a file about registers",
};

/// Bytes that are read at a time while buckets are looked for.
const PAGE_BYTES: usize = 1 << 20;

/// What the file holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registers {
    /// The highest round of all registers that were collected here, or where a replica came from.
    pub floor: u64,
    /// The partitions whose copies have all votes that their replicas ever gave.
    pub voting: BTreeSet<u32>,
    /// The linearizable buckets.
    buckets: BTreeSet<String>,
}

impl Engine {
    /// The content of the file, locked.
    pub fn registers(&self) -> MutexGuard<'_, Registers> {
        lock(&self.registers)
    }

    /// Reads the file. Returns the linearizable buckets that it names; `None`: the folder has had
    /// some, and their names are lost.
    pub async fn load_registers(&self) -> Result<Option<BTreeSet<String>>, OpenError> {
        let had_registers = self.identity_file.lock().await.as_ref().map(|f| f.has_registers());
        if had_registers != Some(true) {
            return Ok(Some(BTreeSet::new()));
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
        let buckets = saved.as_ref().map(|saved| saved.buckets.clone());
        *self.registers() = saved.unwrap_or_default();
        Ok(buckets)
    }

    /// Reads all data. Returns the buckets that hold registers, and those of `expected` that hold
    /// nothing else.
    pub async fn find_register_buckets(
        &self,
        expected: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, OpenError> {
        let (mut registers, mut unopposed) = (BTreeSet::new(), expected.clone());
        let mut from = Bound::Unbounded;
        loop {
            let page = self.scan(from, Bound::Unbounded, knob::PAGE_BYTES.or(PAGE_BYTES)).await;
            let page = page.map_err(io::Error::other);
            let page = page.map_err(OpenError::disk("read the buckets of", &self.folder))?;
            for (key, object) in page.iter().filter(|(_, object)| !object.context().is_empty()) {
                if !object.is_register() {
                    unopposed.remove(key.bucket());
                } else if !registers.contains(key.bucket()) {
                    registers.insert(key.bucket().to_owned());
                }
            }
            let Some((last, _)) = page.last() else { return Ok(&registers | &unopposed) };
            from = Bound::Excluded(last.clone());
        }
    }

    /// Notes durably which buckets are linearizable.
    pub async fn set_register_buckets(&self, buckets: BTreeSet<String>) -> io::Result<()> {
        if self.registers().buckets == buckets {
            return Ok(());
        }
        if buckets.is_empty() {
            // Without such buckets, nothing keeps track of which partitions vote.
            self.registers().voting.clear();
        }
        let mut identity = self.identity_file.lock().await;
        identity.as_mut().ok_or(io::Error::other(WriteError::Closed))?.allow_registers().await?;
        drop(identity);
        self.change_registers(move |saved| saved.buckets = buckets).await
    }

    /// Changes the file, durably. After an error its content is as before.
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
    pub async fn batch_synced(&self, batch: u64) -> Result<(), WriteError> {
        self.shared.commits.synced(batch).await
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
