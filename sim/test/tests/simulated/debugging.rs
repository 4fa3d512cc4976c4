//! From a failure to its cause: messages, packets, stacks, a shell and gdb.

use std::process::Command;

use serde_json::json;
use starling_tests::needs;

use super::Project;
use super::causes::fault;

impl Project {
    /// Runs `line` in a shell, with the program as `$0`. Returns stdout.
    #[track_caller]
    pub(super) fn typed(&self, line: &str) -> String {
        let mut shell = Command::new("sh");
        let output = shell
            .args(["-c", line, env!("CARGO_BIN_EXE_starling-test")])
            .current_dir(self.path(""))
            .output()
            .unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

#[test]
fn a_race_shrinks_to_two_requests_and_shows_in_messages_and_packets() {
    if needs::REDIS.is_missing() || needs::TCPDUMP.is_missing() {
        return;
    }
    let project = Project::new(
        "
services:
  db: { command: redis-server --protected-mode no, ready: 6379 }
  app: { command: python3 app.py, ready: 80, depends_on: { db: { condition: service_healthy } } }
workload:
  model: counter
  protocol: http
  target: app:80
  requests: { read: POST /0, add: 'POST /{{amount}}' }
  rate: 10
duration: 20s
faults: [slow_link]",
    );
    project.write("app.py", r"import socket, http.server as web
def redis(*words):
    with socket.create_connection(('db', 6379)) as db:
        db.sendall((f'*{len(words)}\r\n' + ''.join(f'${len(w)}\r\n{w}\r\n' for w in words)).encode())
        return db.recv(99)[1:]
class Handler(web.BaseHTTPRequestHandler):
    def do_POST(self):
        sum = str(int(redis('INCRBY', '</script>', '0')) + int(self.path[1:]))
        if self.path != '/0': redis('SET', '</script>', sum)
        self.wfile.write(f'HTTP/1.0 200 OK\r\n\r\n{sum}'.encode())
web.ThreadingHTTPServer(('', 80), Handler).serve_forever()");
    let text = project.expect("sweep --seeds 1..21 -j1", 1, &[]);
    let seed = text.split_once("FAILED  ").unwrap().1.split(' ').next().unwrap();
    let text =
        project.expect(&format!("report {seed} --text"), 1, &["> app-1 ", "POST /", "200 OK"]);
    let commands = text
        .lines()
        .filter_map(|line| line.split_once("app-1 > db-1")?.1.split_whitespace().next());
    assert_eq!(Vec::from_iter(commands), ["INCRBY", "INCRBY", "SET", "SET", "INCRBY"], "{text}");

    let small = format!("'my app/target/sim-failures/{seed}.min.json'");
    project.expect(&format!("report {small} -o 'my app/page.html'"), 1, &[]);
    assert!(project.typed("cat page.html").contains(r"SET \u003c/script>"));
    project.expect(&format!("replay {small} --pcap 'my app/run.pcap'"), 1, &["as recorded"]);
    let packets = project.typed("tcpdump -nvv -r - < run.pcap");
    assert_eq!(packets.matches(r#"RESP "SET""#).count(), 2, "{packets}");
    assert!(packets.contains("(correct)") && !packets.contains("incorrect"), "{packets}");
    project.expect(&format!("replay {small} --pcap 'my app/new/run.pcap'"), 1, &[]);
    assert!(project.path("new/run.pcap").is_file());
    let below_a_file = format!("replay {small} --pcap 'my app/run.pcap/a'");
    project.expect(&below_a_file, 4, &["cannot write to my app/run.pcap/a"]);
}

#[test]
fn a_power_loss_is_blamed_only_for_the_bytes_of_the_missing_value() {
    if needs::REDIS.is_missing() {
        return;
    }
    let project = Project::new("
services:
  db: { command: 'redis-server --protected-mode no --dir /data --appendonly ${AOF:-no} --appendfsync no' }
  other:
    command: sh -c '${FIRST:-:}; while echo a >> notes; do sleep 1; done'
workload: { model: '${MODEL:-set}', protocol: resp, target: 'db:6379', rate: 2 }
duration: 20s");
    let faults = [
        (9_000, json!({"crash": {"node": "n1"}})),
        (19_500, json!({"power_loss": {"nodes": ["n2"]}})),
    ];
    project.plan((0..).zip(&faults).map(|(id, (ms, what))| fault(id, *ms, what)).collect(), 99);
    // A file that nothing reads, and one that is read and has writes at the times of the acks.
    for (first, is_named) in [(":", false), ("cat notes", true)] {
        let line = format!("'FIRST={first}' replay 'my app/plan.json' --counts");
        let text = project.expect(&line, 1, &["the set has lost", "disk_lost_pending"]);
        assert!(text.contains("in the end no file has it") && !text.contains("ack    #"), "{text}");
        assert_eq!(text.contains("no bytes tie it to this failure"), is_named, "{first}: {text}");
    }
    let line = "'FIRST=cat notes' report 'my app/plan.json' --text";
    assert!(!project.expect(line, 1, &["The set has lost"]).contains("in the power loss"));

    let text =
        project.expect("AOF=yes MODEL=register sweep --seeds 1..13 --keep-going", 1, &["ack    #"]);
    assert!(!text.lines().any(|line| line.contains("ack    #") && line.contains("Read")), "{text}");
}

#[test]
fn the_diagram_has_a_fault_that_began_before_its_messages() {
    if needs::REDIS.is_missing() {
        return;
    }
    let project = Project::new(
        "
services: { db: { command: redis-server --protected-mode no }, other: { command: sleep 999 } }
workload: { model: set, protocol: resp, target: 'db:6379', rate: 1 }
duration: 20s",
    );
    let pause = |id, ms, for_ms| json!({"id": id, "at": {"ms": ms}, "for_ms": for_ms, "what": {"pause": {"node": "n2"}}});
    let crash = fault(2, 15_000, &json!({"crash": {"node": "n1"}}));
    project.plan(json!([pause(0, 0, 1), pause(1, 2, 9_000), crash]), 4);
    let text = project.expect("report 'my app/plan.json' --whole --text", 1, &[]);
    let diagram = text.split("\n\n").find(|part| part.starts_with("The messages")).expect(&text);
    assert!(diagram.lines().nth(1).unwrap().contains("fault: "), "{diagram}");
    assert_eq!(diagram.matches("fault: ").count(), 2, "{diagram}");
}

const STUCK: &str = "#include <pthread.h>
#include <unistd.h>
pthread_mutex_t lock;
void *take_twice(void *none) { pthread_mutex_lock(&lock); pthread_mutex_lock(&lock); return none; }
int add_to_it(int *place, int answer) { return *place + answer; }
int main(int count, char **words) {
    pthread_t thread;
    if (count > 1) return add_to_it(0, 42);
    for (int at = 0; at < 4; at++) pthread_create(&thread, 0, take_twice, 0);
    pause();
}";

#[test]
fn a_stuck_service_shows_its_threads_and_gdb_stops_at_a_crash() {
    if needs::GDB.is_missing() {
        return;
    }
    let project = Project::new(
        "services: { a: { command: './own ${CRASH:-}', ready: 80 } }\nfaults: [pause]
known_failures: [{ check: progress, symptom: take_twice }]",
    );
    project.write("own.c", STUCK);
    project.typed("cc -g -pthread -o own own.c");
    let parts = [
        "the threads of a-1",
        "of own waits in pause()",
        "waits in futex(",
        "and 3 more with this stack",
        "take_twice at ",
    ];
    project.expect("sweep --seeds 1", 2, &parts);

    let text = project.typed(r#"printf 'break own.c:8\nrun\ncontinue\nprint answer + 1\n' | CRASH=now "$0" replay 1 --gdb a 2>&1"#);
    for part in
        ["main (count=2", "a-1 has failed here", "add_to_it (place=0x0, answer=42)", " = 43"]
    {
        assert!(text.contains(part), "{part}: {text}");
    }
    project.expect("PATH=/none replay 1 --gdb a", 64, &["cannot start `gdb`"]);
}

/// It has no thread pointer, and its code covers the addresses of small programs.
const BARE: &str = r#"
void answer(int number) { __asm__(".fill 200000, 1, 0x90"); }
void _start(void) { answer(42); __asm__("syscall" : : "a"(231), "D"(0)); }"#;

#[test]
fn gdb_follows_the_programs_of_a_script_with_any_c_library() {
    if needs::GDB.is_missing() {
        return;
    }
    let project = Project::new(
        "
services:
  a:
    working_dir: /data
    command: sh -ec 'cp /bin/true .; ./true; for n in 1 2; do /app/bare; sleep 1; done; sleep 999'
faults: [pause]
duration: 20s",
    );
    project.write("bare.c", BARE);
    project.typed("cc -g -nostdlib -static-pie -fno-stack-protector -o bare bare.c");
    let text = project.typed(
        r#"printf 'break bare.c:2\nrun\ncontinue\nmaint print objfiles\ncontinue\n' | "$0" replay 1 --gdb a 2>&1"#,
    );
    assert_eq!(text.matches("answer (number=42)").count(), 2, "{text}");
    let files = Vec::from_iter(text.lines().filter(|line| line.starts_with("Object file ")));
    let count = |name| files.iter().filter(|line| line.contains(name)).count();
    // The simulator and the shell have a C library each.
    assert_eq!(["/bare:", "/cp:", "/sleep:", "/libc.so"].map(count), [1, 0, 0, 2], "{files:#?}");
    assert!(text.contains("exited normally"), "{text}");
}

#[test]
fn a_command_sees_a_machine_as_it_is_at_a_moment() {
    let project = Project::new(
        "
services:
  db:
    environment: { OWN: value }
    command: sh -c 'echo start >> log; while sleep 1; do echo tick >> log; echo tick; done'
    kill: all
duration: 20s",
    );
    let [pause, crash] = ["pause", "crash"].map(|kind| json!({kind: {"node": "n1"}}));
    let long = |id, ms, what| json!({"id": id, "at": {"ms": ms}, "for_ms": 2_000, "what": what});
    project.plan(json!([long(0, 5_000, pause), long(1, 9_000, crash)]), 0);
    let at = |rest: &str, code, parts: &[&str]| {
        project.expect(&format!("replay 'my app/plan.json' --until {rest}"), code, parts)
    };
    // No later fault begins or ends, however long the command takes.
    for (time, starts) in [("3", 1), ("6", 1), ("10", 1), ("12", 2), ("end", 2)] {
        let text = at(
            &format!("{time} --exec db sh -c 'sleep 15; grep -c start log; echo $OWN >&2; exit 7'"),
            7,
            &[],
        );
        assert_eq!(text, format!("{starts}\nvalue\n"), "{time}");
    }
    let before = |text: String| {
        Vec::from_iter(
            text.lines()
                .filter(|line| {
                    line.split_whitespace()
                        .next()
                        .and_then(|time| time.parse().ok())
                        .is_some_and(|time: f64| time < 12.0)
                })
                .map(str::to_owned),
        )
    };
    let whole = before(project.expect("replay 'my app/plan.json' -v", 0, &[]));
    assert!(whole.len() > 20 && whole == before(at("12 -v --exec db-1 rm log", 0, &[])));
    at("3 --exec web ls", 64, &["no machine \"web\": use one of db-1"]);
    at("3 --exec db no-such", 3, &["no-such: No such file"]);
    assert_eq!(
        project.typed(r#"seq 99999 | "$0" replay plan.json --until 3 --exec db wc -l"#),
        "99999\n"
    );
    project.write("terminal.py", include_str!("terminal.py"));
    for shell in ["", "bash"] {
        project.typed(&format!(
            r#"python3 terminal.py "$0" replay plan.json --until 3 --exec db {shell}"#
        ));
    }
}

#[test]
fn a_command_runs_in_an_image_with_a_terminal() {
    let Some(project) = Project::with_image(
        "services: { app: { image: 'oci:layout', user: app, command: sleep 999 } }",
    ) else {
        return;
    };
    project.write("terminal.py", include_str!("terminal.py"));
    project.typed(r#"STARLING_CACHE=cache python3 terminal.py "$0" replay 1 --until 0.1 --pcap run.pcap --exec app"#);
}
