//! PostgreSQL from `initdb` on, behind a server in Python that uses psycopg2.

use std::path::{Path, PathBuf};

use starling_guest::{Guests as _, Program, mutant};
use starling_harness::{Fault, Faults, Sim};

use crate::find;
use crate::programs::{assert_finds, assert_replays, serve_registers};

/// A kill or a power loss just after PostgreSQL has created its lock file leaves that without a
/// pid. PostgreSQL then refuses to start until someone removes the file.
const START: &str = r#"#!/bin/sh
grep -qs '^[0-9]' "$PGDATA/postmaster.pid" || rm -f "$PGDATA/postmaster.pid"
exec "$@""#;

/// The newest `postgres` where Debian puts it, or one on `PATH`.
fn postgres() -> Option<PathBuf> {
    let python = find("python3", "python3")?;
    let import = std::process::Command::new(python).args(["-c", "import psycopg2"]).output();
    if !import.unwrap().status.success() {
        return starling_tests::needs::skip("the package python3-psycopg2");
    }
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let installed = versions.map(|version| version.path().join("bin/postgres"));
    installed.filter(|path| path.exists()).max().or_else(|| find("postgres", "postgresql"))
}

simulation!(keeps_commits, seeds = 10, postgres(), |sim: &mut Sim, postgres: &'static Path| {
    let database = move |_: &_| {
        let waits = if mutant("no-wait") { "off" } else { "on" };
        let start = if mutant("bare") { "#!/bin/sh\nexec \"$@\"" } else { START };
        Program::new("/app/start.sh")
            .file("/app/start.sh", start)
            .host_path(postgres.ancestors().nth(2).unwrap())
            .env("PGDATA", "/data/db")
            .set_up(Program::new(postgres.with_file_name("initdb")))
            .file("/app/hba.conf", "host all all all trust\n")
            .args([postgres.display()])
            .args(["-h", "0.0.0.0", "-k", "", "--hba_file=/app/hba.conf"])
            .args([format!("--synchronous_commit={waits}")])
    };
    sim.program("db", 1, database).ready_on(5432);
    let python = find("python3", "python3").unwrap();
    serve_registers(sim, move || {
        Program::new(&python)
            .file("/app/server.py", include_str!("postgresql.py"))
            .args(["/app/server.py"])
    });
    let faults =
        [Fault::PowerLoss, Fault::Crash, Fault::RollingRestart, Fault::Pause, Fault::SlowDisk];
    sim.faults(faults.into_iter().fold(Faults::none(), |all, fault| all.on("db", fault)));
    sim.mutant("no-wait", "a commit does not wait for its log");
    sim.mutant("bare", "nobody removes an empty lock file");
});

#[test]
fn replays_and_finds_a_lost_commit() {
    if postgres().is_some() {
        assert_replays("postgresql::keeps_commits");
        assert_finds("postgresql::keeps_commits", "no-wait");
    }
}
