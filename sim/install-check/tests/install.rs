//! Real cargo commands on small programs that depend on this crate, as the simulators do.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::process::{Command, Output};

use tempfile::TempDir;

/// A workspace with the packages `starling-sim` in `sim/`, and `service` in `service/`.
fn workspace() -> TempDir {
    let top = tempfile::tempdir().unwrap();
    let write = |path: &str, text: &str| {
        let path = top.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    write("Cargo.toml", "[workspace]\nresolver = '3'\nmembers = ['check', 'service', 'sim']");
    for (directory, name, rest) in [
        ("check", "check", "[build-dependencies]\nshlex = '2'"),
        ("service", "service", "[dependencies]\ncheck.path = '../check'"),
        ("sim", "starling-sim", "[dependencies]\ncheck.path = '../check'"),
    ] {
        let manifest = format!("[package]\nname = '{name}'\nedition = '2024'\n{rest}");
        write(&format!("{directory}/Cargo.toml"), &manifest);
    }
    write("check/build.rs", include_str!("../build.rs"));
    write("check/src/lib.rs", "");
    write("service/src/main.rs", "fn main() {}");
    write("sim/src/main.rs", "fn main() {}");
    write("sim/.cargo/config.toml", include_str!("../../store/.cargo/config.toml"));
    top
}

fn shell(top: &TempDir, line: &str) -> Output {
    let mut shell = Command::new("sh");
    shell.args(["-c", line]).current_dir(top);
    for inherited in ["RUSTFLAGS", "RUSTC_WORKSPACE_WRAPPER", "STARLING_PROGRAM_OF_DIRECTORY"] {
        shell.env_remove(inherited);
    }
    shell.env("CARGO_TARGET_DIR", top.path().join("target")).env("CARGO_TERM_COLOR", "never");
    shell.env("CARGO_INSTALL_ROOT", top.path().join("installed")).output().unwrap()
}

/// Runs `line`, which must be refused. Returns the command that the refusal prints.
fn refused(top: &TempDir, line: &str) -> String {
    let output = shell(top, line);
    let told = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && !top.path().join("installed/bin").exists(), "{told}");
    let printed = told.lines().find_map(|line| line.find("RUSTFLAGS=").map(|at| &line[at..]));
    printed.expect(&told).to_owned()
}

fn assert_passes(top: &TempDir, line: &str) {
    let output = shell(top, line);
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn install_by_path_is_refused_after_a_build_and_the_printed_command_works() {
    let top = workspace();
    assert_passes(&top, "cargo build --offline --release --workspace");
    assert_passes(&top, "cd sim && cargo test --offline install");
    let printed = refused(&top, "cargo --color never install --offline --path sim");
    assert_eq!(
        printed,
        "RUSTFLAGS='--cfg madsim' cargo --color never install --offline --path sim"
    );
    assert_passes(&top, &printed);
    assert!(top.path().join("installed/bin/starling-sim").exists());
}

#[test]
fn install_by_name_is_refused_and_keeps_its_flags_but_another_program_installs() {
    let top = workspace();
    // An install from git or a registry reads no such file either.
    fs::remove_file(top.path().join("sim/.cargo/config.toml")).unwrap();
    let printed =
        refused(&top, "RUSTFLAGS='-C debuginfo=0' cargo install --offline --path sim starling-sim");
    assert!(printed.starts_with("RUSTFLAGS='-C debuginfo=0 --cfg madsim' cargo "), "{printed}");
    assert_passes(&top, "cargo install --offline --path service");
}
