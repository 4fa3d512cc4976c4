//! Python with sqlite3, as installed and from a virtual environment.

use std::path::{Path, PathBuf};

use starling_guest::{Program, mutant};
use starling_harness::{Fault, Faults, Sim};
use starling_tests::needs;

/// `STARLING_PYTHON` names another build.
fn python() -> Option<PathBuf> {
    std::env::var_os("STARLING_PYTHON").map(PathBuf::from).or_else(|| needs::SYSTEM_PYTHON.find())
}

simulation!(keeps_registers, seeds = 2, python(), |sim: &mut Sim, python: &'static Path| {
    crate::serve_registers(sim, move || {
        let synchronous = if mutant("no-sync") { "OFF" } else { "FULL" };
        Program::new(python)
            .file("/app/server.py", include_str!("server.py"))
            .args(["/app/server.py", synchronous])
    });
    sim.mutant("no-sync", "SQLite does not sync its log");
});

simulation!(bears_a_failing_disk, seeds = 2, python(), |sim: &mut Sim, python: &'static Path| {
    crate::serve_registers(sim, move || {
        let program = Program::new(python).file("/app/server.py", include_str!("server.py"));
        program.args(["/app/server.py", "FULL"]).garbage_in_torn_appends().may_exit()
    });
    let faults = [Fault::PowerLoss, Fault::DiskFull, Fault::FailingReads, Fault::FailingWrites];
    sim.faults(faults.into_iter().fold(Faults::none(), Faults::with));
});

#[test]
fn replays() {
    if python().is_some() {
        crate::assert_replays("python::keeps_registers");
    }
}

/// The Python of a virtual environment that has the module `only_here`.
fn environment() -> Option<PathBuf> {
    const MAKE: &str = "import pathlib, sys, sysconfig, venv
venv.create(sys.argv[1], symlinks=True)
packages = sysconfig.get_path('purelib', 'posix_prefix', {'base': sys.argv[1]})
pathlib.Path(packages, 'only_here.py').write_text('PORT = 9')";
    let python = python()?;
    let name = python.to_string_lossy().replace('/', "-");
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("venv{name}"));
    if !folder.join("made").exists() {
        let made = std::process::Command::new(python).args(["-c", MAKE]).arg(&folder).status();
        assert!(made.unwrap().success());
        std::fs::write(folder.join("made"), "").unwrap();
    }
    Some(folder.join("bin/python"))
}

simulation!(
    finds_its_environment,
    seeds = 1,
    environment(),
    |sim: &mut Sim, python: &'static Path| {
        use starling_guest::Guests as _;
        let script = "import only_here, socket, sqlite3, time
listener = socket.create_server(('', only_here.PORT))
time.sleep(3600)";
        sim.program("server", 1, move |_| Program::new(python).args(["-c", script])).ready_on(9);
        sim.faults(Faults::none());
    }
);
