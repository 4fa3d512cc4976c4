//! The file `ring`: the ring that this node knows, what it holds of each partition, and its vote.
//!
//! It is written before the folder takes its first write, and each time before the node acts on a
//! change. Snapshots have it too. So a node starts without asking others where data lives, and
//! never answers for a replica that it gave away.
//!
//! Version 3 ends with the [catalogs](starling_domain::catalog) of the ring and of the vote.
//! Without any, version 2 is written, which earlier releases read.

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
    let Some((state, _)) = load_all(folder).await? else { return Ok(None) };
    witness::holdings_stored(&state.holdings);
    Ok(Some(state))
}

/// Reads the catalog of the folder's ring. It is empty if there is none.
pub async fn load_catalog(folder: &Path) -> Result<Catalog, OpenError> {
    Ok(load_all(folder).await?.map(|(_, catalog)| catalog).unwrap_or_default())
}

/// Decodes the ring from the contents of the file. Returns `None` if they are not valid.
pub fn parse_record(bytes: &[u8]) -> Option<RingRecord> {
    let (version, fields) = KIND.parse(Path::new(FILE), bytes).ok()?;
    let (state, _) = RingState::decode(&fields, version).ok()?;
    Some(state.record)
}

async fn load_all(folder: &Path) -> Result<Option<(RingState, Catalog)>, OpenError> {
    let path = folder.join(FILE);
    let Some((version, fields)) = KIND.read(&path).await? else { return Ok(None) };
    if version < PLAIN.version {
        return Err(OpenError::damaged(&path, 0, "an earlier release wrote it"));
    }
    let invalid = |_| OpenError::damaged(&path, 0, "its fields are not valid");
    RingState::decode(&fields, version).map(Some).map_err(invalid)
}

/// Writes `state` and the `catalog` of its ring to the folder, durably.
///
/// # Errors
/// The error of the disk. Then the earlier state stays.
pub async fn save(folder: &Path, state: &RingState, catalog: &Catalog) -> io::Result<()> {
    let (mut fields, catalogs) = (state.encode(), [catalog, state.acceptor.catalog()]);
    if catalogs.iter().any(|catalog| catalog.is_recorded()) {
        catalogs.iter().for_each(|catalog| catalog.encode(&mut fields));
        KIND.replace(folder, (TEMP, FILE), &fields).await?;
    } else {
        PLAIN.replace(folder, (TEMP, FILE), &fields).await?;
    }
    witness::holdings_stored(&state.holdings);
    Ok(())
}

impl RingState {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_varint(self.folder.0);
        out.put_block(&self.record.to_bytes());
        self.acceptor.encode(&mut out);
        self.holdings.iter().for_each(|holding| holding.encode(&mut out));
        out
    }

    pub(super) fn decode(fields: &[u8], version: u32) -> Result<(Self, Catalog), DecodeError> {
        let mut from = Decoder::new(fields);
        let folder = NodeId(from.varint("folder")?);
        let record = RingRecord::from_bytes(from.block("record")?)?;
        let acceptor = Acceptor::decode(&mut from)?;
        let holdings = (0..record.partitions).map(|_| Holding::decode(&mut from));
        let holdings = holdings.collect::<Result<_, _>>()?;
        let mut next_catalog = || match version == PLAIN.version {
            true => Ok(Catalog::default()),
            false => Catalog::decode(&mut from),
        };
        let (catalog, acceptor) = (next_catalog()?, acceptor.with_catalog(next_catalog()?));
        from.finish()?;
        Ok((Self { folder, record, acceptor, holdings }, catalog))
    }
}
