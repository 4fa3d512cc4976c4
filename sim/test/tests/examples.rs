//! The examples do what their comments say. They need the packages that the job `servers` of the
//! nightly workflow installs.
#![cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::Command;

/// The exit code of the command `line` in an example.
fn run(example: &str, variables: &[(&str, &str)], line: &str) -> i32 {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling-test"));
    command.arg("-f").arg(format!("{}/examples/{example}", env!("CARGO_MANIFEST_DIR")));
    command.args(line.split(' ')).envs(variables.iter().copied()).status().unwrap().code().unwrap()
}

#[test]
fn valkey_keeps_each_model_only_if_it_syncs() {
    for model in ["register", "set", "counter", "lock", "queue", "log", "transactions"] {
        let variables = [("MODEL", model), ("SYNC_FIRST", "on")];
        assert_eq!(run("valkey", &variables, "sweep --seeds 1..101"), 0, "{model}");
        assert_eq!(
            run("valkey", &[("MODEL", model)], "sweep --seeds 1..1001 --mutant no-sync"),
            1,
            "{model}"
        );
    }
}

#[test]
fn valkey_shows_an_unsynced_write_after_a_kill() {
    for (sync, code) in [("", 1), ("on", 0)] {
        let variables = [("MODEL", "log"), ("SYNC_FIRST", sync)];
        assert_eq!(run("valkey", &variables, "replay examples/valkey/unsynced.json"), code);
    }
}

#[test]
fn postgresql_loses_updates_without_a_row_lock() {
    assert_eq!(run("postgresql", &[], "doctor"), 0);
    assert_eq!(run("postgresql", &[], "sweep --seeds 1..31"), 1);
    assert_eq!(run("postgresql", &[("ROW_LOCK", "on")], "sweep --seeds 1..31"), 0);
}

#[test]
fn django_loses_updates_only_if_it_saves_what_it_has_read() {
    assert_passes_and_repeats("django");
    assert_eq!(run("django", &[("LOSSY", "on")], "sweep --seeds 1..11"), 1);
}

#[test]
fn explore_finds_each_mistake_of_the_shop_and_no_other() {
    assert_eq!(run("shop", &[], "explore"), 0);
    for mistake in [
        "claims-first",
        "no-timeout",
        "gives-up",
        "no-sync",
        "error-declines",
        "checks-then-inserts",
        "reads-then-writes",
    ] {
        let line = format!("explore --fail-fast --mutant {mistake}");
        assert_eq!(run("shop", &[], &line), 1, "{mistake}");
    }
}

#[test]
fn one_line_finds_each_bug_that_the_manual_names() {
    let folder = tempfile::tempdir().unwrap();
    let shell = |line: &str| {
        let mut command = Command::new("sh");
        command.args(["-ec", &format!("PATH=$PWD/env/bin:/usr/bin; {line}")]).current_dir(&folder);
        command.env("PROGRAM", env!("CARGO_BIN_EXE_starling-test")).env("HOME", folder.path());
        command.output().unwrap()
    };
    let install = "python3 -m venv env; env/bin/pip install black==26.12.0 Django==5.2.20 \
                   dulwich==1.2.22";
    assert!(shell(install).status.success());
    let repository = "git init -qb main; git -c user.name=a -c user.email=a@example.org commit \
                      --allow-empty -qm one";
    let settings = "echo \"SECRET_KEY='k'; INSTALLED_APPS=['django.contrib.sessions']; DATABASES=\
                    {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': 'db'}}\" > s.py";
    for (set_up, line, sentence) in [
        ("seq 9999 > f", "xz f", "f is missing, and f.xz is empty"),
        ("echo 'x=[1,2]' > app.py", "black app.py", "after it truncates app.py: app.py is empty"),
        (repository, "dulwich pack-refs --all", "main is missing, and .git/packed-refs is missing"),
        (settings, "python -m django migrate --settings s", "\"django_session\" already exists"),
    ] {
        let output = shell(&format!("cd $(mktemp -dp .); {set_up}; $PROGRAM explore -- {line}"));
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.code() == Some(1) && text.contains(sentence), "{line}: {text}");
    }
}

#[test]
fn etcd_is_linearizable() {
    assert_eq!(run("etcd", &[], "sweep --seeds 1..11"), 0);
}

fn assert_passes_and_repeats(example: &str) {
    assert_eq!(run(example, &[], "sweep --seeds 1..11 --seed-limit 10m"), 0);
    assert_eq!(run(example, &[], "check-determinism --seeds 1..3 --seed-limit 10m"), 0);
}

/// Runs the command that the file of an example names for its build.
fn build(example: &str) {
    let folder = format!("{}/examples/{example}", env!("CARGO_MANIFEST_DIR"));
    let file = std::fs::read_to_string(format!("{folder}/starling.yml")).unwrap();
    let line = file.lines().find_map(|line| line.strip_prefix("# Build it first: ")).unwrap();
    let mut shell = Command::new("sh");
    assert!(
        shell
            .args(["-c", line])
            .env_remove("RUSTFLAGS")
            .current_dir(folder)
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn mariadb_keeps_commits_only_if_it_syncs() {
    assert_passes_and_repeats("mariadb");
    assert_eq!(run("mariadb", &[], "sweep --seeds 1..101 --mutant no-sync"), 1);
}

#[test]
fn a_go_server_counts_behind_haproxy() {
    build("haproxy");
    assert_passes_and_repeats("haproxy");
}

#[test]
fn asp_net_keeps_its_count_only_if_it_syncs() {
    build("aspnet");
    assert_passes_and_repeats("aspnet");
    assert_eq!(run("aspnet", &[], "sweep --seeds 1..31 --mutant no-sync"), 1);
}

#[test]
fn rabbitmq_delivers_each_confirmed_message() {
    assert_passes_and_repeats("rabbitmq");
}

#[test]
fn a_server_counts_behind_rustls() {
    build("rustls");
    assert_passes_and_repeats("rustls");
}

#[test]
fn a_compose_stack_loses_updates_without_a_row_lock() {
    build("compose");
    assert_eq!(run("compose/compose.yaml", &[], "doctor"), 0);
    assert_eq!(run("compose", &[], "sweep --seeds 1..31"), 1);
    assert_eq!(run("compose", &[("ROW_LOCK", "on")], "sweep --seeds 1..31"), 0);
    assert_eq!(run("compose", &[], "check-determinism --seeds 1..3"), 0);
}

#[test]
fn dokuwiki_loses_pages() {
    build("dokuwiki");
    assert_eq!(run("dokuwiki", &[], "doctor"), 0);
    assert_eq!(run("dokuwiki", &[], "sweep --seeds 1..31"), 1);
    assert_eq!(run("dokuwiki", &[("FAULTS", "disk_full")], "sweep --seeds 1..31"), 1);
    assert_eq!(run("dokuwiki", &[], "explore --fail-fast"), 1);
}

#[test]
fn each_level_of_postgresql_passes_as_itself_and_fails_as_the_next() {
    let levels = ["read_committed", "repeatable_read", "serializable", "strict_serializable"];
    for pair in levels.windows(2) {
        // One server is strictly serializable, unless its client begins transactions early.
        let mistake = if pair[0] == "serializable" { "ping" } else { "" };
        for (isolation, code) in pair.iter().zip([0, 1]) {
            let variables = [("LEVEL", pair[0]), ("MISTAKE", mistake), ("ISOLATION", isolation)];
            assert_eq!(run("sql", &variables, "sweep --seeds 1..11"), code, "{variables:?}");
        }
    }
    assert_eq!(run("sql", &[("ISOLATION", levels[3])], "sweep --seeds 1..11"), 0);
}

#[test]
fn a_log_and_a_queue_in_sql_fail_only_with_their_mistakes() {
    for (file, mistakes) in
        [("sql/log.yml", "no-lock"), ("sql/queue.yml", "no-lock no-order blind-ack")]
    {
        assert_eq!(run(file, &[], "sweep --seeds 1..21"), 0);
        for mistake in mistakes.split(' ') {
            assert_eq!(run(file, &[("MISTAKE", mistake)], "sweep --seeds 1..21"), 1, "{mistake}");
        }
    }
}

#[test]
fn each_kind_of_deploy_finds_its_mistake() {
    assert_passes_and_repeats("deploy");
    assert_eq!(run("deploy", &[("FAULTS", "usual")], "sweep --seeds 1..31"), 0);
    for (faults, mutant, code) in [
        ("rolling_restart", "no-drain", 1),
        ("rolling_restart", "rename", 0),
        ("upgrade", "rename", 1),
        ("upgrade", "new-format", 0),
        ("rollback", "new-format", 3),
    ] {
        let line = format!("sweep --seeds 1..11 --mutant {mutant}");
        assert_eq!(run("deploy", &[("FAULTS", faults)], &line), code, "{faults}, {mutant}");
    }
}

#[test]
fn the_statements_of_mariadb_are_steps_with_their_names() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling-test"));
    command.arg("-f").arg(format!("{}/examples/mariadb", env!("CARGO_MANIFEST_DIR")));
    let output = command.args(["explore", "-v", "--shard", "1/50"]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("> db: REPLACE INTO registers"), "{text}");
    assert!(!text.contains("not decoded"), "{text}");
}
