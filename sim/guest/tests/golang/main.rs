//! Go's own tests of `os`, `net` and `syscall`, with `-short`. Nearly all that pass on the real
//! kernel must pass in a guest. It takes minutes, so `cargo test` leaves it out:
//!
//! ```sh
//! RUSTFLAGS='--cfg madsim' cargo test -p starling-guest --test golang -- --nocapture
//! ```
//!
//! It needs Debian's `golang-go`, `ip` and `unshare`: on the real kernel the tests run as a plain
//! user, in a network namespace that has only loopback. `STARLING_GOLANG` may name other packages.
#![cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![expect(clippy::print_stdout, reason = "it prints a table")]

#[path = "../common/suite.rs"]
mod suite;

use std::time::Duration;

use starling_guest::{Guests as _, Program};
use starling_harness::Faults;
use starling_harness::testing::Test;

const RUNNER: &str = include_str!("runner.sh");
const PASSING_PERCENT_MIN: usize = 98;

fn executable(package: &str) -> String {
    format!("{}/{}.test", env!("CARGO_TARGET_TMPDIR"), package.replace('/', "-"))
}

#[test]
fn tests_that_pass_on_the_kernel_pass_in_a_guest() {
    if let Ok(wanted) = std::env::var(suite::WANTED) {
        return simulate(wanted);
    }
    let packages = std::env::var("STARLING_GOLANG").unwrap_or("os net syscall".into());
    suite::compare(&packages, PASSING_PERCENT_MIN, |package| {
        let mut build = std::process::Command::new("/usr/bin/go");
        assert!(
            build
                .args(["test", "-c", "-o", &executable(package), package])
                .status()
                .unwrap()
                .success()
        );
        let isolated =
            r#"ip link set lo up && HOME=$PWD unshare --map-user=1000 --map-group=1000 sh -c "$@""#;
        ["sh", "-c", isolated, "sh", RUNNER, &executable(package), package].map(String::from).into()
    });
}

fn simulate(wanted: String) {
    let path = concat!(module_path!(), "::tests_that_pass_on_the_kernel_pass_in_a_guest");
    Test { path, manifest_folder: env!("CARGO_MANIFEST_DIR"), seeds: 1 }.run(|sim| {
        let tests = executable(wanted.split(' ').next().unwrap());
        let program = Program::new("/bin/sh").args(["-c", &format!("{RUNNER}sleep 4000"), &tests]);
        let program = program.args(wanted.split(' ')).host_path(tests);
        // Tests crash their children on purpose, and many have tight time limits.
        sim.program("go", 1, move |_| program.clone().may_exit().without_preemption());
        sim.faults(Faults::none());
        sim.length(Duration::from_secs(3_600));
    });
}
