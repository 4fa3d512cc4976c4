//! The examples do what their comments say. They need Valkey, PostgreSQL with psycopg2, and etcd.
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
    for model in ["register", "set", "counter", "lock", "queue"] {
        assert_eq!(run("valkey", &[("MODEL", model)], "sweep --seeds 1..101"), 0, "{model}");
        assert_eq!(
            run("valkey", &[("MODEL", model)], "sweep --seeds 1..1001 --mutant no-sync"),
            1,
            "{model}"
        );
    }
}

#[test]
fn postgresql_loses_updates_without_a_row_lock() {
    assert_eq!(run("postgresql", &[], "doctor"), 0);
    assert_eq!(run("postgresql", &[], "sweep --seeds 1..31"), 1);
    assert_eq!(run("postgresql", &[("ROW_LOCK", "on")], "sweep --seeds 1..31"), 0);
}

#[test]
fn etcd_is_linearizable() {
    assert_eq!(run("etcd", &[], "sweep --seeds 1..11"), 0);
}
