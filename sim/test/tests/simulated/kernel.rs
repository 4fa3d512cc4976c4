//! Which programs are blamed and which are not, and what a replay depends on.

use starling_tests::needs;

use crate::Project;

/// A service that runs `$CASE` of `kernel.py`, or else `$RUN`. A workload uses it if it `serves`.
fn project(serves: bool) -> Option<Project> {
    let service = "services:
  app:
    command: ${RUN:-python3 -S kernel.py ${CASE:-}}
    restart: ${RESTART:-no}
    mem_limit: 96m
    spin_limit: ${SPIN:-10s}
faults: ['${FAULT:-none}']
duration: 20s
";
    let workload =
        "workload: { protocol: http, target: 'app:80', rate: 2, requests: { a: GET / } }";
    let project = Project::new(&format!("{service}{}", if serves { workload } else { "" }));
    project.write("kernel.py", include_str!("kernel.py"));
    (!needs::SYSTEM_PYTHON.is_missing()).then_some(project)
}

#[test]
fn a_death_is_exempt_only_until_the_program_copes_with_a_refusal() {
    let Some(project) = project(true) else { return };
    let exemption = "just before, it refused io_setup";
    for (case, code, part) in [
        ("CASE='probe exit'", 4, exemption),
        ("CASE='probe 1.9 abort'", 4, exemption),
        ("RUN='sh -c \"python3 kernel.py probe exit || exit 7\"'", 4, exemption),
        (
            "CASE='probe exit' RESTART=always",
            4,
            "ends each time that the simulation refuses io_setup",
        ),
        ("CASE=grow_down", 4, "not simulated: mmap with MAP_GROWSDOWN"),
        ("CASE='probe 2.1 exit'", 3, "ends with exit code 1"),
        ("CASE='probe 2.1 probe exit'", 3, "ends with exit code 1"),
        ("CASE='probe serve_once exit'", 3, "ends with exit code 1"),
        ("RUN='sh -c \"python3 kernel.py probe; exit 7\"'", 3, "ends with exit code 7"),
        ("CASE='probe 2.1 probe exit' RESTART=always", 2, "progress"),
        ("RUN='cat /proc/vmstat'", 4, "it refused /proc/vmstat"),
        ("RUN='cat /proc/nonsense'", 3, "ends with exit code 1"),
        ("RUN='sh -c \"cat /proc/vmstat; sleep 2.1; exit 1\"'", 3, "ends with exit code 1"),
        ("CASE='limit_processor_time 9'", 4, "it refused timers_on_processor_time"),
        ("CASE='limit_real_time 9'", 3, "ends with SIGALRM"),
        ("CASE=map_sync", 3, "Operation not supported"),
    ] {
        project.expect(&format!("{case} replay 1"), code, &[part]);
    }
}

#[test]
fn a_counting_loop_that_no_signal_interrupts_still_spins() {
    let Some(project) = project(false) else { return };
    project.expect("CASE=count SPIN=300ms replay 1", 3, &["spins: a thread has computed"]);
}

#[test]
fn a_helper_does_not_stand_in_for_the_server() {
    let Some(project) = project(true) else { return };
    for script in ["(sleep 999 &); SERVER; true", "sleep 999 & SERVER &", "SERVER & sleep 999 &"] {
        let run = |case| {
            format!(
                "RUN='sh -c \"{}\"'",
                script.replace("SERVER", &format!("python3 -S kernel.py {case}"))
            )
        };
        let kill = if script.ends_with('&') { "process_kill_orphan" } else { "process_kill_child" };
        project.expect(&format!("{} FAULT=crash sweep --seeds 1..9 -v", run("serve")), 0, &[kill]);
        project.expect(
            &format!("{} replay 1", run("serve_once exit")),
            3,
            &["app-1 ends with exit code"],
        );
    }
}

#[test]
fn the_limit_counts_all_memory_and_shared_pages_once() {
    let Some(project) = project(false) else { return };
    for case in ["one_block", "shared_block", "pipes", "sockets", "changing_workers"] {
        project.expect(&format!("CASE='{case} 99' replay 1"), 3, &["is out of memory"]);
    }
    project.expect("CASE='workers 99' replay 1", 0, &[]);
}

#[test]
fn mistakes_at_a_restart_or_a_signal_are_found() {
    let Some((serving, alone)) = project(true).zip(project(false)) else { return };
    serving.expect("CASE=serve_without_reuse FAULT=crash sweep --seeds 1..9", 3, &["exit code 1"]);
    serving.expect("CASE=serve_without_reuse FAULT=power_loss sweep --seeds 1..5", 0, &[]);
    alone.expect(
        "CASE='trust_pid_file 99' FAULT=power_loss sweep --seeds 1..9",
        3,
        &["exit code 5"],
    );
    alone.expect("CASE=miss_alarm sweep --seeds 1..30", 3, &["exit code 6"]);
}

#[test]
fn a_replay_names_the_real_files_that_have_changed() {
    let project =
        Project::new("services: { app: { command: sh -c 'ls in; cat in/* > copy; exit 1' } }");
    project.write("in/a", "1");
    project.write("in/b", "2");
    project.expect("sweep --seeds 1..2", 3, &[]);
    let replay = "replay 'my app/target/sim-failures/1.json'";
    assert!(!project.expect(replay, 3, &["as recorded"]).contains("changed"));
    project.write("in/b", "3");
    project.write("in/c", "4");
    let text = project.expect(replay, 3, &[]);
    let end = "recorded run\nchanged    /app/in/\nchanged    /app/in/b\nalso read  /app/in/c\n";
    assert!(text.contains(end), "{text}");
}

#[test]
fn the_size_of_the_linkers_cache_moves_no_library() {
    let project = Project::new(
        "services:
  app:
    command: sh -c 'cat /proc/self/maps > maps; sleep 99'
    volumes: ['./cache:/etc/ld.so.cache:ro']",
    );
    let digests = [0, 40_000].map(|more| {
        let cache = [std::fs::read("/etc/ld.so.cache").unwrap(), vec![0; more]].concat();
        std::fs::write(project.path("cache"), cache).unwrap();
        project.expect("replay 1", 0, &[]).rsplit_once("digest").unwrap().1.to_owned()
    });
    assert_eq!(digests[0], digests[1]);
}

#[test]
fn a_replay_keeps_only_the_start_of_endless_output() {
    let project = Project::new(
        "services: { app: { command: sh -c 'seq 500000; sleep 99' } }\nfaults: [none]",
    );
    assert!(
        project.expect("replay 1 -v", 0, &["(later output is not kept)"]).lines().count() < 400_000
    );
}

#[test]
fn a_refusal_that_an_earlier_start_has_outlived_exempts_nothing() {
    let Some(project) = project(false) else { return };
    let what = serde_json::json!({"power_loss": {"nodes": ["n1"]}});
    project.plan(serde_json::json!([{"id": 0, "at": {"ms": 1_000}, "for_ms": 9, "what": what}]), 0);
    project.expect("CASE='probe 1.9 exit' replay 'my app/plan.json'", 3, &["exit code 1"]);
}
