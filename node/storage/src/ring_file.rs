//! The file `ring`: the ring that this node knows, what it holds of each partition, and its vote.
//!
//! It is written before the folder takes its first write, and each time before the node acts on a
//! change. Snapshots have it too. So a node starts without asking others where data lives, and
//! never answers for a replica that it gave away.
//!
//! Version 3 ends with the [catalogs](starling_domain::catalog) of the ring and of the vote.
//! Without any, version 2 is written.

use std::io;
use std::path::Path;

use super::error::OpenError;
use super::small::Kind;
use super::witness;
use starling_domain::catalog::Catalog;
use starling_domain::causality::NodeId;
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::ring::RingRecord;
use starling_domain::ring::handover::Holding;
use starling_domain::ring::vote::Acceptor;

/// The name of the file, in data folders and in snapshots.
pub(super) const FILE: &str = "ring";
pub(super) const TEMP: &str = "ring.tmp";

const KIND: Kind = Kind {
    magic: b"\xffSTARRNG",
    version: 3,
    bytes_max: 64 << 20,
    foreign: "it does not say how keys are placed",
};

/// The version without catalogs.
const PLAIN: Kind = Kind { version: 2, ..KIND };

/// What the file holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingState {
    /// Id of the data folder. If it has another one by now, the folder is an older copy, and what
    /// it held then says nothing.
    pub folder: NodeId,
    /// The latest ring that this node knows.
    pub record: RingRecord,
    /// Its vote on the next one.
    pub acceptor: Acceptor,
    /// What it holds of each partition.
    pub holdings: Vec<Holding>,
}

/// Reads the file of the folder; `None`: the folder is new.
///
/// # Errors
/// [`OpenError::Damaged`], [`OpenError::Version`], [`OpenError::Disk`].
pub async fn load(folder: &Path) -> Result<Option<RingState>, OpenError> {
    let path = folder.join(FILE);
    let Some((version, fields)) = KIND.read(&path).await? else { return Ok(None) };
    if version < PLAIN.version {
        return Err(OpenError::damaged(&path, 0, "an earlier release wrote it"));
    }
    let invalid = |_| OpenError::damaged(&path, 0, "its fields are not valid");
    let state = RingState::decode(&fields, version).map_err(invalid)?;
    witness::holdings_stored(&state.holdings);
    Ok(Some(state))
}

/// Decodes the ring from the contents of the file. Returns `None` if they are not valid.
pub fn parse_record(bytes: &[u8]) -> Option<RingRecord> {
    let (version, fields) = KIND.parse(Path::new(FILE), bytes).ok()?;
    let state = RingState::decode(&fields, version).ok()?;
    Some(state.record)
}

/// Writes `state` to the folder, durably.
///
/// # Errors
/// The error of the disk. Then the earlier state stays.
pub async fn save(folder: &Path, state: &RingState) -> io::Result<()> {
    let mut records = state.acceptor.accepted().into_iter().chain([&state.record]);
    let kind = if records.any(|record| record.catalog.is_recorded()) { &KIND } else { &PLAIN };
    kind.replace(folder, (TEMP, FILE), &state.encode(kind.version)).await?;
    witness::holdings_stored(&state.holdings);
    Ok(())
}

impl RingState {
    pub(super) fn encode(&self, version: u32) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_varint(self.folder.0);
        out.put_block(&self.record.to_bytes());
        self.acceptor.encode(&mut out);
        self.holdings.iter().for_each(|holding| holding.encode(&mut out));
        if version != PLAIN.version {
            self.record.catalog.encode(&mut out);
            self.acceptor.encode_catalog(&mut out);
        }
        out
    }

    pub(super) fn decode(fields: &[u8], version: u32) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(fields);
        let folder = NodeId(from.varint("folder")?);
        let mut record = RingRecord::from_bytes(from.block("record")?)?;
        let mut acceptor = Acceptor::decode(&mut from)?;
        let holdings = (0..record.partitions).map(|_| Holding::decode(&mut from));
        let holdings = holdings.collect::<Result<_, _>>()?;
        if version != PLAIN.version {
            record.catalog = Catalog::decode(&mut from)?;
            acceptor.decode_catalog(&mut from)?;
        }
        from.finish()?;
        Ok(Self { folder, record, acceptor, holdings })
    }
}
