//! Finds what a path runs: on `PATH`, and through the first line of a script.

use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::FileExt as _;

use libc::ENOEXEC;
use starling_harness::twins::from_first_folder;
use starling_world::fence;

use super::function::Function;
use super::process::Process;
use crate::host_files;
use crate::linux::fs::host::Executable;
use crate::linux::{Error, Result, errno, require};
use crate::program::{Code, Program};

/// The `PATH` of a guest that sets none.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Linux reads this much of a script, and follows this many of them to an executable.
const FIRST_LINE_BYTES: usize = 256;
const SCRIPTS_MAX: usize = 5;

/// What `execve` gets.
pub(crate) struct Command {
    pub(crate) path: Vec<u8>,
    pub(crate) arguments: Vec<Vec<u8>>,
    pub(crate) environment: Vec<Vec<u8>>,
    /// It runs in place of the executable's `main`.
    pub(crate) function: Option<Function>,
}

impl Command {
    /// The command that starts `program` on the machine `name`.
    pub(crate) fn of(program: &Program, name: &str) -> std::io::Result<Self> {
        let (path, function) = match &program.code {
            Code::Executable(path) => (path.clone(), None),
            Code::Function(function) => (std::env::current_exe()?, Some(*function)),
        };
        let path = path.into_os_string().into_vec();
        let first = if function.is_some() { name.into() } else { path.clone() };
        let first = program.extras.first_argument.clone().map_or(first, String::into_bytes);
        let name = program.extras.hostname.as_deref().unwrap_or(name);
        let others = program.arguments.iter().map(|argument| argument.clone().into_bytes());
        let mut environment = program.environment.clone();
        for (variable, value) in [("HOME", "/data"), ("HOSTNAME", name), ("PATH", PATH)] {
            environment.entry(variable.to_owned()).or_insert_with(|| value.to_owned());
        }
        let environment =
            environment.iter().map(|(name, value)| format!("{name}={value}").into()).collect();
        Ok(Self {
            path,
            arguments: [first].into_iter().chain(others).collect(),
            environment,
            function,
        })
    }

    /// Looks for a bare name on the `PATH` of `process`.
    pub(super) fn search(&mut self, process: &Process) {
        let folders =
            process.program.environment.get("PATH").map_or(PATH, String::as_str).split(':');
        let mut paths = folders.map(|folder| [folder.as_bytes(), b"/", &self.path].concat());
        if let Some(path) =
            paths.find(|path| !self.path.contains(&b'/') && open(process, path).is_ok())
        {
            self.path = path;
        }
    }

    /// Opens the ELF file that runs, and returns it with its canonical path. Each script puts its
    /// interpreter in front of the arguments.
    pub(crate) fn open(&mut self, process: &Process) -> Result<Executable> {
        let mut path = self.path.clone();
        for _ in 0..=SCRIPTS_MAX {
            let found = open(process, &path)?;
            let mut head = [0; FIRST_LINE_BYTES];
            found.file.read_at(&mut head, 0)?;
            let Some(line) = head.strip_prefix(b"#!") else { return Ok(found) };
            let words = interpreter(line)?;
            let script = std::mem::replace(&mut path, words[0].clone());
            self.arguments.splice(..self.arguments.len().min(1), words.into_iter().chain([script]));
        }
        errno(libc::ELOOP)
    }
}

pub(crate) use crate::linux::fs::host::executable as open;

/// The interpreter on the first line of a script, and its one argument if it has one.
fn interpreter(head: &[u8]) -> Result<Vec<Vec<u8>>> {
    let is_blank = |byte: &u8| b" \t".contains(byte);
    let trim = |text: &[u8]| {
        let start = text.iter().position(|byte| !is_blank(byte)).unwrap_or(0);
        text[start..text.iter().rposition(|byte| !is_blank(byte)).map_or(0, |at| at + 1)].to_vec()
    };
    let end = head.iter().position(|byte| b"\n\0".contains(byte));
    let line = trim(&head[..end.unwrap_or(head.len())]);
    let blank = line.iter().position(is_blank);
    // Only the argument may be cut short.
    blank.or(end).ok_or(Error::Errno(ENOEXEC))?;
    require(!line.is_empty(), ENOEXEC)?;
    let (name, argument) = line.split_at(blank.unwrap_or(line.len()));
    Ok([name.to_vec(), trim(argument)].into_iter().filter(|word| !word.is_empty()).collect())
}

/// `None`: it is a function.
pub(crate) fn path_of(program: &Program) -> Option<&std::path::Path> {
    if let Code::Executable(path) = &program.code { Some(path) } else { None }
}

/// Makes the path of the executable absolute. A bare name that is no file in the test's folder is
/// looked for in the `PATH` of the program, or else in that of the test and in the default.
pub(super) fn locate(program: &mut Program) {
    let (Code::Executable(path), None) = (&mut program.code, &program.extras.root) else { return };
    let folders = program.environment.get("PATH").cloned().unwrap_or_else(|| {
        std::env::var("PATH").map_or_else(|_| PATH.to_owned(), |own| format!("{own}:{PATH}"))
    });
    fence::lifted(|| {
        let own = from_first_folder(path);
        let is_bare = !path.as_os_str().as_bytes().contains(&b'/') && !host_files::is_file(&own);
        let found = match is_bare {
            true => std::env::split_paths(&folders)
                .map(|folder| from_first_folder(&folder.join(&path)))
                .find(|path| host_files::is_executable(path)),
            false => Some(own),
        };
        if let Some(found) = found.and_then(|found| std::path::absolute(found).ok()) {
            *path = found;
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_has_an_interpreter_and_at_most_one_argument() {
        let words = |line: &str| {
            let words = interpreter(line.as_bytes()).ok()?;
            Some(String::from_utf8(words.join(&b'|')).unwrap())
        };
        assert_eq!(words("/bin/sh\necho a").unwrap(), "/bin/sh");
        assert_eq!(words(" /bin/env\t-S a  b \n").unwrap(), "/bin/env|-S a  b");
        assert_eq!(words("/bin/sh -cut").unwrap(), "/bin/sh|-cut");
        assert_eq!([words(" \n/bin/sh"), words("/bin/cut")], [None, None]);
    }
}
