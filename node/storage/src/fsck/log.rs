//! Checks the log. A replay, as at a start, says whether a node would start. Then each segment is
//! read to the end, which counts its contents and finds further damage.

use std::path::{Path, PathBuf};

use super::{Finding, Outcome, Report};
use crate::hints::Hints;
use crate::identity;
use crate::last_batch;
use crate::log::format::{Place, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::log::record::Record;
use crate::log::replay::{Replayed, replay};
use crate::log::segment_path;
use crate::log::walk::{Walked, walk};
use crate::manifest::read::Found;
use crate::opening::Files;
use crate::verified::ranges::TokenRange;
use starling_domain::causality::NodeId;
use starling_runtime::fs::{File, OpenMode};

/// Reads the folder's id from the newest segment with a valid header.
pub(crate) async fn folder_id(dir: &Path, files: &Files) -> Option<NodeId> {
    for number in files.segments.iter().rev() {
        let path = segment_path(dir, *number);
        let Ok(file) = File::open(&path, OpenMode::Read).await else { continue };
        let Ok(bytes) = file.read_at(0, SEGMENT_HEADER_BYTES).await else { continue };
        if let Ok(header) = SegmentHeader::decode(&bytes) {
            return Some(header.folder);
        }
    }
    None
}

/// Checks the log. `manifest` is `None` if that cannot be read. Then it is unknown where the log
/// starts.
pub(super) async fn check(
    dir: &Path,
    id: NodeId,
    files: &Files,
    manifest: Option<&Found>,
    report: &mut Report,
) {
    let replayed = match manifest {
        Some(found) => Some(replayed(dir, id, files, found, report).await),
        None => None,
    };
    let refused = report.findings.len();
    let mut segments = Vec::new();
    for number in &files.segments {
        let path = segment_path(dir, *number);
        match walk(&path, *number, id).await {
            Ok(walked) => segments.push((path, walked)),
            Err(error) if !matches!(replayed, Some(Some(_))) => {
                let same = report.findings[..refused].iter().any(|f| f.file == path);
                if !same {
                    report.refuse(&error, Some(TokenRange::ALL));
                }
            }
            // A start does not need this segment.
            Err(_) => {}
        }
    }
    let state = manifest.and_then(|found| found.state.as_ref());
    match replayed.flatten() {
        Some(replayed) => note_leftovers(&replayed, &segments, report),
        None => list_damage(&segments, state.map_or(0, |state| state.log_start), report),
    }
    for (_, walked) in &segments {
        report.counts.batches += walked.batches;
        report.counts.records += walked.records;
        report.counts.log_bytes += walked.bytes;
        report.counts.segments += 1;
    }
}

/// Replays the log and counts its contents; `None` if a start would be refused.
async fn replayed(
    dir: &Path,
    id: NodeId,
    files: &Files,
    manifest: &Found,
    report: &mut Report,
) -> Option<Replayed> {
    let state = manifest.state.clone().unwrap_or_default();
    let mut hints = Hints::default();
    let mut unflushed = 0;
    let mut apply = |batch: u64, record: Record| match record {
        Record::Put { .. } => unflushed += u64::from(batch > state.flushed_through),
        Record::Hint { owner, key, object, since_ms } => {
            hints.insert(&owner, &key, object.into(), since_ms, batch);
        }
        Record::HintDone { owner, key, digest } => {
            hints.remove(&owner, &key, digest);
        }
    };
    let from = (state.log_start, state.flushed_through);
    let past = identity::look_at_past(dir).await;
    let replayed = async {
        let replayed = replay(dir, id, &files.segments, from, &mut apply).await?;
        last_batch::check(dir, id, past, manifest.state.as_ref(), &replayed).await?;
        Ok(replayed)
    };
    let replayed = replayed.await;
    report.hints = hints.stats();
    report.counts.unflushed = unflushed;
    match replayed {
        Ok(replayed) => Some(replayed),
        Err(error) => {
            report.refuse(&error, Some(TokenRange::ALL));
            None
        }
    }
}

/// Notes what the next start will cut and remove. The log itself is fine.
fn note_leftovers(replayed: &Replayed, segments: &[(PathBuf, Walked)], report: &mut Report) {
    let (void, counted): (Vec<_>, Vec<_>) =
        segments.iter().partition(|(path, _)| replayed.void.contains(path));
    for (path, _) in void {
        report
            .notes
            .push(format!("{} no longer counts; the next start removes it", path.display()));
    }
    if let Some((path, tip)) = counted.last()
        && tip.torn_bytes > 0
    {
        report.notes.push(format!(
            "{} ends with {} bytes of an interrupted write, from byte {} on: it was not acked, and \
             the next start cuts it",
            path.display(),
            tip.torn_bytes,
            tip.end
        ));
    }
}

/// Lists further damage, after replay was refused or the manifest could not be read.
fn list_damage(segments: &[(PathBuf, Walked)], start: u64, report: &mut Report) {
    for (path, walked) in segments {
        let Some(header) = walked.header else { continue };
        if header.number < start {
            continue;
        }
        // Bytes behind the end that the next segment names do not count.
        let followers = segments.iter().filter_map(|(_, other)| other.header);
        let end = followers
            .map(|other| other.follows)
            .filter(|follows| follows.segment == header.number)
            .map(|Place { offset, .. }| offset)
            .max();
        for gap in walked.gaps.iter().filter(|gap| end.is_none_or(|end| **gap < end)) {
            let known = |f: &Finding| f.file == *path && f.offset == Some(*gap);
            if report.findings.iter().any(known) {
                continue;
            }
            report.add(Finding {
                file: path.clone(),
                offset: Some(*gap),
                what: "a batch that was durable is not valid".to_owned(),
                unverified: Some(TokenRange::ALL),
                outcome: Outcome::Refuses,
            });
        }
    }
}
