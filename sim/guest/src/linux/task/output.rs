//! A guest's stdout and stderr. Each line is an event of the run. A panic of a Rust program is
//! known by what it prints, since tokio catches the panics of tasks.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use starling_harness::internal::{is_stack_frame, plain};
use starling_harness::report::{Finding, Location};
use starling_world::sync::lock;
use starling_world::system;

use super::machine::Machine;
use super::process::{End, Process};
use super::thread::Thread;
use super::{refusals, schedule};
use crate::linux::fs::bell::Bell;
use crate::linux::fs::file::{FileOps, Io};
use crate::linux::{Waiting, done, require};

const LINE_BYTES_MAX: usize = 4_096;
const LAST_LINES: usize = 10;
const FRAMES: usize = 2;

/// Go prints the cause of a crash first, and then the stacks. So these lines are kept too.
const GO_CRASHES: [&str; 2] = ["panic: ", "fatal error: "];
const GO_CRASH_LINES: usize = 100;

/// The last lines of all processes, but those of jobs.
pub(crate) struct Shared(Arc<LastLines>);

impl Default for Shared {
    fn default() -> Self {
        Self(Arc::new(LastLines::new(LAST_LINES)))
    }
}

/// The last lines of some processes. The lock is here because the harness's futures are `Send`.
pub(crate) struct LastLines {
    lines: Mutex<VecDeque<String>>,
    most: usize,
}

impl LastLines {
    pub(crate) fn new(most: usize) -> Self {
        Self { lines: Mutex::default(), most }
    }

    /// Adds a line of stdout here and to the run.
    pub(crate) fn print(&self, bytes: &[u8]) {
        let line = plain(&bytes[..bytes.len().min(LINE_BYTES_MAX)]);
        system::print("stdout", || line.clone());
        self.add(line);
    }

    fn add(&self, line: String) {
        if line.is_empty() {
            return;
        }
        let mut last = lock(&self.lines);
        // A long stack would push out its exception.
        if is_stack_frame(&line)
            && last.iter().rev().take_while(|one| is_stack_frame(one)).count() >= FRAMES
        {
            return;
        }
        last.push_back(line);
        if !GO_CRASHES.iter().any(|start| last[0].starts_with(start)) && last.len() > self.most {
            last.pop_front();
        } else if last.len() > GO_CRASH_LINES + self.most {
            last.remove(GO_CRASH_LINES);
        }
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        lock(&self.lines).clone().into()
    }
}

pub(crate) fn of_machine(machine: &Machine) -> Arc<LastLines> {
    Arc::clone(&machine.state.output.0)
}

fn of_process(process: &Process) -> &LastLines {
    process.entry.job.as_ref().map_or(&process.machine.state.output.0, |job| &job.output)
}

#[derive(Default)]
pub(crate) struct State {
    /// The unfinished line of stdout and of stderr.
    partial: [RefCell<Vec<u8>>; 2],
    /// The place and the message of a panic that is being printed.
    panic: RefCell<Option<(Option<Location>, String)>>,
    /// The backtrace of that panic.
    place: RefCell<String>,
}

pub(crate) struct Output(&'static str, Bell);

impl Output {
    pub(crate) fn new(kind: &'static str) -> Self {
        Self(kind, Bell::default())
    }

    fn print(&self, t: &Thread, bytes: &[u8]) {
        let partial = &t.process.state.output.partial[usize::from(self.0 == "stderr")];
        for byte in bytes {
            if *byte == b'\n' {
                line(&t.process, self.0, &partial.take());
            } else if partial.borrow().len() < LINE_BYTES_MAX {
                partial.borrow_mut().push(*byte);
            }
        }
        let State { panic, place, .. } = &t.process.state.output;
        if panic.borrow().is_some() && place.borrow().is_empty() && !t.process.program.may_exit {
            place.replace(t.place());
        }
    }
}

impl FileOps for Output {
    fn mode(&self) -> u32 {
        libc::S_IFIFO
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.1)
    }

    fn events(&self) -> i32 {
        libc::EPOLLOUT
    }

    fn write<'a>(&'a self, io: Io<'a>, bytes: &'a [u8]) -> Waiting<'a, usize> {
        done(require(io.offset.is_none(), libc::ESPIPE).map(|()| {
            self.print(io.t, bytes);
            bytes.len()
        }))
    }
}

fn line(process: &Process, kind: &'static str, bytes: &[u8]) {
    let (state, line) = (&process.state.output, plain(bytes));
    system::print(kind, || line.clone());
    let mut panic = state.panic.borrow_mut();
    let place = line.strip_prefix("thread '").and_then(|rest| rest.split_once(" panicked at "));
    // A job may catch panics, as a test runner does. Its exit code tells.
    match (&mut *panic, place.filter(|_| process.entry.job.is_none())) {
        (None, Some((_, place))) if kind == "stderr" => {
            // Before Rust 1.73, the message stands in this line too.
            let location = place.trim_end_matches(':').parse().ok();
            let message = if location.is_some() { "" } else { place };
            *panic = Some((location, message.to_owned()));
        }
        (Some(_), _) if line.starts_with("note: run with") => {}
        (Some((_, text)), _) if text.len() < LINE_BYTES_MAX => *text += &format!(" {line}"),
        _ => of_process(process).add(line),
    }
}

/// Ends the lines that have no line break yet.
pub(super) fn flush(process: &Process) {
    for (kind, partial) in ["stdout", "stderr"].into_iter().zip(&process.state.output.partial) {
        let bytes = partial.take();
        if !bytes.is_empty() {
            line(process, kind, &bytes);
        }
    }
}

pub(super) fn last_lines(process: &Process) -> Vec<String> {
    of_process(process).lines()
}

/// True while a panic is being printed. The call of another thread would cut it short.
pub(super) fn is_panicking(process: &Process) -> bool {
    process.state.output.panic.borrow().is_some()
}

/// Acts on a panic once it is printed: at the first call that is no write.
pub(crate) fn end_panic(t: &Thread, number: u64) {
    if number as i64 == libc::SYS_write || schedule::maps_memory(number) {
        return;
    }
    let Some((location, message)) = t.process.state.output.panic.take() else { return };
    if t.process.program.may_exit {
        refusals::after_end(&t.process, End::Panic);
        return t.process.set_end(End::Panic);
    }
    let place = without_panic_frames(&t.process.state.output.place.take());
    let exemption =
        refusals::exemption(&t.process).map(|why| format!("\n{why}")).unwrap_or_default();
    let mut finding = Finding::panic(location, message.trim_start());
    finding.text += &exemption;
    finding.machine = Some(t.process.name.clone());
    finding.backtrace = format!("on {}, {place}", t.process.title());
    finding.fail()
}

/// A backtrace without the frames that print its panic.
fn without_panic_frames(place: &str) -> String {
    let mut lines: Vec<&str> = place.lines().collect();
    if let Some(last) = lines.iter().position(|line| line.contains("core::panicking::panic_fmt")) {
        lines.drain(1..=last);
    }
    lines.join("\n")
}
