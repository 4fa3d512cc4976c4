//! Writes the line for a shell that injects a fault of a task on a real kernel.
//!
//! The line runs in a [copy](super::real_copy) of the directory, so that no real file is damaged.
//! strace finds a call by its number among those of a thread. The fewer calls count, the more
//! surely it is the same one, so the line names the call's file if that has the same name in each
//! run.

use std::path::Path;

use starling_guest::internal::{FaultyCall, Place};
use starling_harness::internal::Damage;
use starling_harness::plan::FaultKind;
use starling_text::shell::quote;

use super::real_copy::{self, Usual};
use crate::file::task::{APP_FOLDER, Task};

/// Without a path, all calls count. These variables make them the same as in the simulator.
const LIKE_THE_SIMULATOR: [&str; 3] = [NEW_HOME, "PYTHONDONTWRITEBYTECODE=1", "PYTHONUNBUFFERED=1"];

const NEW_HOME: &str = "HOME=\"$(mktemp -d)\"";

/// These keep a command that uses its home directory from the user's real settings and data.
const AWAY_FROM_HOME: [&str; 5] =
    [NEW_HOME, "XDG_CACHE_HOME=", "XDG_CONFIG_HOME=", "XDG_DATA_HOME=", "XDG_STATE_HOME="];

/// Adds to `damage` how to inject `fault` at `call`.
pub(super) fn add(
    damage: &mut Damage,
    task: &Task,
    (fault, call): (&FaultKind, &FaultyCall),
    usual: &Usual,
) {
    let mut caveats = Vec::new();
    // A full disk still takes the part of a write that goes over old bytes.
    let injected = if let FaultKind::DiskFull { room_bytes: room, .. } = fault
        && (*room > 0 || call.has_written)
    {
        caveats.push(
            "strace cannot cut a write short. This limit of the file size does, but it also hits \
             larger files, and its error is EFBIG. If the program ends with SIGXFSZ, use a small \
             tmpfs instead",
        );
        let limit = call.file_bytes.unwrap_or(0) + room;
        Some(format!("(trap '' XFSZ; prlimit --fsize={limit} {})", command(task, usual)))
    } else {
        strace(task, (fault, call), usual, &mut caveats)
    };
    let Some(injected) = injected else { return };
    match real_copy::line(task, usual, &injected) {
        Ok(line) => {
            damage.real = Some(line);
            damage.caveats = caveats.into_iter().map(str::to_owned).collect();
        }
        Err(why) => damage.caveats = vec![format!("no line repeats this safely: {why}")],
    }
}

/// `None`: strace has no such fault.
#[expect(clippy::wildcard_enum_match_arm, reason = "it has few of them")]
fn strace(
    task: &Task,
    (fault, call): (&FaultKind, &FaultyCall),
    usual: &Usual,
    caveats: &mut Vec<&str>,
) -> Option<String> {
    let is_known = |place: &&Place| {
        place.path.as_ref().is_none_or(|path| usual.paths.contains(path) && in_copy(path).is_some())
    };
    let place = call.places.iter().filter(is_known).min_by_key(|place| place.is_shared)?;
    // A full disk stays full.
    let (what, later) = match fault {
        FaultKind::Crash { .. } => ("signal=KILL", ""),
        FaultKind::Signal { number: 2, .. } => ("signal=INT", ""),
        FaultKind::Signal { .. } => ("signal=TERM", ""),
        FaultKind::DiskFull { .. } => ("error=ENOSPC", "+"),
        FaultKind::FailingWrites { .. } | FaultKind::FailingFsync { .. } => ("error=EIO", ""),
        _ => return None,
    };
    if call.has_threads {
        caveats.push(
            "this is uncertain: the program has threads, and strace counts the calls of each by \
             itself",
        );
    } else if place.is_shared {
        caveats.push("this is uncertain: strace also hits that call of another process");
    }
    if place.path.is_none() && call.name.starts_with("open") {
        caveats
            .push("this is uncertain: the file has a random name, and a real run opens more files");
    }
    if call.is_of_child && matches!(fault, FaultKind::Crash { .. } | FaultKind::Signal { .. }) {
        caveats.push("strace signals only the process that makes the call, and its parent goes on");
    } else if matches!(fault, FaultKind::FailingFsync { .. }) {
        caveats.push("strace only returns the error. A disk that fails a sync also loses the data");
    }
    if call.has_other_errors {
        caveats.push("this is uncertain: a full disk also fails later calls on other files");
    }
    let (name, number) = (call.name, place.number);
    let inject = format!("-e trace={name} -e inject={name}:{what}:when={number}{later}");
    Some(match place.path.as_deref().and_then(in_copy) {
        Some(path) => {
            format!("strace -f -qq -P {path} {inject} {}", with_variables(task, usual, &[]))
        }
        // On a terminal, a program writes its output in other pieces.
        None => format!(
            "strace -f -qq {inject} {} 2>&1 | cat",
            with_variables(task, usual, &LIKE_THE_SIMULATOR)
        ),
    })
}

/// A guest's `path` as a word for a shell in the copy. `None`: it is outside of that.
fn in_copy(path: &Path) -> Option<String> {
    if path.is_relative() {
        return Some(quote(path.to_str()?));
    }
    Some(match path.strip_prefix(APP_FOLDER).ok()?.to_str()? {
        "" => "\"$(pwd -P)\"".to_owned(),
        rest => format!("\"$(pwd -P)\"/{}", quote(rest)),
    })
}

/// The command behind the options of strace that set its variables, and `more`.
fn with_variables(task: &Task, usual: &Usual, more: &[&str]) -> String {
    let options = variables(task, usual, more).into_iter().map(|one| format!("-E {one}"));
    Vec::from_iter(options.chain(words(task))).join(" ")
}

/// The command, behind `env` if it has variables.
fn command(task: &Task, usual: &Usual) -> String {
    let mut all = variables(task, usual, &[]);
    if !all.is_empty() {
        all.insert(0, "env".to_owned());
    }
    all.extend(words(task));
    all.join(" ")
}

/// Those that are not shown come from the shell that runs the line.
fn variables(task: &Task, usual: &Usual, more: &[&str]) -> Vec<String> {
    let mut all = Vec::from_iter(more.iter().map(|one| (*one).to_owned()));
    if usual.uses_home() {
        all.retain(|one| one != NEW_HOME);
        all.extend(AWAY_FROM_HOME.map(str::to_owned));
    }
    for (name, value) in &task.variables {
        all.extend(value.iter().map(|value| format!("{}={}", quote(name), word(task, value))));
    }
    all
}

fn words(task: &Task) -> impl Iterator<Item = String> {
    task.words.iter().map(|text| word(task, text))
}

/// `text` as one word, which names the copy wherever it has named the real directory.
fn word(task: &Task, text: &str) -> String {
    let project = task.project.to_string_lossy();
    if task.project.parent().is_none() || !text.contains(&*project) {
        return without_secrets(task, text);
    }
    let parts = text
        .split(&*project)
        .map(|part| if part.is_empty() { String::new() } else { without_secrets(task, part) });
    Vec::from_iter(parts).join("\"$PWD\"")
}

/// `text` as one word, which names each variable of the shell in place of its value.
fn without_secrets(task: &Task, text: &str) -> String {
    for (name, value) in &task.from_shell {
        if let Some((before, after)) = text.split_once(value) {
            let side = |part: &str| {
                if part.is_empty() { String::new() } else { without_secrets(task, part) }
            };
            return format!("{}\"${name}\"{}", side(before), side(after));
        }
    }
    quote(text)
}
