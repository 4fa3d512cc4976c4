//! Each signal, sent to each receiver, reaches each kind of job of `starling lock` once.
//!
//! `LOCK_PROGRAM=PATH` runs the table with another build, such as a release.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use starling::runtime::task;
use starling_tests::needs;

use super::actors::{cluster, store, urls};

const SIGNALS: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::ALARM];

#[derive(Clone, Copy, Debug)]
enum Receiver {
    /// As `kill` does.
    Lock,
    /// As a terminal and `timeout` do.
    Group,
    /// Each process of the program, as `killall` does.
    Program,
    /// Each process, as systemd does.
    Unit,
    Job,
}

#[derive(Clone, Copy, Debug)]
enum Job {
    /// It handles the signal, and goes on.
    Handles,
    /// The same in a session of its own.
    Detached,
    /// It dies of the signal, and leaves a worker.
    Dies,
}

#[test]
fn each_signal_to_each_receiver_reaches_each_job_once() {
    task::block_on(1, async {
        let node = cluster(1).await;
        let (urls, locks) = (urls(&node), store(&urls(&node), 60).bucket("cas"));
        let other = std::env::var_os("LOCK_PROGRAM");
        let program = PathBuf::from(other.unwrap_or(env!("CARGO_BIN_EXE_starling").into()));
        let program = program.canonicalize().unwrap();
        let mut wrong = Vec::new();
        for signal in SIGNALS {
            // A background job ignores some signals. A handler is not inherited.
            signal_hook::flag::register_conditional_default(signal.as_raw(), Arc::new(true.into()))
                .unwrap();
            for receiver in
                [Receiver::Lock, Receiver::Group, Receiver::Program, Receiver::Unit, Receiver::Job]
            {
                for job in [Job::Handles, Job::Detached, Job::Dies] {
                    let count =
                        deliveries(Command::new(&program), &program, &urls, signal, receiver, job);
                    // Outside of the group, nothing tells that the job has got it already.
                    let may_double = matches!((receiver, job), (Receiver::Unit, Job::Detached));
                    if count != 1 && !(count == 2 && may_double) {
                        wrong.push(format!("{signal:?} to {receiver:?}, {job:?}: {count} times"));
                    }
                    assert!(locks.get_raw("k").await.unwrap().values.is_empty());
                }
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    })
    .unwrap();
}

#[test]
fn a_guard_that_is_slow_to_start_doubles_no_signal() {
    let Some(strace) = needs::TRACER.find() else { return };
    task::block_on(1, async {
        let node = cluster(1).await;
        let program = Path::new(env!("CARGO_BIN_EXE_starling")).canonicalize().unwrap();
        for receiver in [Receiver::Group, Receiver::Program] {
            // The tracer leaves the group, and `starling lock` keeps the id of the child.
            let mut slow = Command::new(&strace);
            slow.args(["-DDD", "-f", "-o", "/dev/null", "-e", "trace=setsid"]);
            slow.args(["-e", "inject=setsid:delay_enter=300000"]).arg(&program);
            let urls = urls(&node);
            let count = deliveries(slow, &program, &urls, Signal::ALARM, receiver, Job::Handles);
            assert_eq!(count, 1, "{receiver:?}");
        }
    })
    .unwrap();
}

/// How often the job gets the signal. `command` starts `program`. Returns once all processes of
/// the job have ended.
fn deliveries(
    mut command: Command,
    program: &Path,
    urls: &str,
    signal: Signal,
    receiver: Receiver,
    job: Job,
) -> usize {
    let number = signal.as_raw();
    let setup = match job {
        Job::Handles | Job::Detached => format!("trap 'echo got' {number}"),
        Job::Dies => "ulimit -c 0; (sleep 0.2 &)".to_owned(),
    };
    let script = format!(
        "{setup}; trap 'echo mark' USR2; trap end=1 WINCH; echo $$
                 until [ $end ]; do sleep 0.02 & wait $!; done"
    );
    command.args(["lock", "cas", "k", "--node", urls, "--"]).process_group(0);
    command.args(matches!(job, Job::Detached).then_some("setsid")).args(["sh", "-c", &script]);
    let mut child = command.stderr(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut output, mut text) = (BufReader::new(child.stdout.take().unwrap()), String::new());
    output.read_line(&mut text).unwrap();

    let (lock, shell) = (Pid::from_child(&child), parse(text.trim()));
    let runs_program = |pid: &Pid| {
        std::fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|path| path == program)
    };
    let processes = match receiver {
        Receiver::Lock => vec![lock],
        Receiver::Group => {
            kill_process_group(lock, signal).unwrap();
            Vec::new()
        }
        Receiver::Program => family(lock).into_iter().filter(runs_program).collect(),
        Receiver::Unit => family(lock),
        Receiver::Job => vec![shell],
    };
    for pid in processes {
        // It may have ended with another one.
        kill_process(pid, signal).unwrap_or_default();
    }
    // The first mark may be forwarded together with the signal. The second comes after it.
    for marks in 1..=2 {
        kill_process(lock, Signal::USR2).unwrap();
        while text.matches("mark").count() < marks && output.read_line(&mut text).unwrap() > 0 {}
    }
    let has_died = text.matches("mark").count() < 2;
    if !has_died {
        kill_process(shell, Signal::WINCH).unwrap();
    }
    output.read_to_string(&mut text).unwrap();
    let status = child.wait().unwrap();
    text.matches("got").count() + usize::from(has_died && !status.success())
}

/// The descendants of `pid`, and then itself.
fn family(pid: Pid) -> Vec<Pid> {
    let mut all = Vec::new();
    for thread in std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
        let children = std::fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        all.extend(children.split_whitespace().map(parse).flat_map(family));
    }
    all.push(pid);
    all
}

fn parse(pid: &str) -> Pid {
    Pid::from_raw(pid.parse().unwrap()).unwrap()
}
