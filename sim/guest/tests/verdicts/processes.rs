//! What the processes of one machine may do, what faults do to them, and the set-up of a disk.

use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starling_guest::{Guests as _, Program, mutant, observe};
use starling_harness::{Fault, Faults, Sim};

use crate::common;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Seen {
    Started(u32),
    ChildKilled,
    Refused { children: u32 },
    Installed { is_whole: bool },
    SetUpBegins,
    SetUpEnds,
}

fn shell(script: &str) -> Program {
    Program::new("sh").args(["-c", script])
}

/// Starts its worker again whenever that ends.
fn supervise() {
    use std::os::unix::process::ExitStatusExt as _;
    observe(&Seen::Started(std::process::id()));
    assert_eq!(Command::new("sh").args(["-c", "exit 3"]).status().unwrap().code(), Some(3));
    while Command::new("sleep").arg("3600").status().unwrap().signal() == Some(libc::SIGKILL) {
        observe(&Seen::ChildKilled);
    }
}

#[starling_harness::test(seeds = 8)]
fn a_kill_hits_one_child_or_the_machine(sim: &mut Sim) {
    let chosen =
        |program: Program| if mutant("together") { program.killed_together() } else { program };
    sim.program("parent", 1, move |_| chosen(Program::call(supervise).without_preemption()));
    // The shell exits when its child is killed, and that is no crash.
    let script =
        || if mutant("late") { "sleep 3600; sleep 10.1; exit 9" } else { "sleep 3600; exit 9" };
    sim.program("script", 1, move |_| chosen(shell(script())));
    sim.faults(Faults::none().with(Fault::Crash));
    let starts = |seen: &[Seen]| -> Vec<u32> {
        seen.iter()
            .filter_map(|one| if let Seen::Started(id) = one { Some(*id) } else { None })
            .collect()
    };
    sim.always("each start has a new id", move |seen| starts(seen).is_sorted_by(|a, b| a < b));
    sim.sometimes("the machine starts again", move |seen| starts(seen).len() > 1);
    sim.sometimes("only the child is killed", |seen| matches!(seen, [.., Seen::ChildKilled]));
    sim.mutant("together", "kills hit all processes");
    sim.mutant("late", "the script exits too long after the kill of its child");
}

#[test]
fn an_exit_long_after_a_kill_is_a_crash() {
    let test = "processes::a_kill_hits_one_child_or_the_machine";
    let (text, passed) = common::command(test, "sweep --seeds 1..40 --mutant late");
    assert!(!passed && text.contains("script-1 ends with exit code 9"), "{text}");
}

#[test]
fn the_kill_of_a_child_is_told_unless_it_is_switched_off() {
    let test = "processes::a_kill_hits_one_child_or_the_machine";
    let is_told = |seed| {
        let (text, _) = common::command(test, &format!("replay {seed} -v"));
        text.contains("process_kill_child") && text.contains("(the fault kills only process ")
    };
    assert!((1..=8).any(is_told));
    let (text, _) = common::command(test, "sweep --seeds 1..9 -v --mutant together");
    assert!(text.contains(" process_kill ") && !text.contains("process_kill_child"), "{text}");
}

/// Writes for longer than faults keep away, and syncs nothing.
fn install() {
    observe(&Seen::SetUpBegins);
    let mut file = std::fs::File::create_new(std::env::var("FILE").unwrap()).unwrap();
    for _ in 0..8 {
        file.write_all(&[7; 1_000]).unwrap();
        std::thread::sleep(Duration::from_secs(1));
    }
    observe(&Seen::SetUpEnds);
}

/// The machine is ready at once, so the `faults` begin during its set-up.
fn set_up_under(sim: &mut Sim, faults: &[Fault]) {
    fn main() {
        observe(&Seen::Installed { is_whole: std::fs::read("installed").unwrap() == [7; 8_000] });
        std::thread::sleep(Duration::MAX);
    }
    let program = |_: &_| {
        let second = shell("test -s $FILE && mv $FILE installed");
        Program::call(main).env("FILE", "new").set_up(Program::call(install)).set_up(second)
    };
    sim.program("db", 1, program);
    sim.faults(faults.iter().copied().fold(Faults::none(), Faults::with));
    sim.always("it is whole", |seen| !matches!(seen, [.., Seen::Installed { is_whole: false }]));
}

#[starling_harness::test(seeds = 20)]
fn no_fault_interrupts_a_set_up(sim: &mut Sim) {
    set_up_under(sim, &[Fault::Crash, Fault::PowerLoss, Fault::DiskFull, Fault::FailingWrites]);
    sim.always("it begins once", |seen| !matches!(seen, [_, .., Seen::SetUpBegins]));
    sim.sometimes("a start needs no set-up", |seen| {
        matches!(seen, [.., Seen::Installed { .. }, Seen::Installed { .. }])
    });
}

#[starling_harness::test(seeds = 20)]
fn a_replaced_disk_is_set_up_whole(sim: &mut Sim) {
    set_up_under(sim, &[Fault::WipedDisk, Fault::RolledBackDisk]);
    sim.sometimes("a set-up loses its disk", |seen| {
        matches!(seen, [.., Seen::SetUpBegins, Seen::SetUpBegins])
    });
    sim.sometimes("a new disk is set up again", |seen| {
        matches!(seen, [.., Seen::Installed { .. }, Seen::SetUpBegins, Seen::SetUpEnds])
    });
}

fn fork_until_refused() {
    let mut children = 0;
    // SAFETY: the process has one thread, and a child only waits.
    while unsafe {
        match libc::fork() {
            0 => libc::pause(),
            child => child,
        }
    } > 0
    {
        children += 1;
    }
    assert_eq!(std::io::Error::last_os_error().raw_os_error(), Some(libc::EAGAIN));
    observe(&Seen::Refused { children });
    std::thread::sleep(Duration::MAX);
}

/// Four processes with 24 MiB each.
fn fill_memory() {
    // SAFETY: the process has one thread.
    unsafe { [libc::fork(), libc::fork()] };
    for _ in 0..24 {
        std::hint::black_box(vec![1u8; 1 << 20]).leak();
    }
    std::thread::sleep(Duration::MAX);
}

const CASES: [&str; 9] = [
    "aborts",
    "faults",
    "may-exit",
    "daemon-exits",
    "memory",
    "set-up",
    "descriptors",
    "loop",
    "calls",
];

#[starling_harness::test(seeds = 1)]
fn processes_are_bounded(sim: &mut Sim) {
    fn fault_in_child() {
        // SAFETY: none. It is the planted bug.
        unsafe {
            if libc::fork() == 0 {
                std::hint::black_box(8 as *mut u8).write_volatile(1);
            }
            let mut status = 0;
            libc::wait(&raw mut status);
            println!("the child ends with {status}");
        }
        fork_until_refused();
    }
    let program = |_: &_| match CASES.into_iter().find(|name| mutant(name)).unwrap_or_default() {
        "aborts" => shell("sh -c 'kill -ABRT $$'; sleep 3600"),
        "faults" => Program::call(fault_in_child),
        "may-exit" => Program::call(fault_in_child).may_exit(),
        "daemon-exits" => shell("(sleep 1; exit 6) &"),
        "memory" => Program::call(fill_memory).memory_limit(64 << 20),
        "set-up" => shell("sleep 3600").set_up(shell("echo no licence; exit 2")).may_exit(),
        "descriptors" => shell("exit $(ulimit -n)").open_files_limit(77),
        "loop" => Program::new("/app/a").file("/app/a", "#!/app/a"),
        "calls" => shell("echo a > /no/such; echo hello; exec sh -c 'exit 1'").print_calls(),
        _ => Program::call(fork_until_refused),
    };
    sim.program("app", 1, program);
    sim.faults(Faults::none());
    sim.sometimes("fork fails", |seen| matches!(seen, [.., Seen::Refused { children: 255 }]));
    CASES.into_iter().for_each(|name| sim.mutant(name, "another program"));
}

#[test]
fn each_end_of_a_process_is_named() {
    let parts: [&[&str]; 9] = [
        &["process 1001 (", ") of app-1 ends with SIGABRT"],
        &[") of app-1 crashes with SIGSEGV at the address 0x8", "fault_in_child"],
        &["the child ends with 11"],
        &["app-1 ends with exit code 6"],
        &["is out of memory: the processes of its machine use more than 64 MiB"],
        &["app-1 cannot be set up: the command ends with exit code 2", "    no licence"],
        &["app-1 ends with exit code 77"],
        &["app-1 cannot start: /app/a: Too many levels"],
        &[
            r#""/no/such", O_WRONLY|O_CREAT|O_TRUNC, 0666) = -1 ENOENT"#,
            r#"write(1, "hello\n", 6) = 6"#,
            r#"["sh", "-c", "exit 1"]"#,
            r#"execve("/"#,
        ],
    ];
    for (case, parts) in CASES.into_iter().zip(parts) {
        let line = format!("replay 1 -v --mutant {case}");
        let (text, passed) = common::command("processes::processes_are_bounded", &line);
        let is_told = parts.iter().all(|part| text.contains(part));
        assert!(is_told && passed == (case == "may-exit"), "{case}: {text}");
    }
}
