//! Checks a data folder that no node has open: all checksums, and whether the files fit together.
//!
//! ```text
//! lock ──► identity ──► manifest ──► each table ──► each segment of the log ──► report
//!                           └ names the tables and the start of the log
//! ```
//!
//! It uses the same functions as [opening](super) to find the manifest, open the tables and replay
//! the log. So the report says what the next start will do. It also checks what a start does not
//! read: the blocks of tables, and the log behind its first damage.
//!
//! Invariants:
//! - Nothing in the folder changes. If the lock's file is missing, it is not created.
//! - No content makes it panic. It takes memory for one table's index, one piece of a segment, and
//!   the hints.
//! - It lists at most [`FINDINGS_MAX`] findings and counts the others.
//!
//! What it cannot tell, like the [log](super::log): whether a power loss interrupted the write of
//! the last, unproven batch, or the batch rotted later.

pub(crate) mod log;
mod tables;

use std::path::{Path, PathBuf};

use super::engine::{LOCK, lock};
use super::error::OpenError;
use super::hints::HintStats;
use super::identity::{self, Identity, Seen};
use super::manifest::edit::State;
use super::manifest::read::Found;
use super::manifest::{manifest_path, read as manifest};
use super::opening::Files;
use super::ring_file;
use super::table::{TableId, table_path};
use super::verified::ranges::TokenRange;
use starling_domain::causality::NodeId;
use starling_domain::ring::RingRecord;
use starling_runtime::fs::{self, DirEntry};

/// Most findings that are listed. More are counted.
pub const FINDINGS_MAX: usize = 1000;

/// What a finding means for a node that starts with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// A filter is damaged. Nothing is lost, but reads are slower until the table is rewritten.
    Slows,
    /// The node starts. The damaged range is unverified until other replicas restore it.
    Heals,
    /// The node starts and does not notice. Reads may miss values.
    Unnoticed,
    /// The disk failed to read. Nothing is known about that part.
    Unreadable,
    /// The node does not start until the file is removed. Nothing is lost with the file: the node
    /// gets its content from other nodes.
    RefusesUntilRemoved,
    /// The node does not start, because it is unknown what is lost.
    Refuses,
    /// The node does not start, because a newer release wrote the file.
    RefusesNewer,
}

/// A problem that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The file.
    pub file: PathBuf,
    /// Start of the damaged part, in bytes; `None` if it is about the whole file.
    pub offset: Option<u64>,
    /// Description of the problem.
    pub what: String,
    /// Range of the keys that may have lost writes; `None` if there are none.
    pub unverified: Option<TokenRange>,
    /// What it means for the node.
    pub outcome: Outcome,
}

/// The state of a folder, from good to bad.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// There are no problems.
    Healthy,
    /// The node starts, and then repairs all problems.
    Heals,
    /// The node does not start, or does not notice lost writes. The operator must act first.
    Refuses,
}

/// Counts of what the folder holds, as far as it can be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Tables that the manifest names.
    pub tables: u64,
    /// Size of their files.
    pub table_bytes: u64,
    /// Valid blocks in them.
    pub blocks: u64,
    /// Entries in these blocks. A key counts once for each table that holds it.
    pub entries: u64,
    /// Segments of the log.
    pub segments: u64,
    /// Size of their files.
    pub log_bytes: u64,
    /// Valid batches in them.
    pub batches: u64,
    /// Records in these batches.
    pub records: u64,
    /// Puts that are in the log only.
    pub unflushed: u64,
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Identity of the folder's node; `None` if it cannot be read.
    pub identity: Option<Identity>,
    /// Name of the cluster.
    pub cluster: Option<String>,
    /// Latest ring that the node knew; `None` if there is none or it cannot be read.
    pub ring: Option<RingRecord>,
    /// True if no node ever used the folder.
    pub empty: bool,
    /// Counts of what it holds.
    pub counts: Counts,
    /// Hints by owner.
    pub hints: Vec<HintStats>,
    /// Unverified ranges that the node already knows of. Other replicas restore them.
    pub unverified_ranges: Vec<TokenRange>,
    /// Problems, in the order in which they were found.
    pub findings: Vec<Finding>,
    /// Number of findings beyond [`FINDINGS_MAX`].
    pub unlisted: u64,
    /// Remarks about what is no problem, such as files that a crash left.
    pub notes: Vec<String>,
    worst: Option<Outcome>,
}

impl Report {
    /// Returns the state of the folder.
    pub fn verdict(&self) -> Verdict {
        match self.worst {
            None => Verdict::Healthy,
            Some(Outcome::Slows | Outcome::Heals) => Verdict::Heals,
            Some(
                Outcome::Unnoticed
                | Outcome::Unreadable
                | Outcome::RefusesUntilRemoved
                | Outcome::Refuses
                | Outcome::RefusesNewer,
            ) => Verdict::Refuses,
        }
    }

    /// Adds a finding.
    pub fn add(&mut self, finding: Finding) {
        self.worst = self.worst.max(Some(finding.outcome));
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(finding);
        } else {
            self.unlisted += 1;
        }
    }

    /// Adds an error that keeps a node from starting.
    fn refuse(&mut self, error: &OpenError, unverified: Option<TokenRange>) {
        let (file, offset, what, outcome) = match error {
            OpenError::Damaged { file, offset, what } => {
                (file, Some(*offset), (*what).to_owned(), Outcome::Refuses)
            }
            OpenError::Version { file, found, known } => {
                let what = format!("it has format version {found}, this release reads {known}");
                (file, None, what, Outcome::RefusesNewer)
            }
            OpenError::Disk { doing, path, source } => {
                (path, None, format!("cannot {doing} it: {source}"), Outcome::Unreadable)
            }
            OpenError::Locked(folder) | OpenError::ForeignCluster { folder, .. } => {
                (folder, None, error.to_string(), Outcome::Refuses)
            }
            OpenError::Options(what) => {
                (&PathBuf::new(), None, (*what).to_owned(), Outcome::Refuses)
            }
        };
        self.add(Finding { file: file.clone(), offset, what, unverified, outcome });
    }
}

/// Checks the folder `dir`. While this runs, no node can open it.
///
/// # Errors
/// [`OpenError::Locked`] if a node has it open, [`OpenError::Disk`] if the folder cannot be read.
pub async fn check(dir: &Path) -> Result<Report, OpenError> {
    let entries = fs::read_dir(dir).await.map_err(OpenError::disk("list", dir))?;
    // Without the lock's file no node holds the lock, and taking it would create the file.
    let had_lock = entries.iter().any(|entry| entry.name == LOCK);
    let _lock = if had_lock { Some(lock(dir).await?) } else { None };
    let files = Files::of(&entries);
    let mut report = Report::default();
    note_temporary_files(&entries, &mut report);
    match ring_file::load(dir).await {
        Ok(found) => report.ring = found.map(|found| found.record),
        Err(error) => report.refuse(&error, None),
    }

    let id = folder_id(dir, &files, &mut report).await;
    if let Some(id) = id {
        let found = manifest_of(dir, id, &files, &mut report).await;
        if let Some(state) = found.as_ref().and_then(|found| found.state.as_ref()) {
            tables::check(dir, id, state, &mut report).await;
            unlisted(dir, &files, state, &mut report);
        }
        log::check(dir, id, &files, found.as_ref(), &mut report).await;
    }
    if !had_lock && has_lock(dir).await? {
        // A node started during the check, so the findings may be its unfinished changes.
        return Err(OpenError::Locked(dir.to_path_buf()));
    }
    Ok(report)
}

async fn has_lock(dir: &Path) -> Result<bool, OpenError> {
    let entries = fs::read_dir(dir).await.map_err(OpenError::disk("list", dir))?;
    Ok(entries.iter().any(|entry| entry.name == LOCK))
}

/// Finds the id that all files of the folder must have; `None` if it is unknown.
async fn folder_id(dir: &Path, files: &Files, report: &mut Report) -> Option<NodeId> {
    let path = dir.join(identity::FILE);
    let marker = match identity::look_at_marker(dir).await {
        Ok(marker) => marker,
        // A start reads this file even if there is an identity.
        Err(error) => {
            report.refuse(&error, None);
            None
        }
    };
    match identity::look(dir).await {
        Ok(Some(Seen { identity, folder, cluster })) => {
            report.identity = Some(identity);
            report.cluster = Some(cluster);
            return Some(folder);
        }
        Ok(None) if !files.any() && marker.is_none() => {
            report.empty = true;
            return None;
        }
        Ok(None) if marker.is_some() => {
            let seen = marker?;
            report.cluster = Some(seen.cluster);
            report.notes.push("it is a snapshot: a node that uses it gets a new id".to_owned());
            return Some(seen.folder);
        }
        // A snapshot has a marker instead. It is damaged, and the report says so already.
        Ok(None) if !report.findings.is_empty() => {}
        Ok(None) => {
            let what = "it is missing, but there is data";
            report.refuse(&OpenError::damaged(&path, 0, what), None);
        }
        Err(error) => report.refuse(&error, None),
    }
    let id = log::folder_id(dir, files).await;
    report.notes.push(match id {
        Some(_) => "the folder's id was read from its log, to check the rest".to_owned(),
        None => "the rest was not checked, because the folder's id is unknown".to_owned(),
    });
    id
}

/// Reads the manifest; `None` if it cannot be read. Then tables and log are partly unknown.
async fn manifest_of(dir: &Path, id: NodeId, files: &Files, report: &mut Report) -> Option<Found> {
    let found = match manifest::find(dir, id, &files.manifests).await {
        Ok(found) => found,
        Err(error) => {
            report.refuse(&error, Some(TokenRange::ALL));
            return None;
        }
    };
    let last = manifest_path(dir, files.manifests.last().copied().unwrap_or(1));
    if found.state.is_none() && !files.tables.is_empty() {
        let what = "no manifest is whole, but there are tables";
        report.refuse(&OpenError::damaged(&last, 0, what), Some(TokenRange::ALL));
        return None;
    }
    if files.manifests.len() > 1 {
        let count = files.manifests.len() - 1;
        report
            .notes
            .push(format!("a crash left {count} old manifests; the next start removes them"));
    }
    match manifest::torn_tail(dir, &files.manifests).await {
        Ok(None) => {}
        Ok(Some((path, at, bytes))) => report.notes.push(format!(
            "{} ends with {bytes} bytes of an incomplete edit, from byte {at} on: a crash \
             interrupted it, or it rotted; the next start ignores it",
            path.display()
        )),
        Err(error) => report.refuse(&error, Some(TokenRange::ALL)),
    }
    if let Some(state) = &found.state {
        report.unverified_ranges = state.unverified_ranges.ranges().to_vec();
        if state.has_loss {
            let note = "a table has lost entries; without other replicas, their range fails until \
                        `starling quarantine acknowledge`";
            report.notes.push(note.to_owned());
        }
    }
    Some(found)
}

/// Notes tables that the manifest does not name.
fn unlisted(dir: &Path, files: &Files, state: &State, report: &mut Report) {
    for id in files.tables.iter().filter(|id| !state.tables.contains_key(id)) {
        let path = table_path(dir, TableId(*id));
        report.notes.push(format!(
            "{} is in no manifest: a crash left it, and the next start removes it",
            path.display()
        ));
    }
}

/// Notes temporary files that a crash left.
fn note_temporary_files(entries: &[DirEntry], report: &mut Report) {
    let names = [
        identity::TEMP,
        identity::MARKER_TEMP,
        ring_file::TEMP,
        crate::recovery::TEMP,
        crate::admission::TEMP,
    ];
    let temporary = |name: &str| names.contains(&name);
    for entry in entries {
        if !entry.is_dir && temporary(&entry.name) {
            report.notes.push(format!("a crash left {}; it does not count", entry.name));
        }
    }
}
