//! Runs the README's commands for the store, and checks the command lines on the other pages.
//!
//! The simulator's own tests cover `cargo sim`.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use starling_tests::needs;

use super::{commands, path, read};
use crate::free_row;

/// `starling dev`. Its nodes stop when it ends.
struct Dev(Child);

impl Drop for Dev {
    fn drop(&mut self) {
        self.0.kill().unwrap_or_default();
        let _ended = self.0.wait();
    }
}

/// Returns the lines of all shell blocks in a page.
fn shell_lines(page: &str) -> impl Iterator<Item = &str> {
    page.split("```sh\n").skip(1).flat_map(|rest| rest.split("```").next().unwrap().lines())
}

#[test]
fn readme_commands_print_what_it_says() {
    run_commands("README.md");
}

#[test]
fn getting_started_prints_what_it_says() {
    run_commands("node/docs/getting-started.md");
}

/// Runs the commands of a page, from `starling dev` on.
///
/// A comment `# → TEXT` says that the command prints TEXT. `…` stands for anything.
fn run_commands(page: &str) {
    if needs::CURL.is_missing() {
        return;
    }
    let text = read(page);
    let mut lines = shell_lines(&text);
    assert!(lines.any(|line| line.starts_with("starling dev ")));

    let (folder, port) = (tempfile::tempdir().unwrap(), free_row(3));
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    command.args(["dev", "--port", &port.to_string()]).current_dir(folder.path());
    // No request may fail because the machine is busy.
    command.env("STARLING_TIMEOUTS__REQUEST_MS", "60000");
    let mut dev = Dev(command.stdout(Stdio::piped()).spawn().unwrap());
    let mut printed = BufReader::new(dev.0.stdout.take().unwrap()).lines();
    assert!(printed.any(|line| line.unwrap().starts_with("Ctrl-C")), "starling dev has ended");

    // One shell runs all lines, since they share variables. A zero byte ends each one's output.
    let lines: Vec<&str> = lines.collect();
    let mut script = format!("starling() {{ \"$0\" \"$@\" --node 127.0.0.1:{port}; }}\n");
    script += &lines.join("\nprintf '\\0'\n");
    for at in 0..3 {
        let address = format!("127.0.0.1:{}", port + at);
        script = script.replace(&format!("localhost:{}", 8001 + at), &address);
    }
    let mut shell = Command::new("sh");
    shell.args(["-ec", &script, env!("CARGO_BIN_EXE_starling")]).env("no_proxy", "127.0.0.1");
    let done = shell.current_dir(folder.path()).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let outputs = String::from_utf8(done.stdout).unwrap();
    assert_eq!(outputs.split('\0').count(), lines.len());
    for (line, output) in lines.iter().zip(outputs.split('\0')) {
        let expected = match line.split_once("# → ") {
            Some((_, expected)) => expected,
            None if line.starts_with("curl ") => "\"acks\"",
            None => continue,
        };
        assert!(expected.split('…').all(|part| output.contains(part.trim())), "{line}\n{output}");
    }
}

#[test]
fn cargo_commands_of_the_readme_exist() {
    let aliases = read(".cargo/config.toml");
    for line in shell_lines(&read("README.md")) {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["cargo", "install", "--locked", "--path", package, ..] => {
                assert!(path(package).join("src/main.rs").exists(), "{line}");
            }
            ["cargo", alias, ..] => assert!(aliases.contains(&format!("\n{alias} = ")), "{line}"),
            _ => {}
        }
    }
}

#[test]
fn pages_use_commands_and_flags_that_exist() {
    let commands = commands("");
    let mut checked = 0;
    let pages = std::fs::read_dir(path("node/docs")).unwrap().map(|page| page.unwrap().path());
    for page in pages.filter(|page| page.extension().is_some_and(|e| e == "md")) {
        let text = std::fs::read_to_string(&page).unwrap().replace("\\\n", " ");
        for line in shell_lines(&text).filter_map(|line| line.strip_prefix("starling ")) {
            let line = format!("{} ", line.split(['#', '|', '&', ';']).next().unwrap());
            let found = commands.iter().rfind(|(name, _)| line.starts_with(&format!("{name} ")));
            let (_, help) = found.unwrap_or_else(|| panic!("{}: {line}", page.display()));
            for flag in line.split([' ', '=']).filter(|word| word.starts_with("--")) {
                let is_known = help.split_whitespace().any(|word| word == flag);
                assert!(is_known, "{}: {line}: there is no {flag}", page.display());
            }
            checked += 1;
        }
    }
    assert!(checked > 20, "only {checked} commands were found");
}
