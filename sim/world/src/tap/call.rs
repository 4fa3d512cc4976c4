//! What a [tap](super::Tap) learns of a call on a disk, and what it can make of that call.

use std::io;
use std::path::{Path, PathBuf};

use super::Wait;
use crate::aim::{self, Step};
use crate::disk::Disk;
use crate::process::MachineId;

/// What a step of a machine does, if it is no message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// It creates a file, a folder or a symbolic link.
    Create,
    /// It changes the length of a file.
    Resize,
    /// It writes to a file.
    Write,
    /// It gives a file another name.
    Link,
    /// It renames a file or a folder.
    Rename,
    /// It removes a name.
    Remove,
    /// It syncs a file or a folder.
    Sync,
    /// A command has replied to an operation.
    Reply,
    /// A command has ended with exit code 0.
    Succeed,
    /// A command has ended in another way.
    Fail,
}

impl Action {
    /// True if a tap can hold the call up.
    pub const fn can_wait(self) -> bool {
        matches!(self, Self::Sync | Self::Rename | Self::Remove)
    }
}

/// The command under test, if one of its processes takes a step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Task {
    /// What reports call it.
    pub name: String,
    /// The folder from which its paths count.
    pub folder: PathBuf,
}

impl Task {
    /// The command `name`, which runs in `folder`.
    pub const fn new(name: String, folder: PathBuf) -> Self {
        Self { name, folder }
    }
}

/// A call as its caller describes it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Change<'a> {
    /// The call.
    pub step: Step<'a>,
    /// The new name in a rename, or the old one in a link.
    pub other: Option<&'a Path>,
    /// The space that it needs, in bytes.
    pub new_bytes: u64,
    /// `None`: another program makes it.
    pub task: Option<Task>,
}

impl<'a> From<Step<'a>> for Change<'a> {
    fn from(step: Step<'a>) -> Self {
        Self { step, other: None, new_bytes: 0, task: None }
    }
}

/// A call as a tap sees it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Call {
    /// The machine that makes it.
    pub machine: MachineId,
    /// What it does.
    pub action: Action,
    /// As in [`Change`].
    pub new_bytes: u64,
    /// As in [`Change`].
    pub task: Option<Task>,
    verb: &'static str,
    /// `None`: it is a result of a command.
    path: Option<PathBuf>,
    other: Option<PathBuf>,
}

impl Call {
    /// `None`: it changes nothing.
    pub(super) fn of(machine: MachineId, change: Change<'_>, disk: &Disk) -> Option<Self> {
        let Change { step, other, new_bytes, task } = change;
        let (verb, path, _) = aim::call(step, disk)?;
        let (action, verb) = match step {
            Step::Write(_) => (Action::Write, verb),
            Step::Resize(_) if new_bytes > 0 => (Action::Resize, "extends"),
            Step::Resize(_) => (Action::Resize, "truncates"),
            Step::Sync(_) | Step::SyncFolder(_) => (Action::Sync, verb),
            Step::Name("renames", _) => (Action::Rename, verb),
            Step::Name("removes", _) => (Action::Remove, verb),
            Step::Name("links", _) => (Action::Link, verb),
            Step::Name(..) => (Action::Create, verb),
            Step::Read(_) | Step::Sent(..) => return None,
        };
        let root = Path::new("/");
        let (path, other) = (Some(root.join(path)), other.map(|other| root.join(other)));
        Some(Self { machine, action, new_bytes, task, verb, path, other })
    }

    pub(super) fn of_result(machine: MachineId, action: Action, task: Option<Task>) -> Self {
        let verb = if action == Action::Reply { "replies" } else { "ends" };
        Self { machine, action, new_bytes: 0, task, verb, path: None, other: None }
    }

    /// What plans call it, such as `renames /data/new`.
    pub fn name(&self) -> String {
        match &self.path {
            Some(path) => format!("{} {}", self.verb, path.display()),
            None => self.verb.to_owned(),
        }
    }

    /// What reports call it, such as `renames /data/new to /data/log`.
    pub fn text(&self) -> String {
        let Some(path) = &self.path else { return self.verb.to_owned() };
        let path = self.shown(path);
        match self.other.as_ref().map(|other| self.shown(other)) {
            Some(other) => format!("{} {path} to {other}", self.verb),
            None => format!("{} {path}", self.verb),
        }
    }

    fn shown(&self, path: &Path) -> String {
        match self.task.as_ref().and_then(|task| path.strip_prefix(&task.folder).ok()) {
            Some(rest) if rest.as_os_str().is_empty() => "its directory".to_owned(),
            Some(rest) => rest.display().to_string(),
            None => path.display().to_string(),
        }
    }
}

/// What a tap makes of a call.
#[derive(Default)]
#[non_exhaustive]
pub struct Fate {
    /// The call awaits this first, if it [can wait](Action::can_wait).
    pub wait: Option<Wait>,
    /// The call fails with EIO, and has no effect.
    pub fails: bool,
    /// All processes of the [`Task`] get this signal, and the call goes on.
    pub signal: Option<i32>,
    /// A fault has begun at the call.
    pub has_fault: bool,
}

impl Fate {
    /// Holds the call up. True if it had to wait.
    pub async fn wait(&mut self) -> bool {
        let Some(wait) = self.wait.take() else { return false };
        wait.await;
        true
    }

    /// Whether the call may go on.
    ///
    /// # Errors
    /// EIO if it [`fails`](Self::fails).
    pub fn result(&self) -> io::Result<()> {
        const EIO: i32 = 5;
        if self.fails { Err(io::Error::from_raw_os_error(EIO)) } else { Ok(()) }
    }
}
