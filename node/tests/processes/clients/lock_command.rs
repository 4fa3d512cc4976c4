//! What `starling lock` does with its command: input, exit codes, signals and descendants.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ChildStdout, Stdio};

use starling::runtime::task;

use super::actors::{cluster, send_signal, shell_for_lock, store, urls};

/// Closes what bash has inherited, as Python and Node.js do for their children.
#[cfg(target_os = "linux")]
const CLOSE_ALL: &str = "for n in {4..99}; do exec {n}>&-; done;";

/// `starling lock`, whose command is a shell script.
struct Run {
    child: Child,
    stdout: BufReader<ChildStdout>,
}

impl Run {
    fn start(urls: &str, arguments: &str, script: &str) -> Self {
        Self::start_after("", urls, arguments, script)
    }

    /// `setup` runs in the shell that then becomes `starling lock`.
    fn start_after(setup: &str, urls: &str, arguments: &str, script: &str) -> Self {
        let line = format!("{setup}\nexec \"$0\" lock {arguments} --node {urls} -- sh -c \"$1\"");
        let mut command = shell_for_lock();
        command.args(["-c", &line, env!("CARGO_BIN_EXE_starling"), script]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        Self { stdout: BufReader::new(child.stdout.take().unwrap()), child }
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.read_line(&mut line).unwrap();
        line.trim().to_owned()
    }

    /// Returns the exit code and the rest of the output. The output ends only when all descendants
    /// have ended, since each has it open.
    fn end(mut self) -> (Option<i32>, String) {
        let mut text = String::new();
        self.stdout.read_to_string(&mut text).unwrap();
        let done = self.child.wait_with_output().unwrap();
        (done.status.code(), text + &String::from_utf8_lossy(&done.stderr))
    }
}

#[test]
fn command_gets_input_token_and_signals_and_gives_its_exit_code() {
    task::block_on(1, async {
        let node = cluster(1).await;
        let (urls, locks) = (urls(&node), store(&urls(&node), 60).bucket("cas"));
        let script = "echo $FENCING_TOKEN; read code; exit $code";
        let mut run = Run::start(&urls, "cas k --owner ada --ttl 600", script);
        let (token, held) = (run.line(), locks.get_raw("k").await.unwrap());
        assert_eq!(Some(token), held.etag);
        assert!(held.values[0].get().contains(r#""owner":"ada""#));
        for (arguments, code, says) in [
            ("cas k --wait 0", 4, "another client holds the lock cas/k"),
            ("cas k --wait 200ms", 4, "another client holds"),
            ("cas k -w 0.2", 4, "another client holds"),
            ("cas k -n -E 1", 1, ""),
            ("lww k", 64, "the bucket lww is not linearizable"),
            ("cas k --ttl 0", 64, "--ttl"),
            ("cas ''", 64, "<KEY>"),
        ] {
            let (found, text) = Run::start(&urls, arguments, "echo ran").end();
            assert!(
                found == Some(code) && text.contains(says) && !text.contains("ran\n"),
                "{text}"
            );
        }
        run.child.stdin.take().unwrap().write_all(b"7\n").unwrap();
        assert_eq!(run.end(), (Some(7), String::new()));
        assert!(locks.get_raw("k").await.unwrap().values.is_empty());

        let mut missing = shell_for_lock();
        missing.args(["-c", r#"exec "$0" "$@""#, env!("CARGO_BIN_EXE_starling")]);
        missing.args(["lock", "cas", "k", "--node", &urls, "--", "/no/such/program"]);
        assert_eq!(missing.output().unwrap().status.code(), Some(127));

        let script = "trap 'echo usr1' USR1; echo ready; while :; do sleep 0.05; done";
        let mut run = Run::start_after("trap '' HUP", &urls, "cas k --wait 0", script);
        assert_eq!(run.line(), "ready");
        if cfg!(target_os = "linux") {
            send_signal("HUP", run.child.id());
        }
        send_signal("USR1", run.child.id());
        assert_eq!(run.line(), "usr1");
        send_signal("TERM", run.child.id());
        assert_eq!(run.end().0, Some(128 + 15));
        assert!(locks.get_raw("k").await.unwrap().values.is_empty());
    })
    .unwrap();
}

#[cfg(target_os = "linux")]
#[test]
fn no_descendant_outlives_the_lock() {
    /// Leaves an orphan in a session of its own, which ignores SIGTERM and prints the guard's id.
    const SCRIPT: &str = "trap '' TERM; (setsid sh -c \"echo $PPID; sleep 60; echo survived\" &)
                          read line";
    task::block_on(1, async {
        let node = cluster(1).await;
        let (urls, locks) = (urls(&node), store(&urls(&node), 60).bucket("cas"));
        for (end, code, says) in [
            ("stop", Some(143), ""),
            ("delete", Some(75), "its key was deleted or replaced"),
            ("kill", None, ""),
            ("kill-guard", Some(75), "the guard of the command has failed"),
        ] {
            let mut run = Run::start(&urls, &format!("cas {end} --ttl 10"), SCRIPT);
            let (guard, mut stdin) = (run.line(), run.child.stdin.take().unwrap());
            match end {
                "stop" => {
                    send_signal("TERM", run.child.id());
                    stdin.write_all(b"\n").unwrap();
                }
                "delete" => locks.delete(end, "").await.unwrap(),
                "kill" => run.child.kill().unwrap(),
                _ => send_signal("KILL", guard),
            }
            let (found, text) = run.end();
            assert!(found == code && text.contains(says), "{end}: {found:?} {text}");
            assert!(!text.contains("survived"), "{end}");
        }
    })
    .unwrap();
}

#[cfg(target_os = "linux")]
#[test]
fn background_processes_hold_the_lock_unless_they_are_daemons() {
    task::block_on(1, async {
        let node = cluster(1).await;
        let (urls, locks) = (urls(&node), store(&urls(&node), 60).bucket("cas"));
        // It goes on once the command has exited, and then waits for a line.
        let work = "while kill -0 $0 2>&-; do sleep 0.05; done; echo alone; read x <&3; echo done";
        for (option, detach, closes, is_held) in [
            ("", "", "", true),
            ("--close", "", "", false),
            ("", "", CLOSE_ALL, true),
            ("", "setsid", "", true),
            ("", "setsid", CLOSE_ALL, false),
        ] {
            let script =
                format!("exec 3<&0; {detach} bash -c '{closes} sleep 0.2; {work}' $$ & exit 5");
            let mut run = Run::start(&urls, &format!("cas k {option}"), &script);
            let mut stdin = run.child.stdin.take().unwrap();
            assert_eq!(run.line(), "alone");
            if !is_held {
                run.child.wait().unwrap();
            }
            assert_eq!(locks.get_raw("k").await.unwrap().values.len(), usize::from(is_held));
            stdin.write_all(b"\n").unwrap();
            assert_eq!(run.end(), (Some(5), "done\n".to_owned()));
        }
    })
    .unwrap();
}

#[test]
fn the_caller_learns_of_an_interrupt_and_of_a_loss_before_any_renewal() {
    task::block_on(1, async {
        let node = cluster(1).await;
        let (urls, locks) = (urls(&node), store(&urls(&node), 60).bucket("cas"));
        // If this test runs as a background job, it ignores SIGINT. A handler is not inherited.
        let _handler =
            signal_hook::flag::register_conditional_default(2, std::sync::Arc::new(true.into()))
                .unwrap();
        for trap in ["", "trap 'exit 0' INT;"] {
            let script = format!("{trap} sleep 600 & echo ready; wait");
            let mut run = Run::start(&urls, "cas k --ttl 600 -n", &script);
            assert_eq!(run.line(), "ready");
            send_signal("INT", run.child.id());
            assert_eq!(run.child.wait().unwrap().signal(), Some(2));
        }
        let mut run = Run::start(&urls, "cas k --ttl 600 -n", "echo ready; read line");
        assert_eq!(run.line(), "ready");
        locks.delete("k", "").await.unwrap();
        run.child.stdin.take().unwrap().write_all(b"\n").unwrap();
        let (code, text) = run.end();
        assert!(code == Some(75) && text.contains("deleted or replaced"), "{code:?} {text}");
    })
    .unwrap();
}

#[cfg(target_os = "linux")]
#[test]
fn a_job_that_is_cut_short_leaves_no_worker_whatever_that_has_closed() {
    task::block_on(1, async {
        let node = cluster(1).await;
        for (target, trap, detach) in [
            ("lock", "", ""),
            ("lock", "", "setsid"),
            ("group", "trap 'exit 0' TERM;", "setsid"),
            ("job", "", "setsid"),
        ] {
            let work = format!("bash -c '{CLOSE_ALL} echo $0; sleep 20 & wait; echo survived' $$");
            let mut run =
                Run::start(&urls(&node), "cas k", &format!("{trap} {detach} {work} & wait"));
            let (job, lock) = (run.line(), run.child.id());
            match target {
                "lock" => send_signal("TERM", lock),
                "group" => send_signal("TERM", format!("-{lock}")),
                _ => send_signal("TERM", job),
            }
            assert_eq!(run.end(), (Some(143), String::new()), "{target} {detach}");
        }
    })
    .unwrap();
}

#[cfg(target_os = "linux")]
#[test]
fn each_signal_reaches_the_job_once_also_in_a_group_of_its_own() {
    task::block_on(1, async {
        let node = cluster(1).await;
        let job =
            "trap 'echo one' USR1; trap 'echo two' USR2; echo ready; until read x; do :; done";
        for detach in ["", "setsid"] {
            let mut run =
                Run::start(&urls(&node), "cas k", &format!("exec {detach} sh -c \"{job}\""));
            assert_eq!(run.line(), "ready");
            // A second USR1 would be forwarded before the USR2 that follows it.
            for group in ["", "-", "", "-", "-", ""] {
                send_signal("USR1", format!("{group}{}", run.child.id()));
                assert_eq!(run.line(), "one");
                send_signal("USR2", run.child.id());
                assert_eq!(run.line(), "two", "{detach} {group}");
            }
            run.child.stdin.as_ref().unwrap().write_all(b"\n").unwrap();
            assert_eq!(run.end(), (Some(0), String::new()));
        }
    })
    .unwrap();
}
