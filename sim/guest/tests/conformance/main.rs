//! The conformance suite of system calls. Each row runs on the real kernel and as a guest, with the
//! same assertions. Every call that guests can make must be reached by a row.
#![cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![expect(clippy::print_stdout, reason = "the last line tells the row that fails")]

/// Makes a system call. Returns its result, or the negative error number.
macro_rules! call {
    ($name:ident $(, $argument:expr)* $(,)?) => {
        crate::call(libc::$name, &[$($argument as usize),*])
    };
}

mod children;
#[path = "../common/mod.rs"]
mod common;
mod contents;
mod files;
mod flags;
mod interfaces;
mod machine;
mod memory;
mod messages;
mod paths;
mod process;
mod readiness;
mod signals;
mod sockets;
mod watches;

use starling_guest::{Guests as _, Program};
use starling_harness::{Faults, Sim};

/// A name, and a function that panics if a call does not behave.
type Row = (&'static str, fn());

fn call(number: i64, arguments: &[usize]) -> i64 {
    let [a, b, c, d, e, f] = std::array::from_fn(|at| arguments.get(at).copied().unwrap_or(0));
    // SAFETY: the rows pass pointers to their own variables.
    match unsafe { libc::syscall(number, a, b, c, d, e, f) } {
        -1 => -i64::from(std::io::Error::last_os_error().raw_os_error().unwrap()),
        result => result,
    }
}

const fn error(number: i32) -> i64 {
    -(number as i64)
}

/// Runs `work` in a forked child, and returns the status of `wait4`.
fn in_child(work: impl FnOnce() -> bool) -> i32 {
    let (child, mut status) = (call!(SYS_fork), 0);
    if child == 0 {
        call!(SYS_exit_group, !work());
    }
    assert_eq!(call!(SYS_wait4, child, &raw mut status, 0, 0), child);
    status
}

/// Runs each row in an empty folder of its own.
fn rows() {
    let start = std::env::current_dir().unwrap();
    let all = [
        process::ROWS,
        machine::ROWS,
        messages::ROWS,
        children::ROWS,
        signals::ROWS,
        readiness::ROWS,
        sockets::ROWS,
        files::ROWS,
        paths::ROWS,
        contents::ROWS,
        memory::ROWS,
        interfaces::ROWS,
        watches::ROWS,
        flags::ROWS,
    ]
    .concat();
    for (number, (name, row)) in all.into_iter().enumerate() {
        println!("{name}");
        let folder = start.join(number.to_string());
        std::fs::create_dir(&folder).unwrap();
        std::env::set_current_dir(folder).unwrap();
        row();
    }
}

/// The rows change the folder and the signals of their process, so they get their own.
#[test]
fn rows_pass_on_the_real_kernel() {
    const ALONE: &str = "STARLING_TEST_ALONE";
    if std::env::var_os(ALONE).is_some() {
        return rows();
    }
    let folder = tempfile::tempdir().unwrap();
    let mut command = std::process::Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "rows_pass_on_the_real_kernel", "--nocapture"]).env(ALONE, "1");
    let output = command.current_dir(folder.path()).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
}

#[starling_harness::test(seeds = 20)]
fn rows_pass_in_the_world(sim: &mut Sim) {
    fn main() {
        rows();
        let done = std::net::TcpListener::bind("0.0.0.0:9").unwrap();
        done.incoming().for_each(drop);
    }
    sim.program("rows", 1, |_| Program::call(main).env("HAS_VSYSCALL", machine::has_vsyscall()))
        .ready_on(9);
    sim.faults(Faults::none());
}

#[test]
fn rows_reach_every_call() {
    let (text, passed) = common::command("rows_pass_in_the_world", "sweep --seeds 1..2 -v");
    let is_missing = |name: &&&str| !text.contains(&format!(" call_{name} "));
    let missing: Vec<_> = starling_guest::CALLS.iter().filter(is_missing).collect();
    assert!(passed && missing.is_empty(), "{missing:?}\n{text}");
}
