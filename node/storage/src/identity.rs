//! The identity of the node that lives in a folder: the file `identity`.
//!
//! The file is small and replaced as a whole: written under another name, synced, renamed, and the
//! folder synced. So a crash leaves the old file or the new one. Integers are big-endian.
//!
//! | at | bytes | what |
//! |---|---|---|
//! | 0 | 8 | magic `ff` `STARLID` |
//! | 8 | 4 | format version, 2; version 1 has no name, and 3 says that there may be registers |
//! | 12 | 4 | CRC-32 of bytes 0 to 11 and of all from 16 to the end |
//! | 16 | 8 | node id |
//! | 24 | 8 | generation: rises with each open, and sometimes while the folder is open |
//! | 32 | 8 | epochs up to this one are reserved |
//! | 40 | 8 | folder id: the first node id, which all segments of the log name |
//! | 48 | 1 to 10, n | cluster name: its length as a varint, UTF-8 |
//! | … | 1 to 10, n | member name, likewise; empty: no member has claimed the folder |
//!
//! Epochs name actors. An actor that is used twice makes new writes look as if they were seen
//! already, which is silent loss. So a block of epochs is durable before the first one is used, and
//! a start begins above all that were ever reserved. Epochs of an older block that were not used
//! never are.
//!
//! None of that helps a folder that was rolled back to an older copy of itself: it would reserve
//! the same block again. Nodes that have heard of a later generation notice it. Then the node takes
//! a new node id ([`Engine::renew_identity`](super::Engine::renew_identity)) before it mints
//! anything, so that its actors are new whatever the epoch.
//!
//! A [snapshot](super::checkpoint) is known to be an older copy. It has no `identity`, but the same
//! bytes in a file `identity.snapshot`, and a start on it takes a new node id.
//!
//! A new node id changes this file alone. The log names the folder's id, which never changes. So no
//! crash can leave an identity and a log that do not fit.

use std::io;
use std::path::{Path, PathBuf};

use bytes::BufMut;
use rand::Rng as _;

use super::error::{ClaimError, OpenError, RenewError, ReserveError};
use super::small::Kind;
use starling_domain::causality::NodeId;
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::event;
use starling_runtime::{fs, rng};

/// Number of epochs that are reserved at a time: one sync for a million actors.
pub(crate) const EPOCH_BLOCK: u64 = 1 << 20;

/// The longest name of a cluster or of a member, in bytes.
pub const NAME_BYTES_MAX: usize = 1024;

pub(super) const FILE: &str = "identity";
pub(super) const TEMP: &str = "identity.tmp";
/// The file that a snapshot has in the place of [`FILE`].
pub(super) const MARKER: &str = "identity.snapshot";
pub(super) const MARKER_TEMP: &str = "identity.snapshot.tmp";
pub(super) const MAGIC: &[u8; 8] = b"\xffSTARLID";
pub(super) const BYTES_MAX: usize = 80 + 2 * NAME_BYTES_MAX;
const KIND: Kind =
    Kind { magic: MAGIC, version: 3, bytes_max: BYTES_MAX, foreign: "it is not an identity file" };
/// Larger counters were never written. They are refused, so that sums cannot overflow.
const COUNTER_MAX: u64 = 1 << 62;

/// The node, and its generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Drawn at random when the folder is made. It stays, unless it is renewed.
    pub node: NodeId,
    /// Raised durably by each open, from 1, by each renewal, and by
    /// [`Engine::raise_generation`](super::Engine::raise_generation).
    pub generation: u64,
}

/// Epochs that only this process may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochBlock {
    /// The first one.
    pub first: u64,
    /// The last one.
    pub through: u64,
}

/// What the identity says about the other files of its folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Past {
    /// Nothing: the first start may not have written them all.
    Unknown,
    /// A member has claimed the folder, so a start has written them all.
    Served,
    /// They are those of a snapshot.
    Restored,
}

/// The identity file of an open folder.
#[derive(Debug)]
pub(super) struct IdentityFile {
    folder: PathBuf,
    record: Record,
    /// True if the folder is a restored snapshot, and the marker is still there.
    restored: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    node: NodeId,
    generation: u64,
    reserved_through: u64,
    folder: NodeId,
    cluster: String,
    /// Empty: no member has claimed the folder.
    member: String,
    /// True if the folder may hold registers. Releases that would misread them refuse the file.
    has_registers: bool,
}

impl IdentityFile {
    /// Reads or makes the identity and raises its generation, durably. `has_log`: the folder has
    /// log segments, so it must have an identity, which is always written first, or the marker of a
    /// snapshot.
    pub(super) async fn open(
        folder: &Path,
        cluster: &str,
        has_log: bool,
    ) -> Result<Self, OpenError> {
        if cluster.len() > NAME_BYTES_MAX {
            return Err(OpenError::Options("the cluster's name is longer than 1024 bytes"));
        }
        let path = folder.join(FILE);
        let found = read(&path).await?;
        let marker = folder.join(MARKER);
        // While the marker is there, an earlier start may have ended right after it wrote the
        // identity.
        let copied = read(&marker).await?;
        let restored = copied.is_some();
        let mut record = match found.or(copied.map(|copy| copy.renewed("node-id-restored"))) {
            Some(record) => record,
            None if has_log => {
                return Err(OpenError::damaged(&path, 0, "it is missing, and a log is there"));
            }
            None => {
                sync_ancestors(folder).await?;
                let node = NodeId(rng::fork("node-id").next_u64());
                let cluster = cluster.to_owned();
                Record {
                    node,
                    generation: 0,
                    reserved_through: 0,
                    folder: node,
                    cluster,
                    member: String::new(),
                    has_registers: false,
                }
            }
        };
        if record.cluster != cluster {
            return Err(OpenError::ForeignCluster {
                folder: folder.to_path_buf(),
                found: record.cluster,
                expected: cluster.to_owned(),
            });
        }
        record.generation += 1;
        replace(folder, (TEMP, FILE), &record).await.map_err(OpenError::disk("write", &path))?;
        if restored {
            event::SnapshotRestored { id: event::Hash(record.node.0) }.note();
            tracing::info!(id = %record.node, "a snapshot was restored: the node has a new id");
        }
        Ok(Self { folder: folder.to_path_buf(), record, restored })
    }

    /// The folder's past. A snapshot is restored until [`forget_restored`](Self::forget_restored).
    pub(super) fn past(&self) -> Past {
        if self.restored { Past::Restored } else { self.record.past() }
    }

    /// Removes the marker: all that follows from the restore is durable. If it stays, the next
    /// start does the same again.
    pub(super) async fn forget_restored(&mut self) {
        if !std::mem::take(&mut self.restored) {
            return;
        }
        let marker = self.folder.join(MARKER);
        if let Err(error) = fs::remove_file(&marker).await {
            let path = marker.display();
            tracing::warn!(%path, %error, "cannot remove the marker of a restored snapshot");
        }
    }

    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    /// True if the folder may hold registers.
    pub(super) fn has_registers(&self) -> bool {
        self.record.has_registers
    }

    /// Notes durably that it may from now on.
    pub(super) async fn allow_registers(&mut self) -> io::Result<()> {
        let next = Record { has_registers: true, ..self.record.clone() };
        if next != self.record {
            replace(&self.folder, (TEMP, FILE), &next).await?;
            self.record = next;
        }
        Ok(())
    }

    pub(super) fn identity(&self) -> Identity {
        Identity { node: self.record.node, generation: self.record.generation }
    }

    /// The id that segments, manifests and tables name.
    pub(super) fn folder_id(&self) -> NodeId {
        self.record.folder
    }

    /// Notes durably that the folder belongs to the member `name`, if it belongs to none yet.
    pub(super) async fn claim(&mut self, name: &str) -> Result<(), ClaimError> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(ClaimError::Name);
        }
        if self.record.member == name {
            return Ok(());
        }
        if !self.record.member.is_empty() {
            return Err(ClaimError::Foreign {
                folder: self.folder.clone(),
                found: self.record.member.clone(),
                expected: name.to_owned(),
            });
        }
        let next = Record { member: name.to_owned(), ..self.record.clone() };
        if let Err(source) = replace(&self.folder, (TEMP, FILE), &next).await {
            return Err(ClaimError::Disk { path: self.folder.join(FILE), source });
        }
        self.record = next;
        Ok(())
    }

    /// The folder, and the identity for a copy of it.
    pub(super) fn copied(&self) -> (PathBuf, Copied) {
        (self.folder.clone(), Copied(self.record.clone()))
    }

    /// Gives the folder a new node id and the next generation, durably.
    pub(super) async fn renew(&mut self) -> Result<Identity, RenewError> {
        let mut next = self.record.clone().renewed("node-id-renewed");
        next.generation += 1;
        if let Err(source) = replace(&self.folder, (TEMP, FILE), &next).await {
            // The new id is not returned, so nothing is minted under it, whatever the disk has now.
            return Err(RenewError::Disk { path: self.folder.join(FILE), source });
        }
        self.record = next;
        event::IdentityRenewed { id: event::Hash(self.record.node.0) }.note();
        Ok(self.identity())
    }

    /// Gives the folder the next generation above `past` and its own, durably.
    pub(super) async fn raise(&mut self, past: u64) -> Result<Identity, RenewError> {
        let generation = self.record.generation.max(past.min(COUNTER_MAX / 2)) + 1;
        let next = Record { generation, ..self.record.clone() };
        if let Err(source) = replace(&self.folder, (TEMP, FILE), &next).await {
            return Err(RenewError::Disk { path: self.folder.join(FILE), source });
        }
        self.record = next;
        Ok(self.identity())
    }

    /// Reserves the next block that begins at `at_least` or behind it, durably.
    pub(super) async fn reserve(&mut self, at_least: u64) -> Result<EpochBlock, ReserveError> {
        let first = (self.record.reserved_through + 1).max(at_least);
        let mut next = self.record.clone();
        next.reserved_through = first + (EPOCH_BLOCK - 1);
        if let Err(source) = replace(&self.folder, (TEMP, FILE), &next).await {
            // This block was not handed out, so the next call may try it again.
            return Err(ReserveError::Disk { path: self.folder.join(FILE), source });
        }
        self.record = next;
        event::EpochsReserved { through: self.record.reserved_through }.note();
        Ok(EpochBlock { first, through: self.record.reserved_through })
    }
}

/// The identity of the folder that a snapshot was copied from.
#[derive(Clone, Debug)]
pub(super) struct Copied(Record);

impl Copied {
    /// The id that segments, manifests and tables of the copy name.
    pub(super) fn folder_id(&self) -> NodeId {
        self.0.folder
    }
}

/// Writes the marker that makes the snapshot in `folder` whole, durably.
pub(super) async fn mark(folder: &Path, copied: &Copied) -> io::Result<()> {
    replace(folder, (MARKER_TEMP, MARKER), &copied.0).await
}

/// Makes `folder` a restored snapshot of itself, durably. If its identity is lost, the marker gets
/// `folder_id` and `cluster`, and the next member claims it.
pub(super) async fn mark_as_older(
    folder: &Path,
    folder_id: NodeId,
    cluster: &str,
) -> Result<(), OpenError> {
    let path = folder.join(FILE);
    let mut known = None;
    for name in [MARKER, FILE] {
        match read(&folder.join(name)).await {
            Ok(record) => known = record.or(known),
            Err(OpenError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    // A start on a marker takes a new node id, so no epoch is used twice.
    let record = known.unwrap_or_else(|| Record {
        node: folder_id,
        generation: 0,
        reserved_through: 0,
        folder: folder_id,
        cluster: cluster.to_owned(),
        member: String::new(),
        has_registers: false,
    });
    mark(folder, &Copied(record)).await.map_err(OpenError::disk("write", &folder.join(MARKER)))?;
    match fs::remove_file(&path).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(OpenError::disk("remove", &path)(error))
        }
        Ok(()) | Err(_) => fs::sync_dir(folder).await.map_err(OpenError::disk("sync", folder)),
    }
}

/// True if a start could read an identity file with these `bytes`.
pub(super) fn is_whole(bytes: &[u8]) -> bool {
    KIND.parse(Path::new(FILE), bytes).is_ok()
}

/// The contents of an identity file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seen {
    pub(super) identity: Identity,
    /// The id that segments, manifests and tables name.
    pub(super) folder: NodeId,
    pub(super) cluster: String,
}

/// Reads the identity of `folder`, and changes nothing; `None`: there is none.
///
/// # Errors
/// [`OpenError::Damaged`], [`OpenError::Version`], [`OpenError::Disk`].
pub(super) async fn look(folder: &Path) -> Result<Option<Seen>, OpenError> {
    look_at(&folder.join(FILE)).await
}

/// [`look`], for the marker of a snapshot.
///
/// # Errors
/// As of [`look`].
pub(super) async fn look_at_marker(folder: &Path) -> Result<Option<Seen>, OpenError> {
    look_at(&folder.join(MARKER)).await
}

/// The past of `folder`, as a start would see it. A file that cannot be read says nothing.
pub(super) async fn look_at_past(folder: &Path) -> Past {
    if let Ok(Some(_)) = read(&folder.join(MARKER)).await {
        return Past::Restored;
    }
    match read(&folder.join(FILE)).await {
        Ok(Some(record)) => record.past(),
        Ok(None) | Err(_) => Past::Unknown,
    }
}

async fn look_at(path: &Path) -> Result<Option<Seen>, OpenError> {
    Ok(read(path).await?.map(|record| Seen {
        identity: Identity { node: record.node, generation: record.generation },
        folder: record.folder,
        cluster: record.cluster,
    }))
}

async fn read(path: &Path) -> Result<Option<Record>, OpenError> {
    let Some((version, fields)) = KIND.read(path).await? else { return Ok(None) };
    let invalid = |_| OpenError::damaged(path, 0, "its fields are not valid");
    Record::decode(&fields, version).map(Some).map_err(invalid)
}

/// Replaces the file in one durable step.
async fn replace(folder: &Path, names: (&str, &str), record: &Record) -> io::Result<()> {
    let kind = Kind { version: if record.has_registers { 3 } else { 2 }, ..KIND };
    kind.replace(folder, names, &record.encode()).await
}

/// Makes the names of a new folder and of the folders above it durable. A folder that this process
/// may not sync was there before.
async fn sync_ancestors(folder: &Path) -> Result<(), OpenError> {
    for above in folder.ancestors().skip(1) {
        let above = if above.as_os_str().is_empty() { Path::new(".") } else { above };
        match fs::sync_dir(above).await {
            Ok(()) => {}
            Err(e) if not_ours(&e) => {}
            Err(e) => return Err(OpenError::disk("sync", above)(e)),
        }
    }
    Ok(())
}

fn not_ours(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
    [InvalidInput, PermissionDenied, ReadOnlyFilesystem].contains(&error.kind())
}

impl Record {
    fn past(&self) -> Past {
        if self.member.is_empty() { Past::Unknown } else { Past::Served }
    }

    /// The record with another node id, drawn from the random numbers called `purpose`.
    fn renewed(mut self, purpose: &'static str) -> Self {
        let old = self.node;
        let mut ids = rng::fork(purpose);
        while self.node == old || self.node == self.folder {
            self.node = NodeId(ids.next_u64());
        }
        self
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut fields = Vec::new();
        fields.put_u64(self.node.0);
        fields.put_u64(self.generation);
        fields.put_u64(self.reserved_through);
        fields.put_u64(self.folder.0);
        fields.put_block(self.cluster.as_bytes());
        fields.put_block(self.member.as_bytes());
        fields
    }

    pub(super) fn decode(bytes: &[u8], version: u32) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(bytes);
        let node = NodeId(from.u64("node id")?);
        let generation = from.u64("generation")?;
        let reserved_through = from.u64("epochs")?;
        let folder = NodeId(from.u64("folder id")?);
        let cluster = from.str("cluster")?.to_owned();
        let member = if version > 1 { from.str("member")?.to_owned() } else { String::new() };
        let has_registers = version > 2;
        from.finish()?;
        if generation > COUNTER_MAX || reserved_through > COUNTER_MAX {
            return Err(DecodeError::Invalid("counter"));
        }
        Ok(Self { node, generation, reserved_through, folder, cluster, member, has_registers })
    }
}
