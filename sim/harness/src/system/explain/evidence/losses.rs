//! Says what power losses and failed syncs have taken from the disks of a failed run.

use std::cmp::Reverse;

use starling_world::disk::{Changed, Damaged, Left, Loss, Unsynced};

use super::trail::{LostCopy, Trail};
use super::{Ack, Machines, clean, row};
use crate::page::seconds;
use crate::report::Excerpt;
use crate::report::ExcerptKind;

/// The most that is shown: losses, files of each, changes of each, and paths in one line.
const LOSSES_MAX: usize = 3;
const FILES_MAX: usize = 4;
const CHANGES_MAX: usize = 4;
const PATHS_MAX: usize = 6;

/// A loss with the name of its machine.
type Named<'a> = (&'a str, &'a Loss);

/// The losses up to `shown_ns`, in the order of their times.
pub(super) fn until<'a>(machines: &'a Machines<'a>, shown_ns: u64) -> Vec<Named<'a>> {
    let mut all = Vec::new();
    for (name, remains) in machines {
        let own = remains.losses.iter().filter(|loss| loss.at_ns <= shown_ns);
        all.extend(own.map(|loss| (name.as_str(), loss)));
    }
    all.sort_by_key(|(_, loss)| loss.at_ns);
    all
}

/// The losses that took the last copy of a value from a machine, each beside the ack.
pub(super) fn blamed(trail: &Trail<'_>) -> Vec<Excerpt> {
    let mut all: Vec<Excerpt> = Vec::new();
    for LostCopy { machine, loss, path, offset, .. } in
        trail.lost.iter().filter(|copy| copy.is_to_blame).take(LOSSES_MAX)
    {
        // The loss of a name belongs to its folder, unless the file was synced since.
        let folder = &path[..=path.rfind('/').unwrap_or(0)];
        let own = loss.files.iter().filter(|file| [*path, folder].contains(&file.path.as_str()));
        let name = &path[folder.len()..];
        let has_value = |file: &Damaged, change: &Unsynced| match change {
            Unsynced::Lost(bytes) => bytes.contains(offset),
            Unsynced::Kept(_) => false,
            _ if file.path == *path => true,
            Unsynced::Creation(own) | Unsynced::Removal(own) => own == name,
            Unsynced::Rename(from, to) => from == name || to == name,
            Unsynced::Length(_) | _ => false,
        };
        let (mut changes, mut synced_ns) = (Vec::new(), None);
        for file in own {
            synced_ns = synced_ns.or(file.synced_ns.filter(|_| file.path == *path));
            changes.extend(file.changes.iter().filter(|(_, change)| has_value(file, change)));
        }
        let lines = history(path, synced_ns, changes, Some(trail.ack));
        all.push(Excerpt { title: title(machine, loss), lines, kind: ExcerptKind::BlamedLoss });
    }
    all
}

/// The last losses with their files, for a failure that names no request.
pub(super) fn detailed(losses: &[Named<'_>]) -> Vec<Excerpt> {
    let others = losses.len().saturating_sub(LOSSES_MAX);
    let mut all = Vec::new();
    for (machine, loss) in &losses[others..] {
        let (files, mut lines) = (by_suspicion(loss), Vec::new());
        for file in files.iter().take(FILES_MAX) {
            lines.extend(history(&file.path, file.synced_ns, file.changes.iter().collect(), None));
        }
        let more = files.len().saturating_sub(FILES_MAX);
        lines.extend((more > 0).then(|| format!("other files and folders: {more}")));
        all.push(Excerpt { title: title(machine, loss), lines, kind: ExcerptKind::History });
    }
    if let Some(last) = all.last_mut().filter(|_| others > 0) {
        last.lines.push(format!("other losses in this run: {others}"));
    }
    all
}

/// The files that have lost something and were used again, for a value that no file shows.
pub(super) fn unmatched(losses: &[Named<'_>]) -> Option<Excerpt> {
    let lines = losses.iter().filter_map(|(machine, loss)| {
        let used = by_suspicion(loss).into_iter().filter(|file| !file.is_ignored);
        let paths = list(used.map(|file| file.path.as_str()).collect())?;
        Some(format!("{machine} at {}: {paths}", seconds(loss.at_ns)))
    });
    last_lines("unsynced data was lost, but no bytes tie it to this failure", lines.collect())
}

/// The paths that power losses have emptied or removed.
pub(super) fn emptied(losses: &[Named<'_>]) -> Option<Excerpt> {
    let mut lines = Vec::new();
    for (machine, loss) in losses.iter().filter(|(_, loss)| loss.is_power_loss) {
        let mut changed: Vec<&Changed> = loss.changed.iter().collect();
        // A folder stands for all that was in it.
        let is_inside = |path: &str, folder: &Changed| {
            folder.path.ends_with('/') && path != folder.path && path.starts_with(&folder.path)
        };
        changed.retain(|one| !loss.changed.iter().any(|folder| is_inside(&one.path, folder)));
        changed.sort_by_key(|one| one.path.starts_with("/tmp/"));
        let mut parts = Vec::new();
        for (verb, left) in [("emptied", Left::Empty), ("removed", Left::Nothing)] {
            let paths = changed.iter().filter(|one| one.left == left).map(|one| one.path.as_str());
            parts.extend(list(paths.collect()).map(|paths| format!("{verb} {paths}")));
        }
        if !parts.is_empty() {
            lines.push(format!("{machine} at {}: {}", seconds(loss.at_ns), parts.join("; ")));
        }
    }
    last_lines("paths that a power loss emptied or removed", lines)
}

fn title(machine: &str, loss: &Loss) -> String {
    let cause = if loss.is_power_loss { "the power loss" } else { "the failed sync" };
    format!("what {machine} lost in {cause} at {}", seconds(loss.at_ns))
}

/// The files of a loss. Those that are more likely the cause of a failure come first.
fn by_suspicion(loss: &Loss) -> Vec<&Damaged> {
    let mut files: Vec<&Damaged> = loss.files.iter().collect();
    files.sort_by_key(|file| {
        let (is_temporary, is_folder) = (file.path.starts_with("/tmp/"), file.path.ends_with('/'));
        (file.is_ignored, is_temporary, is_folder, Reverse(file.synced_ns.is_some()))
    });
    files
}

/// The first of `paths`, and the number of the others. `None`: there are none.
fn list(paths: Vec<&str>) -> Option<String> {
    let (shown, others) = paths.split_at(paths.len().min(PATHS_MAX));
    let more =
        if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    (!shown.is_empty()).then(|| shown.join(", ") + &more)
}

/// The last of `lines`, which have one loss each.
fn last_lines(title: &str, mut lines: Vec<String>) -> Option<Excerpt> {
    let earlier = lines.drain(..lines.len().saturating_sub(LOSSES_MAX)).count();
    lines.extend((earlier > 0).then(|| format!("earlier losses: {earlier}")));
    let lines: Vec<String> = lines.iter().map(|line| clean(line)).collect();
    (!lines.is_empty()).then(|| Excerpt {
        title: title.to_owned(),
        lines,
        kind: ExcerptKind::History,
    })
}

/// `path`, and then its last sync, its changes and `ack`, in the order of their times.
fn history(
    path: &str,
    synced_ns: Option<u64>,
    changes: Vec<&(u64, Unsynced)>,
    ack: Option<&Ack>,
) -> Vec<String> {
    let (kept, mut lost): (Vec<_>, Vec<_>) =
        changes.into_iter().partition(|(_, change)| matches!(change, Unsynced::Kept(_)));
    lost.sort_by_key(|(_, change)| matches!(change, Unsynced::Lost(_) | Unsynced::Kept(_)));
    let others = lost.drain(lost.len().min(CHANGES_MAX)..).count();
    // A later write that is kept shows that the device has changed the order.
    // Headers are at the start of files.
    let later = kept.into_iter().filter(|kept| lost.iter().any(|lost| lost.0 <= kept.0));
    let later = later
        .min_by_key(|(_, kept)| if let Unsynced::Kept(bytes) = kept { bytes.start } else { 0 });
    let mut rows = Vec::from_iter(synced_ns.map(|at_ns| (at_ns, "last sync".to_owned())));
    rows.extend(lost.into_iter().chain(later).map(|(at_ns, change)| (*at_ns, change.to_string())));
    rows.extend(
        ack.map(|ack| (ack.to_ns, format!("ack    #{} {} to {}", ack.id, ack.op, ack.client))),
    );
    rows.sort_by_key(|(at_ns, _)| *at_ns);
    let never = if synced_ns.is_none() { ", never synced" } else { "" };
    let mut lines = vec![format!("{path}{never}")];
    lines.extend(rows.iter().map(|(at_ns, text)| row(*at_ns, text)));
    lines.extend((others > 0).then(|| format!("{:15}other lost changes: {others}", "")));
    lines.iter().map(|line| clean(line)).collect()
}
