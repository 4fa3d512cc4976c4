//! Keeps a program from being blamed for a death that the simulation may have caused.
//!
//! Programs try many features and do without them, so a refusal alone is no exemption. It is *open*
//! until the program shows that it copes: its process exits with code 0, or the machine accepts a
//! connection from another one or lives on for a while. From then on, that executable's refusals of
//! that feature are harmless on the machine for the rest of the run.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use starling_world::process::MachineId;
use starling_world::{fence, system};

use super::machine::OUTSIDE;
use super::output;
use super::process::{End, Process};
use crate::linux::NOT_SIMULATED;
use crate::linux::fs::builtin;
use crate::linux::fs::paths::{self, At};

/// The time from a refusal within which a program gives up, stalls of its threads included.
const OPEN_NS: u64 = 2_000_000_000;

/// A feature, and the executable that has asked for it.
type Refusal = (&'static str, PathBuf);

/// Those of one start of a machine's program, or of one job.
#[derive(Default)]
pub(crate) struct Refusals {
    /// With the process and the time of the last one.
    open: RefCell<BTreeMap<Refusal, (i32, u64)>>,
    missed_at_ns: Cell<Option<u64>>,
}

thread_local! {
    static SURVIVED: RefCell<BTreeSet<(MachineId, Refusal)>> = RefCell::default();
/// The start of its machine in which each came first. `None`: a death has followed it.
static STARTS: RefCell<BTreeMap<(MachineId, Refusal), Option<u32>>> = RefCell::default();
}

fn of(process: &Process) -> &Refusals {
    process.entry.job.as_ref().map_or(&process.machine.refusals, |job| &job.refusals)
}

/// Notes that `process` did not get `feature`.
pub(crate) fn note(process: &Process, feature: &'static str) {
    count("probed", feature);
    let key = (starling_world::process::current().machine, (feature, process.executable.clone()));
    let epoch = starling_world::process::current().epoch;
    let first = STARTS.with_borrow_mut(|all| *all.entry(key.clone()).or_insert(Some(epoch)));
    // Then an earlier start has gone on after it, until a fault came.
    let is_outlived = first.is_some_and(|first| first < epoch);
    if !is_outlived && !SURVIVED.with_borrow(|all| all.contains(&key)) {
        of(process).open.borrow_mut().insert(key.1, (process.id, starling_world::now()));
    }
}

impl Refusals {
    /// Closes those for whose process and time `is_survived` holds.
    pub(crate) fn close(&self, is_survived: impl Fn(i32, u64) -> bool) {
        let mut open = self.open.borrow_mut();
        if open.is_empty() {
            return;
        }
        open.retain(|refusal, (id, at_ns)| {
            let is_over = is_survived(*id, *at_ns);
            if is_over {
                count("survived", refusal.0);
                let machine = starling_world::process::current().machine;
                SURVIVED.with_borrow_mut(|all| all.insert((machine, refusal.clone())));
            }
            !is_over
        });
    }
}

/// Closes those that are old by now.
pub(crate) fn expire(process: &Process) {
    of(process).close(|_, at_ns| starling_world::now() > at_ns + OPEN_NS);
}

/// Notes the `end` of a process that may end. If that is a death of the whole program, and the run
/// then lacks progress, the harness blames the features that no start has survived.
pub(super) fn after_end(process: &Process, end: End) {
    if end == End::Exit(0) {
        of(process).close(|id, _| id == process.id);
    } else if let Some(job) =
        process.entry.job.as_ref().filter(|_| process.entry.parent.get() == OUTSIDE)
    {
        suspects(process).iter().for_each(|feature| {
            job.output.print(format!("(the simulation has refused {feature})").as_bytes())
        });
    } else if process.is_main() && !process.machine.is_stopping.get() {
        suspects(process).iter().for_each(|feature| count("died_after", feature));
        let (machine, open) =
            (starling_world::process::current().machine, of(process).open.borrow());
        STARTS.with_borrow_mut(|all| {
            all.extend(open.keys().map(|one| ((machine, one.clone()), None)))
        });
    }
}

/// For a death that ends the run: if refusals are open, the verdict is `harness`, and this sentence
/// names them.
pub(super) fn exemption(process: &Process) -> Option<String> {
    let names = Vec::from_iter(&suspects(process) | &missed_files(process)).join(", ");
    (!names.is_empty()).then(|| {
        system::count(NOT_SIMULATED);
        format!(
            "The simulation may be the cause: just before, it refused {names}, which Linux grants."
        )
    })
}

fn suspects(process: &Process) -> BTreeSet<&'static str> {
    expire(process);
    of(process).open.borrow().keys().map(|(feature, _)| *feature).collect()
}

/// The files of the kernel that the last output names, and that only the real machine has. Runtimes
/// try so many that a failed `open` alone says nothing.
fn missed_files(process: &Process) -> BTreeSet<&'static str> {
    let output = output::last_lines(process).join("\n");
    let is_recent =
        of(process).missed_at_ns.get().is_some_and(|at| starling_world::now() <= at + OPEN_NS);
    let words = output.split(|c: char| !c.is_alphanumeric() && !"/_-.".contains(c));
    let is_missed = |path: &&str| {
        let real = path.replace(&format!("/proc/{}/", process.id), "/proc/self/");
        builtin::is_of_the_kernel(Path::new(path))
            && !paths::resolve(process, &At::here(path.as_bytes()))
                .is_ok_and(|found| found.node.is_some())
            && !real.trim_start_matches("/proc/").starts_with(char::is_numeric)
            && fence::lifted(|| Path::new(&real).exists())
    };
    words.filter(|_| is_recent).filter(is_missed).map(|path| intern(path.to_owned())).collect()
}

/// Notes that `process` has looked for a file of the kernel that is not there.
pub(crate) fn note_missing_file(process: &Process) {
    of(process).missed_at_ns.set(Some(starling_world::now()));
}

/// Counts the event `WHAT_FEATURE`.
pub(crate) fn count(what: &str, feature: &str) {
    system::count(intern(format!("{what}_{feature}")));
}

/// Keeps `name` for good. Beyond a limit, all names are one.
pub(crate) fn intern(name: String) -> &'static str {
    const NAMES_MAX: usize = 4_096;
    thread_local!(static NAMES: RefCell<BTreeSet<&'static str>> = RefCell::default());
    NAMES.with_borrow_mut(|names| {
        if !names.contains(&*name) && names.len() < NAMES_MAX {
            names.insert(name.clone().leak());
        }
        names.get(&*name).copied().unwrap_or("other")
    })
}
