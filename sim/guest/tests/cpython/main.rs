//! CPython's own tests of files, sockets, threads and processes. Nearly all that pass on the real
//! kernel must pass in a guest. It takes minutes, so `cargo test` leaves it out:
//!
//! ```sh
//! RUSTFLAGS='--cfg madsim' cargo test -p starling-guest --test cpython -- --nocapture
//! ```
//!
//! It needs Debian's `libpython3.11-testsuite` for `/usr/bin/python3`, and `unshare`: on the real
//! kernel the tests run in a network namespace that has only loopback. `STARLING_CPYTHON` may name
//! some of the modules.
#![cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![expect(clippy::print_stdout, reason = "it prints a table")]

#[path = "../common/suite.rs"]
mod suite;

use std::time::Duration;

use starling_guest::{Guests as _, Program};
use starling_harness::Faults;
use starling_harness::testing::Test;

const PYTHON: &str = "/usr/bin/python3";
const RUNNER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cpython/runner.py");

const MODULES: &str = "test_epoll test_fcntl test_file test_fileio test_glob test_mmap test_os \
    test_pathlib test_poll test_posix test_posixpath test_select test_selectors test_shutil \
    test_socket test_stat test_subprocess test_tempfile test_thread test_threading \
    test_time";

const PASSING_PERCENT_MIN: usize = 97;

#[test]
fn tests_that_pass_on_the_kernel_pass_in_a_guest() {
    if let Ok(wanted) = std::env::var(suite::WANTED) {
        return simulate(wanted);
    }
    let modules = std::env::var("STARLING_CPYTHON").unwrap_or(MODULES.into());
    suite::compare(&modules, PASSING_PERCENT_MIN, |module| {
        [PYTHON, RUNNER, "--isolated", module].map(String::from).into()
    });
}

fn simulate(wanted: String) {
    let path = concat!(module_path!(), "::tests_that_pass_on_the_kernel_pass_in_a_guest");
    Test { path, manifest_folder: env!("CARGO_MANIFEST_DIR"), seeds: 1 }.run(|sim| {
        let (module, tests) = wanted.split_once(' ').unwrap();
        let program = Program::new(PYTHON).file("/app/runner.py", include_str!("runner.py"));
        let program =
            program.file("/app/tests", tests).args(["/app/runner.py", module, "/app/tests"]);
        // Tests crash their children on purpose.
        sim.program("python", 1, move |_| program.clone().env("LANG", "C.UTF-8").may_exit());
        sim.faults(Faults::none());
        sim.length(Duration::from_secs(3_600));
    });
}
