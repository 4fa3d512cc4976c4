//! Runs a simulation of this test program as its user does.

use std::process::Command;

/// Gives the command `line` to the simulation `test`. Returns its output, and whether it passed.
pub(crate) fn command(test: &str, line: &str) -> (String, bool) {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", test, "--nocapture"]).env("STARLING_SIM", line);
    let output = command.current_dir(folder.path()).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into();
    (text, output.status.success())
}
