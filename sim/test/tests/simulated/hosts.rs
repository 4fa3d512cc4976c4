//! A seed has the same run on hosts that differ.

use crate::Project;

const PROGRAM: &str = env!("CARGO_BIN_EXE_starling-test");

/// Its service runs this case of `hosts.c`.
fn project(case: &str) -> Project {
    let project = Project::new(&format!(
        "services: {{ app: {{ command: './hosts {case}' }} }}\nfaults: none"
    ));
    project.write("hosts.c", include_str!("hosts.c"));
    project.shell("cc -O1 -o hosts hosts.c");
    project
}

/// The output of a replay that passes, from a command line with this `start`.
fn replay_after(project: &Project, start: &str) -> String {
    project.shell(&format!(
        "{start} '{PROGRAM}' replay 1 -v > ../out || ! cat ../out >&2 || exit; cat ../out"
    ))
}

fn digest(text: &str) -> &str {
    &text.rsplit_once(", digest ").unwrap().1[..32]
}

#[test]
fn the_layout_of_the_simulator_takes_no_addresses_from_guests() {
    let project = project("address");
    let usual = replay_after(&project, "ulimit -Ss 8192;");
    let unlimited = replay_after(&project, "ulimit -Ss $(ulimit -Hs);");
    assert_eq!(digest(&unlimited), digest(&usual));
}

#[test]
fn the_time_stamp_counter_is_simulated_where_it_cannot_trap() {
    let project = project("counter");
    let patched = replay_after(&project, "./hosts without-traps");
    assert_eq!(digest(&patched), digest(&replay_after(&project, "")));
}

#[test]
fn generated_code_sees_the_simulated_processor() {
    let project = project("generate ${ROUNDS:-200}");
    let searched = replay_after(&project, "./hosts without-traps");
    assert!(searched.contains("simulated processors: 2"), "{searched}");
    assert!(!searched.contains("generated_code"), "{searched}");
    assert_eq!(digest(&searched), digest(&replay_after(&project, "")));
    // Beyond the limit of searches, the code still runs, and the leak is named.
    assert!(replay_after(&project, "ROUNDS=300 ./hosts without-traps").contains("generated_code"));
}

#[test]
fn a_replay_follows_the_timed_work_of_its_recording() {
    let project = project("calibrate ${COST:-64} ${ROUNDS:-50}");
    let plan = "'my app/target/sim-failures/1.json'";
    project.expect("sweep --seeds 1..2", 3, &["timed_work"]);
    project.expect(&format!("COST=1 replay {plan}"), 3, &["as recorded"]);
    // The recording of a changed program does not fit, so this host decides.
    project.shell(r#"sed -i 's/"reading":/&9/' target/sim-failures/1.json"#);
    project.shell("sed -i 's/ } }/, spin_limit: 4s&/' starling.yml");
    project.expect(&format!("replay {plan}"), 3, &["exit code 1", "timed_work"]);
}

#[test]
fn a_slow_host_adds_no_timed_work_but_a_new_loop_ends() {
    let project = project("calibrate ${COST:-1} ${ROUNDS:-2}");
    let plan = "'my app/target/sim-failures/1.json'";
    project.expect("sweep --seeds 1..2", 3, &[]);
    project.expect(&format!("ROUNDS=50 replay {plan}"), 3, &["exit code 1", "timed_work"]);
    project.shell("sed -i 's/ } }/, spin_limit: 5m&/' starling.yml");
    project.expect(&format!("COST=500000000 replay {plan}"), 3, &["as recorded"]);
}

/// Makes the environment `$venv`, with a script and two packages as pip installs them.
const ENVIRONMENT: &str = r#"
/usr/bin/python3 -m venv --without-pip "$venv"
mkdir src
site=$(echo "$venv"/lib/*/site-packages)
echo "$PWD/src" > "$site/own.pth"
echo 'def f(): pass' > "$site/compiled.py"
/usr/bin/python3 -m compileall -q "$site"
cat > src/own.py <<END
import compiled, marshal, sys, time
module = open(compiled.__cached__, "rb").read()[16:]
assert marshal.loads(module).co_filename == compiled.__file__
print(sys.prefix, sys.path, sys.argv, module, file=open("/data/kept", "w"), flush=True)
print("prefix", sys.prefix)
time.sleep(999)
END
cat > "$venv/bin/serve" <<END
#!/bin/sh
'''exec' "$venv/bin/python3" "\$0"
' '''
import own
END
chmod +x "$venv/bin/serve"
"#;

#[test]
fn a_virtual_environment_has_one_path_on_all_hosts() {
    if starling_tests::needs::SYSTEM_PYTHON.is_missing() {
        return;
    }
    let file = "services: { a: { command: python3 -m own }, b: { command: serve } }\nfaults: none";
    for (places, prefix) in [
        (["$PWD/.venv"; 2], "/app/.venv"),
        (["${PWD%/*}/one", "${PWD%/*}/anöther"], "/opt/starling/venv-1"),
    ] {
        let [one, other] = places.map(|place| {
            let start = format!("venv=\"{place}\"{ENVIRONMENT} PATH=\"$venv/bin:$PATH\"");
            replay_after(&Project::new(file), &start)
        });
        assert_eq!(one.matches(&format!("prefix {prefix}")).count(), 2, "{one}");
        assert_eq!(digest(&one), digest(&other));
    }
}

/// After a change of the simulator, `KNOWN_DIGEST` gets the digest that this prints.
#[test]
fn the_doctor_knows_the_run_of_its_own_guest() {
    let (project, words) = (project("none"), "it replays the failures of other hosts");
    project.expect("doctor", 0, &[words]);
    let text =
        project.shell(&format!("rm starling.yml; ./hosts without-traps '{PROGRAM}' doctor --host"));
    assert!(text.contains(words), "{text}");
    // A host on which the simulator has an address that the guest asks for.
    project.write(
        "taken.c",
        "#include <sys/mman.h>
__attribute__((constructor)) void take(void) {
    mmap((void *)0xc000000000, 1, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
}",
    );
    project.shell("cc -shared -fPIC -o ../taken.so taken.c");
    project.expect(
        "LD_PRELOAD=./taken.so doctor --host",
        1,
        &["may not replay", "leaks addresses"],
    );
}

#[test]
fn a_replay_without_a_variable_is_another_run_and_names_it() {
    let project = Project::new(
        "services: { a: { command: sleep 999 } }
scripts: { b: { command: [sh, -c, 'test -z $$FLAG'], environment: [FLAG] } }
faults: none",
    );
    project.expect("FLAG=secret sweep --seeds 1..2", 1, &[]);
    let plan = std::fs::read_to_string(project.path("target/sim-failures/1.json")).unwrap();
    assert!(!plan.contains("secret"));
    let line = "replay 'my app/target/sim-failures/1.json' --schedules 0";
    project.expect(line, 0, &["the variable FLAG", "this is not the recorded run"]);
    assert!(
        !project.expect(&format!("FLAG=secret {line}"), 1, &["as recorded"]).contains("missing")
    );
}
