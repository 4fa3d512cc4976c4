//! A guest process: what its threads share, and how it ends.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ffi::CString;
use std::fmt;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::time::Duration;

use starling_world::{machine, rng, signal, system, time};
use tokio::sync::{Notify, oneshot};

use super::calls::channel::Channel;
use super::calls::{self, output, signals};
use super::cpu::{Context, Cpu};
use super::descriptor::Table;
use super::executable::{self, Command};
use super::machine::Machine;
use super::memory::Memory;
use super::thread::Thread;
use super::{Error, Result, function, loader};
use crate::program::Program;

/// The time from SIGTERM until the process is killed.
const STOP_WITHIN: Duration = Duration::from_secs(10);

pub(super) struct Process {
    pub(super) id: i32,
    pub(super) machine: Rc<Machine>,
    pub(super) program: Rc<Program>,
    /// The name of its machine.
    pub(super) name: String,
    pub(super) executable: PathBuf,
    pub(super) memory: Rc<Memory>,
    pub(super) images: RefCell<Vec<Image>>,
    pub(super) threads: RefCell<BTreeMap<i32, Weak<Thread>>>,
    pub(super) rng: RefCell<rng::Rng>,
    pub(super) descriptors: Table,
    pub(super) calls: calls::State,
    /// The room that is left for stubs.
    pub(super) stubs: Rc<RefCell<Vec<Range<u64>>>>,
    is_stopping: Cell<bool>,
    end: Cell<Option<End>>,
    ended: Notify,
}

/// A real file that is mapped from its first byte.
pub(super) struct Image {
    pub(super) addresses: Range<u64>,
    pub(super) path: PathBuf,
}

impl Image {
    /// What is added to the addresses in the file.
    pub(super) fn shift(&self) -> u64 {
        // Only an executable at fixed addresses is so low.
        if self.addresses.start < 1 << 32 { 0 } else { self.addresses.start }
    }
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

/// Runs `program` as the process of the current machine.
pub(crate) async fn serve(program: Program) -> End {
    system::sync_new_paths(!program.has_strict_sync);
    let (send, ended) = oneshot::channel();
    system::spawn_local(async move {
        let process = Process::start(program, None);
        let stop = async {
            signal::shutdown().await.ok();
            process.is_stopping.set(true);
            signals::send(&process, libc::SIGTERM);
            time::sleep(STOP_WITHIN).await;
            process.set_end(End::Signal(libc::SIGKILL));
        };
        tokio::select! {
            biased;
            () = process.ended.notified() => {}
            () = stop => {}
        }
        send.send(process.end.get()).ok();
    });
    ended.await.ok().flatten().expect("the task ends with the process")
}

impl Process {
    /// Loads `program` and starts its first thread. A client gets `channel` as descriptor 3.
    pub(super) fn start(mut program: Program, channel: Option<Channel>) -> Rc<Self> {
        let name = machine::name(starling_world::process::current().machine);
        let refuse = |why: String| -> ! { system::fail(format!("{name} cannot start: {why}.")) };
        Cpu::prepare().unwrap_or_else(|why| refuse(why));
        executable::locate(&mut program);
        calls::names::prepare(&program).unwrap_or_else(|why| refuse(why));
        let command = Command::of(&program, &name).unwrap_or_else(|why| refuse(why.to_string()));
        let memory = Memory::new().unwrap_or_else(|error| refuse(format!("no addresses: {error}")));
        let (machine, path) = (Machine::new(), String::from_utf8_lossy(&command.path).into_owned());
        let empty = Self {
            id: machine.next_id(),
            machine,
            program: Rc::new(program),
            name: name.clone(),
            executable: PathBuf::new(),
            memory: Rc::new(memory),
            images: RefCell::default(),
            threads: RefCell::default(),
            rng: RefCell::new(rng::fork("guest")),
            descriptors: Table::standard(channel),
            calls: calls::State::default(),
            stubs: Rc::default(),
            is_stopping: Cell::new(false),
            end: Cell::new(None),
            ended: Notify::new(),
        };
        empty.load(command).unwrap_or_else(|error| match error {
            Error::Errno(number) => {
                refuse(format!("{path}: {}", std::io::Error::from_raw_os_error(number)))
            }
            Error::Unsupported(why) => refuse(format!("{path}: {why}")),
        })
    }

    fn load(mut self, mut command: Command) -> Result<Rc<Self>> {
        let file;
        (file, self.executable) = command.open(&self)?;
        let context = loader::load(&self, &file, &command)?;
        let process = Rc::new(self);
        process.machine.add(&process);
        Thread::spawn(&process, process.id, context);
        Ok(process)
    }

    /// The threads, in the order of their ids.
    pub(super) fn threads(&self) -> Vec<Rc<Thread>> {
        self.threads.borrow().values().filter_map(Weak::upgrade).collect()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.end.get().is_some()
    }

    /// Ends the process. That fails the run, unless it may end now. `place` says where it was.
    pub(super) fn end(&self, end: End, place: impl FnOnce() -> String) {
        output::flush(self);
        let is_asked = self.is_stopping.get() && !matches!(end, End::Signal(libc::SIGABRT));
        if !is_asked && !self.program.may_exit {
            let advice = "If it may end by itself, say so with `Program::may_exit`.";
            self.fail(&format!("ends with {end:?}. {advice}"), &place());
        }
        self.set_end(end);
    }

    pub(super) fn set_end(&self, end: End) {
        self.end.set(self.end.get().or(Some(end)));
        self.ended.notify_one();
    }

    /// Ends the run. `what` goes on after the name of the machine.
    pub(super) fn fail(&self, what: &str, place: &str) -> ! {
        output::flush(self);
        let paragraphs =
            [format!("{} {what}", self.name), output::last_lines(self), place.to_owned()];
        let paragraphs: Vec<String> =
            paragraphs.into_iter().filter(|text| !text.is_empty()).collect();
        system::fail(paragraphs.join("\n\n"))
    }

    pub(super) fn note_image(&self, start: u64, len: u64, path: &Path) {
        let image = Image { addresses: start..start + len, path: path.into() };
        let [name, path] = [self.name.as_bytes(), path.as_os_str().as_bytes()]
            .map(|text| CString::new(text).unwrap_or_default());
        function::starling_guest_mapped(name.as_ptr(), path.as_ptr(), image.shift());
        self.images.borrow_mut().push(image);
    }

    /// Lets the call at which `context` has stopped go without a signal from now on, if it can.
    pub(super) fn patch(&self, context: &Context) {
        for stubs in &mut *self.stubs.borrow_mut() {
            if let Some((stub, site, jump)) = context.patch(&self.memory, stubs.start)
                && stubs.start + stub.len() as u64 <= stubs.end
                && self.memory.patch(stubs.start, &stub).is_ok()
            {
                stubs.start += stub.len() as u64;
                // Otherwise the call goes on trapping.
                self.memory.patch(site, &jump).ok();
                return;
            }
        }
    }
}
