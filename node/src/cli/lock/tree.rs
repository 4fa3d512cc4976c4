//! The descendants of this process. A process group would miss those that start one of their own.

use rustix::process::{Pid, Signal, getpgid, getpid, getsid, kill_process};

/// Makes orphans among the descendants children of this process, so that they stay descendants.
/// Only Linux can do that.
pub(super) fn adopt_orphans() -> std::io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::process::set_child_subreaper(Some(getpid()))?;
    Ok(())
}

/// Returns the descendants, without the processes `except` and theirs.
pub(super) fn descendants(except: &[Pid]) -> Vec<Pid> {
    let mut others = processes();
    others.retain(|(pid, _)| !except.contains(pid));
    let (mut found, mut at) = (vec![getpid()], 0);
    while let Some(&parent) = found.get(at) {
        found.extend(others.extract_if(.., |(_, of)| *of == parent).map(|(pid, _)| pid));
        at += 1;
    }
    found.split_off(1)
}

/// Sends `signal` to each of `processes`. Those that have ended or belong to another user miss it.
pub(super) fn signal(processes: &[Pid], signal: Signal) {
    for pid in processes {
        kill_process(*pid, signal).unwrap_or_default();
    }
}

/// Returns the id of the process group of `pid`. It is 0 if that began outside of this container.
pub(super) fn group(pid: Pid) -> Option<i32> {
    match cfg!(target_os = "linux") {
        true => stat(pid, 2),
        false => Some(getpgid(Some(pid)).ok()?.as_raw_nonzero().get()),
    }
}

/// The same for its session.
pub(super) fn session(pid: Pid) -> Option<i32> {
    match cfg!(target_os = "linux") {
        true => stat(pid, 3),
        false => Some(getsid(Some(pid)).ok()?.as_raw_nonzero().get()),
    }
}

/// Returns a field of `pid (name) state parent group session …`, counted from the state.
fn stat(pid: Pid, field: usize) -> Option<i32> {
    let stat = std::fs::read(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?;
    // The name may hold any bytes.
    String::from_utf8_lossy(&stat).rsplit_once(')')?.1.split_whitespace().nth(field)?.parse().ok()
}

/// Returns each process with its parent.
#[cfg(target_os = "linux")]
fn processes() -> Vec<(Pid, Pid)> {
    let of_entry = |entry: std::fs::DirEntry| {
        let pid = parse(entry.file_name().to_str()?)?;
        Some((pid, Pid::from_raw(stat(pid, 1)?)?))
    };
    std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(of_entry).collect()
}

/// Returns each process with its parent.
#[cfg(not(target_os = "linux"))]
fn processes() -> Vec<(Pid, Pid)> {
    let mut ps = std::process::Command::new("ps");
    let listed = ps.args(["-A", "-o", "pid=,ppid=,comm="]).output().map(|done| done.stdout);
    let of_line = |line: &str| {
        let mut words = line.split_whitespace();
        let (pid, parent) = (parse(words.next()?)?, parse(words.next()?)?);
        (words.next() != Some("ps")).then_some((pid, parent))
    };
    String::from_utf8_lossy(&listed.unwrap_or_default()).lines().filter_map(of_line).collect()
}

fn parse(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok()?)
}
