//! A guest process: what its threads share, and how it ends.
//!
//! A [`Process`] runs one program. `execve` puts a new one in its place, with the same [`Entry`].

use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::rc::{Rc, Weak};

use libc::{SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP};
use starling_harness::report::Finding;
use starling_world::{machine, rng, system};

use super::credentials::Credentials;
use super::executable::{self, Command};
use super::image::Image;
use super::machine::{Entry, Exited, Job, Machine};
use super::output::{self, Output};
use super::thread::Thread;
use super::{loader, refusals, signals, state};
use crate::linux::cpu::Cpu;
use crate::linux::fs::descriptor::Table;
use crate::linux::fs::devices::Special;
use crate::linux::fs::file::Open;
use crate::linux::fs::host::Executable;
use crate::linux::fs::locks::Holder;
use crate::linux::fs::{mounts, names, root};
use crate::linux::ipc::robust;
use crate::linux::memory::Memory;
use crate::linux::net::channel::Channel;
use crate::linux::{Error, Result, give_up};
use crate::program::Program;

/// The signals by which a program ends because of its own mistake.
const CRASHES: [i32; 7] = [SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP];

/// Counts the ends of processes that may have left their work half done.
pub(crate) const DIED: &str = "process_died";

pub(crate) struct Process {
    pub(crate) id: i32,
    pub(crate) entry: Rc<Entry>,
    pub(crate) machine: Rc<Machine>,
    /// What the machine has started. This process may be a descendant of it.
    pub(crate) program: Rc<Program>,
    /// The name of its machine.
    pub(crate) name: String,
    pub(crate) executable: PathBuf,
    /// Its arguments, each with a zero at its end.
    pub(crate) command_line: Rc<[u8]>,
    /// Its variables at the start, in the same form.
    pub(crate) environment: Rc<[u8]>,
    /// It runs a function of the simulator's executable.
    pub(crate) is_function: bool,
    /// They are dropped before the memory, from which gdb then takes its breakpoints.
    pub(crate) images: RefCell<Vec<Rc<Image>>>,
    pub(crate) memory: Rc<Memory>,
    pub(crate) threads: RefCell<BTreeMap<i32, Weak<Thread>>>,
    pub(crate) rng: RefCell<rng::Rng>,
    pub(crate) descriptors: Table,
    pub(crate) state: state::State,
    /// The starts of its areas for the stubs of patched calls.
    pub(crate) stubs: RefCell<Vec<u64>>,
    stage: Cell<Stage>,
}

#[derive(Clone, Copy)]
enum Stage {
    Running,
    /// Its threads have yet to leave their calls.
    Ending(End),
    /// It has ended in this way, or another program has its place.
    Gone(Option<End>),
}

/// How a process ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Exit(i32),
    Signal(i32),
    Panic,
}

impl fmt::Debug for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exit(code) => write!(f, "exit code {code}"),
            Self::Signal(signal) => f.write_str(&signals::name(*signal)),
            Self::Panic => f.write_str("a panic"),
        }
    }
}

impl Process {
    /// Starts `program` as the first process of `machine`. A client gets `channel` as descriptor 3.
    pub(crate) fn start(machine: &Rc<Machine>, program: Program, channel: Option<Rc<Open>>) {
        Self::start_in(machine, program, channel, None);
    }

    /// Like [`start`](Self::start), or with a `job` as the first process of that.
    pub(crate) fn start_in(
        machine: &Rc<Machine>,
        mut program: Program,
        channel: Option<Rc<Open>>,
        job: Option<Rc<Job>>,
    ) -> Rc<Self> {
        let name = machine::name(starling_world::process::current().machine);
        let refuse = |why: String| -> ! { system::fail(format!("{name} cannot start: {why}.")) };
        let lack = |why: &str| -> ! { give_up(format!("{name} cannot start: {why}.")) };
        Cpu::prepare().unwrap_or_else(|why| lack(&why));
        if !program.extras.searches_path {
            executable::locate(&mut program);
        }
        names::prepare(&program).unwrap_or_else(|why| refuse(why));
        let mut command =
            Command::of(&program, &name).unwrap_or_else(|why| refuse(why.to_string()));
        let memory = Memory::new().unwrap_or_else(|_| lack("too many programs run at once"));
        let path = String::from_utf8_lossy(&command.path).into_owned();
        let input = match program.extras.has_open_input && job.is_none() && !machine.is_set_up {
            true => {
                Open::new(Channel::input(tokio::sync::mpsc::unbounded_channel().1), libc::O_RDONLY)
            }
            false => Open::new(Special::Null, libc::O_RDONLY),
        };
        let entry =
            machine.add(None, libc::SIGCHLD, job, Credentials::first(program.extras.root.as_ref()));
        let output = |kind| Open::new(Output::new(kind), libc::O_WRONLY);
        let standard = [input, output("stdout"), output("stderr")];
        let mut state = state::State::default();
        state.files.mounts = mounts::Table::mount(&program).into();
        let empty = Self {
            id: entry.id,
            descriptors: Table::new(
                Holder { machine: machine.number, id: entry.id },
                program.open_files_limit,
                standard.into_iter().chain(channel),
            ),
            entry,
            machine: Rc::clone(machine),
            program: Rc::new(program),
            name: name.clone(),
            executable: PathBuf::new(),
            command_line: Rc::default(),
            environment: Rc::default(),
            is_function: false,
            memory: Rc::new(memory),
            images: RefCell::default(),
            threads: RefCell::default(),
            rng: RefCell::new(rng::fork("guest")),
            state,
            stubs: RefCell::default(),
            stage: Cell::new(Stage::Running),
        };
        names::enter_working_folder(&empty);
        if empty.is_main() || empty.program.extras.has_container() {
            root::empty_volatile(&empty);
        }
        if empty.program.extras.searches_path {
            command.search(&empty);
        }
        match empty.load(command, |_| {}) {
            Ok(first) => Rc::clone(&first.process),
            Err(Error::Withheld(_, feature)) => lack(&format!("{path} needs {feature}")),
            Err(Error::Errno(number)) => {
                refuse(format!("{path}: {}", std::io::Error::from_raw_os_error(number)))
            }
            Err(Error::Unsupported(why)) => refuse(format!("{path}: {why}")),
        }
    }

    /// A process like this one, without threads and without descriptors.
    fn copy(&self, entry: Rc<Entry>, memory: Rc<Memory>, state: state::State) -> Self {
        Self {
            id: entry.id,
            descriptors: self.descriptors.empty(entry.id),
            entry,
            machine: Rc::clone(&self.machine),
            program: Rc::clone(&self.program),
            name: self.name.clone(),
            executable: self.executable.clone(),
            command_line: Rc::clone(&self.command_line),
            environment: Rc::clone(&self.environment),
            is_function: self.is_function,
            memory,
            images: self.images.clone(),
            threads: RefCell::default(),
            rng: RefCell::new(rng::fork("guest")),
            state,
            stubs: self.stubs.clone(),
            stage: Cell::new(Stage::Running),
        }
    }

    /// Makes a child, which still needs its thread.
    pub(crate) fn fork(&self, shares_memory: bool, exit_signal: i32) -> Rc<Self> {
        let memory =
            if shares_memory { Rc::clone(&self.memory) } else { self.memory.fork().into() };
        let entry = self.machine.add(
            Some(&self.entry),
            exit_signal,
            self.entry.job.clone(),
            self.credentials().clone(),
        );
        let child = Rc::new(self.copy(entry, memory, self.state.inherited()));
        child.descriptors.copy_from(&self.descriptors);
        child.entry.process.replace(Rc::downgrade(&child));
        child
    }

    /// Puts another program in the place of this one, and returns its thread. After an error
    /// nothing has changed.
    pub(crate) fn execute(&self, command: Command) -> Result<Rc<Thread>> {
        let memory = Rc::new(Memory::new()?);
        let copy = self.copy(Rc::clone(&self.entry), memory, self.state.inherited());
        let empty = Self { images: RefCell::default(), stubs: RefCell::default(), ..copy };
        empty.load(command, |new| {
            output::flush(self);
            new.descriptors.take_over(&self.descriptors);
            self.stage.set(Stage::Gone(None));
            self.threads().iter().for_each(|thread| thread.wake());
            self.entry.has_executed.set(true);
            self.machine.changed.ring();
        })
    }

    /// Loads a program into this empty process, and starts it after `prepare`.
    fn load(mut self, mut command: Command, prepare: impl FnOnce(&Self)) -> Result<Rc<Thread>> {
        let Executable { file, path, access } = command.open(&self)?;
        self.executable = path;
        let credentials = self.credentials().executing(access.mode, access.owner);
        [self.command_line, self.environment] = [&command.arguments, &command.environment]
            .map(|all| all.iter().flat_map(|one| one.iter().chain(&[0])).copied().collect());
        self.is_function = command.function.is_some();
        let context = loader::load(&self, &file, &command, &credentials)?;
        self.entry.credentials.replace(credentials);
        prepare(&self);
        let process = Rc::new(self);
        process.entry.process.replace(Rc::downgrade(&process));
        Ok(Thread::spawn(&process, process.id, context))
    }

    /// The threads, in the order of their ids.
    pub(crate) fn threads(&self) -> Vec<Rc<Thread>> {
        self.threads.borrow().values().filter_map(Weak::upgrade).collect()
    }

    pub(crate) fn credentials(&self) -> Ref<'_, Credentials> {
        self.entry.credentials.borrow()
    }

    pub(crate) fn hostname(&self) -> &str {
        self.program.extras.hostname.as_ref().unwrap_or(&self.name)
    }

    pub(crate) fn stop_signal(&self) -> i32 {
        self.program.extras.stop_signal.unwrap_or(libc::SIGTERM)
    }

    /// Its short name, as `ps` shows it.
    pub(crate) fn command(&self) -> String {
        self.executable.file_name().unwrap_or_default().to_string_lossy().chars().take(15).collect()
    }

    pub(crate) fn has_ended(&self) -> bool {
        !matches!(self.stage.get(), Stage::Running)
    }

    /// True if it has ended by a signal or an error, or because it was asked to.
    pub(crate) fn is_cut_short(&self) -> bool {
        matches!(self.stage.get(), Stage::Ending(end) | Stage::Gone(Some(end)) if end != End::Exit(0) || self.machine.is_stopping.get())
    }

    pub(super) fn is_main(&self) -> bool {
        self.id == self.machine.main_id()
    }

    /// Ends the process. That fails the run, unless it may end now. `place` says where it was.
    pub(crate) fn end(&self, end: End, place: impl FnOnce() -> String) {
        output::flush(self);
        let machine = &self.machine;
        let is_crash = matches!(end, End::Signal(signal) if CRASHES.contains(&signal));
        let mut is_expected =
            !self.is_main() || machine.is_stopping.get() || machine.heir(end).is_some();
        if !is_expected && machine.has_lost_a_process() {
            system::count("process_exit_after_kill");
            is_expected = true;
        }
        is_expected |=
            end == End::Exit(0) && starling_world::now() < machine.may_succeed_until_ns.get();
        if machine.is_set_up && self.is_main() {
            if end != End::Exit(0) {
                self.die(
                    end,
                    &format!("cannot be set up: the command ends with {end:?}."),
                    &place(),
                );
            }
        } else if (is_crash || !is_expected) && !self.program.may_exit {
            self.die(end, &format!("ends with {end:?}."), &place());
        }
        refusals::after_end(self, end);
        self.set_end(end);
    }

    /// True for a child whose crash is its parent's business.
    pub(super) fn may_crash(&self) -> bool {
        self.program.may_exit && !self.is_main()
    }

    /// Ends the process, whether it may or not.
    pub(crate) fn set_end(&self, end: End) {
        if !self.has_ended() {
            self.stage.set(Stage::Ending(end));
            if (self.is_cut_short() || self.is_main()) && self.entry.job.is_none() {
                system::count(DIED);
            }
            self.entry.exited.get_or_init(|| Exited {
                command: self.command(),
                limits: super::limits::copy(self),
            });
            self.threads().iter().for_each(|thread| thread.wake());
            if self.is_main() {
                self.machine.main_ends(end);
            }
        }
    }

    /// Notes that the task of a thread is over. After the last one, the process lets go of all
    /// that it has, and only then its parent can see that it has ended.
    pub(super) fn forget_thread(&self, id: i32) {
        self.threads.borrow_mut().remove(&id);
        robust::release(self, id);
        if let Stage::Ending(end) = self.stage.get()
            && self.threads.borrow().is_empty()
        {
            self.stage.set(Stage::Gone(Some(end)));
            output::flush(self);
            self.descriptors.close_all();
            state::release(self);
            self.machine.bury(&self.entry, end);
        }
    }

    /// Its machine, or for a child its id, its executable and its machine.
    pub(crate) fn title(&self) -> String {
        if self.is_main() {
            return self.name.clone();
        }
        let file = self.executable.file_name().unwrap_or_default().to_string_lossy();
        format!("process {} ({}) of {}", self.id, file.escape_debug(), self.name)
    }

    /// Like [`fail`](Self::fail), for an `end` that a refusal may explain.
    pub(super) fn die(&self, end: End, what: &str, place: &str) -> ! {
        let what = format!("{what} {}", refusals::exemption(self).unwrap_or_default());
        let mut finding = self.finding(what.trim_end(), place);
        finding.variant = Some(format!("{end:?}"));
        if let End::Exit(code) = end {
            finding.exit_code = Some(code);
        }
        finding.fail()
    }

    /// Ends the run. `what` goes on after the title.
    pub(crate) fn fail(&self, what: &str, place: &str) -> ! {
        self.finding(what, place).fail()
    }

    fn finding(&self, what: &str, place: &str) -> Finding {
        output::flush(self);
        let text = format!("{} {what}", self.title());
        let mut finding = Finding::new(text).with_output(output::last_lines(self));
        (finding.machine, finding.backtrace) = (Some(self.name.clone()), place.to_owned());
        finding
    }
}
