//! Notices that another program has removed, replaced or overwritten the files of the running node.
//!
//! Writes to an open file succeed although it has no name, and a restart finds none of them. So a
//! [`Guard`] checks the open files and the identity before each batch. A [`Watch`] looks every
//! [`LOOK_EVERY`], also while the node is idle, and at the closed segments too.
//!
//! A copy has the name of its original, so the files that the engine has open are compared by id.
//! A change in place keeps the id, so their [recent writes](crate::recent_writes) are read back.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::LOOK_EVERY;
use crate::log::format::SEGMENT_MAGIC;
use crate::log::replay::Segment;
use crate::log::segment_path;
use crate::manifest::manifest_path;
use crate::recent_writes::{EXCERPT_BYTES, Excerpt, RecentWrites};
use crate::shared::Shared;
use crate::{Engine, identity};
use starling_runtime::fs::{self, FileId};
use starling_runtime::mutant;

/// Checks that a restart would find the next batch.
#[derive(Debug)]
pub(crate) struct Guard {
    identity_path: PathBuf,
    log_writes: Arc<RecentWrites>,
    manifest_writes: Arc<RecentWrites>,
}

/// Watches the files that a restart needs to find new writes.
pub(super) struct Watch {
    shared: Arc<Shared>,
    folder: Arc<Path>,
    log_writes: Arc<RecentWrites>,
    manifest_writes: Arc<RecentWrites>,
    /// The files that must stay the same, as the first look at each has found them.
    originals: BTreeMap<Part, FileId>,
    /// The number of the closed segment that was looked at last.
    last_closed: u64,
}

/// The directory, or one of its files.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Folder,
    Identity,
    Segment(u64),
    Manifest(u64),
}

/// What a look must find.
struct Need {
    /// False: a copy would do, since the engine adds nothing to it.
    same_file: bool,
    len_min: u64,
    excerpts: Vec<Excerpt>,
}

/// What is at a path.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    InPlace,
    Missing,
    Replaced,
    Overwritten,
}

impl Presence {
    /// Why this keeps the node from taking writes, and what to do. `None`: it does not.
    fn reason(self, path: &Path) -> Option<String> {
        let name = path.display();
        let what = match self {
            Self::InPlace => return None,
            Self::Missing => {
                "was removed or moved while the node ran; move it back, or stop the node and run \
                 `starling fsck`"
            }
            Self::Replaced => {
                "was replaced while the node ran; move the original back, or restart the node"
            }
            Self::Overwritten => {
                "was truncated or overwritten while the node ran; export the data if no other node \
                 has it, then stop the node and run `starling fsck`"
            }
        };
        Some(format!("{name} {what}"))
    }
}

impl Guard {
    pub(crate) fn new(engine: &Engine) -> Self {
        Self {
            identity_path: engine.folder.join(identity::FILE),
            log_writes: engine.log_writes.clone(),
            manifest_writes: engine.manifest_writes.clone(),
        }
    }

    /// Why no batch may be written now. It reads only bytes that the engine has written lately, so
    /// it does not wait for the disk. Damage after this call is like damage after the ack.
    pub(crate) fn objection(&self) -> Option<String> {
        if mutant("lost-log-takes-writes") {
            return None;
        }
        Self::of_newest_file(&self.log_writes)
            .or_else(|| Self::of_newest_file(&self.manifest_writes))
            .or_else(|| self.of_identity())
    }

    fn of_newest_file(writes: &RecentWrites) -> Option<String> {
        let (original, excerpt) = writes.latest()?;
        let presence = match fs::sample_cached(&original.path, &[excerpt.offset], EXCERPT_BYTES) {
            Ok(found) if found.id != original.id => Presence::Replaced,
            Ok(found) if found.len < excerpt.end || found.excerpts != [excerpt.bytes] => {
                Presence::Overwritten
            }
            Ok(_) => return None,
            Err(error) if error.kind() == ErrorKind::NotFound => Presence::Missing,
            // Any other error says nothing about the file.
            Err(_) => return None,
        };
        // The engine itself may have gone on in a new file meanwhile, and removed this one.
        let (newest, _) = writes.latest()?;
        if newest.path != original.path {
            return None;
        }
        presence.reason(&original.path)
    }

    fn of_identity(&self) -> Option<String> {
        let path = &self.identity_path;
        let presence = match fs::sample_cached(path, &[0], identity::BYTES_MAX) {
            Ok(found) if identity::is_whole(&found.excerpts[0]) => Presence::InPlace,
            Ok(_) => Presence::Overwritten,
            Err(error) if error.kind() == ErrorKind::NotFound => Presence::Missing,
            Err(_) => return None,
        };
        presence.reason(path)
    }
}

impl Need {
    fn original(excerpts: Vec<Excerpt>) -> Self {
        Self { same_file: true, len_min: 0, excerpts }
    }

    fn identity() -> Self {
        Self { same_file: false, len_min: 0, excerpts: vec![Excerpt::new(0, identity::MAGIC)] }
    }

    fn closed_segment(segment: &Segment) -> Self {
        let excerpts = vec![Excerpt::new(0, SEGMENT_MAGIC)];
        Self { same_file: false, len_min: segment.bytes, excerpts }
    }
}

impl Watch {
    pub(super) fn new(engine: &Engine) -> Self {
        Self {
            shared: engine.shared.clone(),
            folder: engine.folder.clone(),
            log_writes: engine.log_writes.clone(),
            manifest_writes: engine.manifest_writes.clone(),
            originals: BTreeMap::new(),
            last_closed: 0,
        }
    }

    /// Watches until the engine closes.
    pub(super) async fn run(mut self) {
        while !self.shared.commits.is_closing() {
            let round = self.next_round();
            self.originals.retain(|part, _| round.contains_key(part));
            for (part, need) in round {
                let found = self.look(part, &need).await;
                // The engine itself may have removed the file meanwhile.
                if found.is_ok_and(|found| found != Presence::InPlace) && self.is_needed(part) {
                    self.refuse_writes_until_back(part, &need).await;
                }
            }
            if !self.shared.commits.is_closing() {
                self.set_reason(None);
            }
            self.shared.commits.pause(LOOK_EVERY).await;
        }
    }

    /// The closed segments take turns, so that a long log does not delay the look at open files.
    fn next_round(&mut self) -> BTreeMap<Part, Need> {
        let mut round = BTreeMap::from([
            (Part::Folder, Need::original(Vec::new())),
            (Part::Identity, Need::identity()),
        ]);
        if let number @ 1.. = self.manifest_writes.file_number() {
            let excerpts = self.manifest_writes.begin_look(number);
            round.insert(Part::Manifest(number), Need::original(excerpts));
        }
        let mut segments = self.shared.commits.with(|log| log.segments().clone());
        if let Some(open) = segments.pop_back() {
            let excerpts = self.log_writes.begin_look(open.number);
            round.insert(Part::Segment(open.number), Need::original(excerpts));
        }
        let next = segments.iter().find(|segment| segment.number > self.last_closed);
        if let Some(closed) = next.or(segments.front()) {
            self.last_closed = closed.number;
            round.insert(Part::Segment(closed.number), Need::closed_segment(closed));
        }
        round
    }

    fn is_needed(&self, part: Part) -> bool {
        match part {
            Part::Folder | Part::Identity => true,
            Part::Segment(number) => {
                let commits = &self.shared.commits;
                commits.with(|log| log.segments().iter().any(|segment| segment.number == number))
            }
            Part::Manifest(number) => self.manifest_writes.file_number() == number,
        }
    }

    fn path(&self, part: Part) -> PathBuf {
        match part {
            Part::Folder => self.folder.to_path_buf(),
            Part::Identity => self.folder.join(identity::FILE),
            Part::Segment(number) => segment_path(&self.folder, number),
            Part::Manifest(number) => manifest_path(&self.folder, number),
        }
    }

    /// An error says nothing about the file.
    async fn look(&mut self, part: Part, need: &Need) -> io::Result<Presence> {
        let offsets: Vec<u64> = need.excerpts.iter().map(|excerpt| excerpt.offset).collect();
        let found = match fs::sample(&self.path(part), &offsets, EXCERPT_BYTES).await {
            Ok(found) => found,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Presence::Missing),
            Err(error) => return Err(error),
        };
        if need.same_file && *self.originals.entry(part).or_insert(found.id) != found.id {
            return Ok(Presence::Replaced);
        }
        let written = need.excerpts.iter().map(|excerpt| &excerpt.bytes);
        if found.len < need.len_min || !found.excerpts.iter().eq(written) {
            return Ok(Presence::Overwritten);
        }
        Ok(Presence::InPlace)
    }

    /// It does not help if the engine goes on in a new file: that one continues the lost one.
    async fn refuse_writes_until_back(&mut self, part: Part, need: &Need) {
        let path = self.path(part);
        while !self.shared.commits.is_closing() && !mutant("lost-log-takes-writes") {
            match self.look(part, need).await {
                Ok(Presence::InPlace) => return,
                Ok(presence) => self.set_reason(presence.reason(&path)),
                Err(_) => {}
            }
            self.shared.commits.pause(LOOK_EVERY).await;
        }
    }

    /// Says why writes are refused. `None`: they are not.
    fn set_reason(&self, reason: Option<String>) {
        let (commits, reason) = (&self.shared.commits, reason.map(Arc::<str>::from));
        let before =
            commits.with(|pending| std::mem::replace(&mut pending.missing_file, reason.clone()));
        if before == reason {
            return;
        }
        if let Some(reason) = reason {
            tracing::error!(%reason, "this node takes no writes, since a restart would lose them");
            commits.room.notify_waiters();
        } else {
            tracing::info!("the files are back: taking writes");
        }
    }
}
