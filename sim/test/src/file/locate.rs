//! Finds installed programs, as the user's shell would.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use starling_guest::host_files;

/// The folders that every guest has on its `PATH`.
pub(super) const SYSTEM: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Their shims only choose a program, from files that no guest can read.
const VERSION_MANAGERS: [&str; 7] = ["asdf", "goenv", "jenv", "mise", "nodenv", "pyenv", "rbenv"];

/// The programs behind the shims that were asked for.
#[derive(Default)]
pub(super) struct Shims(pub(super) RefCell<BTreeMap<PathBuf, Option<PathBuf>>>);

impl Shims {
    /// The program that `path` runs in `folder`: itself, unless it is a shim. `None`: it runs none.
    pub(super) fn resolve(&self, path: PathBuf, folder: &Path) -> Option<PathBuf> {
        let root = path.parent().filter(|shims| shims.ends_with("shims")).and_then(Path::parent);
        let name = root.and_then(Path::file_name).unwrap_or_default().to_string_lossy();
        let manager = name.trim_start_matches('.');
        let Some(root) = root.filter(|_| VERSION_MANAGERS.contains(&manager)) else {
            return Some(path);
        };
        let ask = || {
            // A bundle has its answers, and must start no program of this host.
            if host_files::replacement().is_some() {
                return None;
            }
            let own = Some(root.join("bin").join(manager)).filter(|own| host_files::exists(own));
            let mut which = Command::new(own.unwrap_or(manager.into()));
            let output =
                which.arg("which").arg(path.file_name()?).current_dir(folder).output().ok()?;
            let found = PathBuf::from(String::from_utf8(output.stdout).ok()?.trim());
            host_files::is_executable(&found).then_some(found)
        };
        self.0.borrow_mut().entry(path.clone()).or_insert_with(ask).clone()
    }
}

/// Executables that stand for all in a `folder` of `PATH`: any one, and the links that lead to
/// other installations, as the interpreter of a virtual environment does.
pub(super) fn representatives(folder: &Path) -> Vec<PathBuf> {
    let mut all: Vec<PathBuf> =
        host_files::names(folder).into_iter().flatten().map(|name| folder.join(name)).collect();
    all.sort();
    let links = all
        .iter()
        .filter(|path| host_files::read_link(path).is_ok_and(|target| target.is_absolute()));
    all.first().into_iter().chain(links.take(16)).cloned().collect()
}

/// The words with which commands of a shell `script` begin, as far as that shows without running
/// it. Of a script in another language, only the interpreter counts.
pub(super) fn commands_in(script: &str) -> BTreeSet<&str> {
    const BEFORE: [&str; 12] = [
        "#!/usr/bin/env",
        "env",
        "exec",
        "nohup",
        "if",
        "then",
        "elif",
        "else",
        "while",
        "until",
        "do",
        "!",
    ];
    let first = script.lines().next().unwrap_or_default();
    let text = if first.starts_with("#!") && !first.contains("sh") { first } else { script };
    let is_name =
        |word: &&str| word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let firsts = text.split(['\n', ';', '&', '|', '(', '`']).filter_map(|command| {
        let mut words = command.split([' ', '\t', ')']).filter(|word| !word.is_empty());
        words.find(|word| !BEFORE.contains(word) && !word.contains('=') && !word.starts_with('-'))
    });
    firsts.filter(is_name).take(1_000).collect()
}
