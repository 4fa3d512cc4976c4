//! The description of a guest.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Termination;
use std::time::Duration;

use crate::internal::Extras;
use crate::platform::Function;

/// A program with its arguments and its environment.
#[derive(Clone, Debug)]
#[must_use]
pub struct Program {
    #[allow(dead_code, reason = "it is read only where guests can run")]
    pub(crate) code: Code,
    pub(crate) arguments: Vec<String>,
    pub(crate) environment: BTreeMap<String, String>,
    pub(crate) files: BTreeMap<PathBuf, Vec<u8>>,
    pub(crate) initial_files: BTreeMap<PathBuf, Vec<u8>>,
    pub(crate) host_paths: Vec<PathBuf>,
    pub(crate) set_up: Vec<Program>,
    pub(crate) may_exit: bool,
    pub(crate) is_killed_together: bool,
    pub(crate) has_strict_sync: bool,
    pub(crate) has_garbage: bool,
    pub(crate) prints_calls: bool,
    pub(crate) is_preempted: bool,
    pub(crate) tcp_timeout: Option<Duration>,
    pub(crate) spin_limit: Duration,
    pub(crate) open_files_limit: u32,
    pub(crate) memory_limit: u64,
    pub(crate) extras: Extras,
}

#[derive(Clone, Debug)]
#[allow(dead_code, reason = "it is read only where guests can run")]
pub(crate) enum Code {
    Executable(PathBuf),
    Function(Function),
}

impl Program {
    /// The executable at `path` on the real disk, in any language, or a script that begins with
    /// `#!`. A bare name is looked for on `PATH`.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self::of(Code::Executable(path.into()))
    }

    /// A function of the test's own executable, such as a `#[tokio::main]`. It runs as the `main`
    /// of a new process, with fresh statics.
    pub fn call<T: Termination>(main: fn() -> T) -> Self {
        Self::of(Code::Function(Function::of_main(main)))
    }

    pub(crate) fn of(code: Code) -> Self {
        Self {
            code,
            arguments: Vec::new(),
            environment: BTreeMap::new(),
            files: BTreeMap::new(),
            initial_files: BTreeMap::new(),
            host_paths: Vec::new(),
            set_up: Vec::new(),
            may_exit: false,
            is_killed_together: false,
            has_strict_sync: false,
            has_garbage: false,
            prints_calls: false,
            is_preempted: true,
            tcp_timeout: None,
            spin_limit: Duration::from_secs(10),
            open_files_limit: 65_536,
            memory_limit: 4 << 30,
            extras: Extras::default(),
        }
    }

    /// Adds arguments.
    pub fn args(mut self, arguments: impl IntoIterator<Item: ToString>) -> Self {
        self.arguments.extend(arguments.into_iter().map(|argument| argument.to_string()));
        self
    }

    /// Sets a variable. A guest inherits none: it has only these, `HOME`, `HOSTNAME` and
    /// `PATH`.
    pub fn env(mut self, name: &str, value: impl ToString) -> Self {
        self.environment.insert(name.to_owned(), value.to_string());
        self
    }

    /// Adds a read-only file at the absolute `path`, such as a configuration. No fault touches it.
    pub fn file(mut self, path: impl Into<PathBuf>, contents: impl Into<Vec<u8>>) -> Self {
        self.files.insert(path.into(), contents.into());
        self
    }

    /// Puts a file on each new disk, with the folders above it. The program may change it, and
    /// faults may too. A relative `path` is below `/data`. A script or an ELF file is executable.
    pub fn initial_file(mut self, path: impl Into<PathBuf>, contents: impl Into<Vec<u8>>) -> Self {
        self.initial_files.insert(path.into(), contents.into());
        self
    }

    /// Lets the guest read the real files at and below the absolute `path`. It can always read its
    /// executable and the system's libraries.
    pub fn host_path(mut self, path: impl Into<PathBuf>) -> Self {
        self.host_paths.push(path.into());
        self
    }

    /// Adds a command, such as `initdb`, that prepares a new disk before the program first starts.
    /// It must exit with code 0. No fault interrupts it, and all that it writes is durable.
    ///
    /// It has the variables, files and settings of this program, with its own variables and files
    /// on top. Several commands run in their order.
    pub fn set_up(mut self, command: Self) -> Self {
        self.set_up.push(command);
        self
    }

    /// This program, with the set-up `command` in the place of its own.
    #[allow(dead_code, reason = "it is called only where guests can run")]
    pub(crate) fn surrounding(&self, command: &Self) -> Self {
        let (mut all, own) = (self.clone(), command.clone());
        (all.code, all.arguments) = (own.code, own.arguments);
        all.extras.first_argument = own.extras.first_argument;
        all.extras.working_folder = own.extras.working_folder.or(all.extras.working_folder);
        all.extras.root = own.extras.root.or(all.extras.root);
        all.environment.extend(own.environment);
        all.files.extend(own.files);
        all.initial_files.extend(own.initial_files);
        all.host_paths.extend(own.host_paths);
        all.prints_calls |= own.prints_calls;
        all
    }

    /// A fault that kills the program always kills all of its processes. Without this, half of
    /// those faults kill only one child process, if there is one.
    pub const fn killed_together(mut self) -> Self {
        self.is_killed_together = true;
        self
    }

    /// The program may exit, abort or panic, as one does on purpose when its disk fails. It then
    /// starts again. Without this, that fails the run.
    pub const fn may_exit(mut self) -> Self {
        self.may_exit = true;
        self
    }

    /// A new file or folder survives a power loss only after a sync of the folder above it, which
    /// is all that POSIX promises. Without this, its own sync is enough, as on Linux.
    pub const fn strict_sync(mut self) -> Self {
        self.has_strict_sync = true;
        self
    }

    /// After a power loss, the new blocks of an unsynced append may hold garbage, as on ext4 with
    /// `data=writeback`. Without this they hold zeros, as on ext4 and XFS by default.
    pub const fn garbage_in_torn_appends(mut self) -> Self {
        self.has_garbage = true;
        self
    }

    /// Adds each system call and its result to the guest's output, as `strace` does.
    pub const fn print_calls(mut self) -> Self {
        self.prints_calls = true;
        self
    }

    /// Sets the number of descriptors that each process can have, as `ulimit -n` does. The default
    /// is 65,536, which is also the most.
    pub const fn open_files_limit(mut self, limit: u32) -> Self {
        self.open_files_limit = limit;
        self
    }

    /// Sets the bytes of memory that all processes of the machine may touch. More fails the run.
    /// The default is 4 GiB.
    pub const fn memory_limit(mut self, bytes: u64) -> Self {
        self.memory_limit = bytes;
        self
    }

    /// Lets each thread run until it waits. Without this, the seed also switches and stalls threads
    /// at system calls and between them, to find races.
    pub const fn without_preemption(mut self) -> Self {
        self.is_preempted = false;
        self
    }

    /// Sets the time without an answer after which TCP gives up. The defaults are those of Linux:
    /// 127 s to connect, and 924 s for data.
    pub const fn tcp_timeout(mut self, limit: Duration) -> Self {
        self.tcp_timeout = Some(limit);
        self
    }

    /// Sets the time without a system call after which a thread counts as spinning: real processor
    /// time if it computes, and simulated time if it waits in a loop. The default is 10 s.
    pub const fn spin_limit(mut self, limit: Duration) -> Self {
        self.spin_limit = limit;
        self
    }
}
