//! Writes the start of a line for a shell: a copy of the task's directory from which no way leads
//! to the real files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use starling_harness::internal::plain;
use starling_text::shell::quote;

use crate::file::task::Task;

/// The home directory of a guest.
const HOME: &str = "/data";

/// With more links to mend, nobody would read the line before running it.
const LINKS_MAX: usize = 20;

/// What an undisturbed run has done.
#[derive(Default)]
pub(super) struct Usual {
    /// The paths in its calls.
    pub(super) paths: BTreeSet<PathBuf>,
    /// A file outside of the directory that the command names, and that it has written.
    pub(super) foreign_file: Option<PathBuf>,
}

impl Usual {
    pub(super) fn uses_home(&self) -> bool {
        self.paths.iter().any(|path| path.starts_with(HOME))
    }
}

/// The line that runs `command` in such a copy. The error says why there is none.
pub(super) fn line(task: &Task, usual: &Usual, command: &str) -> Result<String, String> {
    if let Some(path) = &usual.foreign_file {
        let path = plain(path.as_os_str().as_encoded_bytes());
        return Err(format!("the command writes {path}, which is outside of the directory"));
    }
    if task.escapes.links.len() > LINKS_MAX {
        return Err(format!("over {LINKS_MAX} symbolic links lead out of the directory"));
    }
    let mut steps = vec![
        "cd \"$(mktemp -d)\"".to_owned(),
        format!("cp -a {} .", word(&task.project.join("."))),
    ];
    for (link, end) in &task.escapes.links {
        let link = word(&Path::new(".").join(link));
        steps.push(match end {
            Some(end) => format!("ln -sfn \"$PWD\"/{} {link}", word(end)),
            None => format!("rm {link}"),
        });
    }

    // The command may follow a real path in a file that it opens. That path must show the copy.
    let mut names = usual.paths.iter().filter_map(|path| path.file_name());
    if names.any(|name| task.escapes.mentions.contains(name)) {
        let project = word(&task.project);
        let covered = format!("mount --bind . {project} && cd {project} && {command}");
        steps.push(format!("unshare -rm bash -c {}", quote(&covered)));
    } else {
        steps.push(command.to_owned());
    }
    Ok(steps.join(" && "))
}

fn word(path: &Path) -> String {
    quote(&path.to_string_lossy())
}
