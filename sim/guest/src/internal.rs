//! What `starling-test` needs beyond the public interface.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::Program;
#[cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
pub use crate::platform::host_probe;
#[cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
pub use crate::platform::job::{
    Child, Exit, allow_success, deaths, has_started, kill, last_output, readable, serve, set_up,
};
#[cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
pub use crate::platform::{FaultyCall, Place, Tally, take_tally};
pub use crate::root::{Body, Root, SharedMount, SharedVolume, Tree, TreeEntry};

/// More settings of a [`Program`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Extras {
    /// With this it sees no file of the host, and `mounts` do not count.
    pub root: Option<Root>,
    /// Its first argument, in place of its path.
    pub first_argument: Option<String>,
    /// What it calls its machine, in place of the machine's name.
    pub hostname: Option<String>,
    /// The signal that asks it to stop, in place of SIGTERM.
    pub stop_signal: Option<i32>,
    /// The time from that signal to a kill, in place of 10 s.
    pub stop_within: Option<Duration>,
    /// Commands that run beside it when it is asked to stop, before it gets that signal.
    pub pre_stop: Vec<Program>,
    /// Its stdin never ends. Else it is `/dev/null`.
    pub has_open_input: bool,
    /// Its sleeps and time limits end at ticks of this length.
    pub timer_slack: Duration,
    /// Its executable is looked for among the guest's files, as `execvp` does.
    pub searches_path: bool,
    /// Symbolic links that each new disk has, with their texts.
    pub initial_links: Vec<(PathBuf, PathBuf)>,
    /// The folder in which it starts, in place of `/data`.
    pub working_folder: Option<PathBuf>,
    /// Real files at other paths. Of two with the same path, the later one counts.
    pub mounts: Vec<Mount>,
    /// Changes what it reads in those files.
    pub rewrite: Option<Rewrite>,
    /// Changes what it reads in any real file, also in its image.
    pub amend: Option<Amend>,
    /// What it shares with other machines. Each covers what else is at its target.
    pub shared: Vec<SharedMount>,
    /// Paths below those targets at which it has files of its own again.
    pub unshared: Vec<PathBuf>,
    /// A real folder, and the names that it does not list, since they come and go between runs.
    pub unlisted: Option<(PathBuf, Names)>,
    /// Names that do not exist among real files, but in installations.
    pub hidden: &'static [&'static str],
    /// More executables whose installations it can read.
    pub installed: Vec<PathBuf>,
    /// Folders that each new disk has.
    pub initial_folders: Vec<PathBuf>,
    /// More that each new disk has, with permissions and times. A folder comes before its contents.
    pub initial_tree: Arc<[(PathBuf, TreeEntry)]>,
    /// The real files of which those initial files are copies, by the guest's paths.
    pub originals: Arc<std::collections::BTreeMap<PathBuf, PathBuf>>,
    /// A power loss cuts an unsynced append short, and leaves no zeros in it.
    pub orders_appends: bool,
    /// Its process ids do not start again after a power loss.
    pub has_fresh_ids: bool,
    /// A file whose lines go to a function, and are not stored.
    pub tap: Option<(PathBuf, Tap)>,
    /// For a job: its replies and its end are steps, so faults can follow them.
    pub has_result_steps: bool,
    /// For a job: it is the command under test.
    #[cfg(madsim)]
    pub task: Option<starling_world::tap::Task>,
    /// What messages call a setting, by the name of its method.
    pub setting_names: &'static [(&'static str, &'static str)],
}

/// The names of the signals from 1 on, without `SIG`.
pub const SIGNALS: &str = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM \
    STKFLT CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS";

/// How the name of the event begins that counts a lookup in vain. The name of the host follows.
pub const UNKNOWN_HOST: &str = "unknown_host:";

/// The commands that let gdb stop in a guest.
pub const GDB_SCRIPT: &str = include_str!("../guest.gdb");

/// Picks names of files.
pub type Names = fn(&str) -> bool;

/// What reads the lines of a file.
#[derive(Clone, Copy, Debug)]
#[allow(dead_code, reason = "it is read only where guests can run")]
pub struct Tap {
    pub(crate) deliver: fn(Vec<u8>),
    pub(crate) is_whole: fn(&[u8]) -> bool,
}

impl Tap {
    /// `deliver` gets each line without its line break, and at once if it `is_whole` before that.
    pub const fn new(deliver: fn(Vec<u8>), is_whole: fn(&[u8]) -> bool) -> Self {
        Self { deliver, is_whole }
    }
}

/// Gets all mounts and the real path of a file. Returns other bytes for it, or `None` for its own.
pub type Rewrite = fn(&[Mount], &std::path::Path) -> Option<Vec<u8>>;

/// Gets the guest's path of a file, its length, and what reads it. Returns other bytes for it, or
/// `None` for its own.
pub type Amend = fn(&std::path::Path, u64, &dyn Fn() -> Option<Vec<u8>>) -> Option<Vec<u8>>;

/// A real file or folder that a guest can read at a path of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mount {
    /// The absolute path on the host, without symbolic links.
    pub source: PathBuf,
    /// The absolute path in the guest.
    pub target: PathBuf,
    /// New files can be made in its folders. They go to the machine's disk.
    pub is_overlay: bool,
    /// It covers what the host has at `target`, and its symbolic links lead to paths of the guest.
    pub is_volume: bool,
}

impl Mount {
    /// Shows `source` at `target`.
    pub const fn new(source: PathBuf, target: PathBuf, is_overlay: bool) -> Self {
        Self { source, target, is_overlay, is_volume: false }
    }

    /// Shows `source` at `target` as a [volume](Self::is_volume).
    pub const fn volume(source: PathBuf, target: PathBuf, is_overlay: bool) -> Self {
        Self { source, target, is_overlay, is_volume: true }
    }

    /// The innermost of `mounts` that has the guest's `path`, and the real path of that.
    pub fn resolve<'a>(mounts: &'a [Self], path: &std::path::Path) -> Option<(&'a Self, PathBuf)> {
        let within =
            mounts.iter().filter_map(|one| Some((one, path.strip_prefix(&one.target).ok()?)));
        let (mount, rest) = within.max_by_key(|(one, _)| one.target.as_os_str().len())?;
        Some((mount, mount.source.components().chain(rest.components()).collect()))
    }
}

impl Extras {
    /// Those of `program`.
    pub const fn of(program: &mut Program) -> &mut Self {
        &mut program.extras
    }

    /// True if it is a job with a [container](Root::container) of its own.
    pub fn has_container(&self) -> bool {
        self.root.as_ref().is_some_and(|root| root.container.is_some())
    }

    /// What a message calls the setting with this `method`.
    pub fn setting(&self, method: &str) -> String {
        let own = self.setting_names.iter().find(|(known, _)| *known == method);
        own.map_or_else(|| format!("`Program::{method}`"), |(_, name)| format!("`{name}`"))
    }
}
