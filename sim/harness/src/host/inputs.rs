//! The real files that a run reads. The plan of a failure has their digests, so that a replay on
//! another machine can name those that differ.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, BufRead as _};
use std::path::Path;
use std::sync::Mutex;

use crate::sync::lock;

use serde::{Deserialize, Serialize};

use super::timed_work::TimedWork;

/// The most files that a run notes, and that a replay names.
const NOTED_MAX: usize = 20_000;
const NAMED_MAX: usize = 20;

/// Digests by the path that a guest sees, which for a folder ends with a slash.
pub type Digests = BTreeMap<String, String>;

/// What one run has read. Files are hashed only on demand.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inputs {
    files: BTreeMap<String, Input>,
    pub(crate) timed_work: Vec<TimedWork>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Input {
    /// Its real path.
    File(String),
    /// The checksum of its names.
    Folder(u32),
    /// Only the shared start has read it.
    Shared(Box<Input>),
}

impl Input {
    fn bare(&self) -> &Self {
        if let Self::Shared(inner) = self { inner } else { self }
    }

    fn digest(&self) -> String {
        match self {
            Self::File(path) => of_file(path).unwrap_or_else(|_| "unreadable".to_owned()),
            Self::Folder(names) => format!("{names:08x}"),
            Self::Shared(inner) => inner.digest(),
        }
    }
}

/// Of the run in this process.
static NOTED: Mutex<Inputs> = Mutex::new(Inputs { files: BTreeMap::new(), timed_work: Vec::new() });

/// Notes that a guest reads the `real` file as `path`.
pub fn note_file(path: &Path, real: &Path) {
    note(path, Input::File(real.to_string_lossy().into()));
}

/// Notes that a guest lists a real folder.
pub fn note_folder(path: &Path, names: BTreeSet<&OsString>) {
    let names: Vec<&[u8]> = names.into_iter().map(|name| name.as_encoded_bytes()).collect();
    note(&path.join(""), Input::Folder(crc32fast::hash(&names.join(&b'/'))));
}

/// Notes a [`TimedWork`] for the plan of a failure.
pub fn note_timed_work(reading: u64, at_ns: u64, seconds: u32) {
    let work = TimedWork { reading, at_ns, seconds };
    lock(&NOTED).timed_work.push(work);
}

fn note(path: &Path, input: Input) {
    let Inputs { files: all, .. } = &mut *lock(&NOTED);
    let mut name = path.to_string_lossy().into_owned();
    // Two machines may have different files at one path.
    while all.get(&name).is_some_and(|known| known.bare() != input.bare()) {
        name += " (another)";
    }
    if all.len() < NOTED_MAX {
        all.insert(name, input);
    }
}

impl Inputs {
    /// Takes what was noted since the last call.
    #[cfg(madsim)]
    pub(crate) fn take() -> Self {
        std::mem::take(&mut lock(&NOTED))
    }

    /// Notes those of a shared start, before the run in this process reads any.
    #[cfg(madsim)]
    pub(crate) fn note_again(&self) {
        lock(&NOTED).timed_work.extend(&self.timed_work);
        self.files
            .iter()
            .for_each(|(name, input)| note(name.as_ref(), Input::Shared(input.clone().into())));
    }

    /// The paths of what the run has read itself.
    pub(crate) fn own_paths(&self) -> impl Iterator<Item = &str> {
        let own = self.files.iter().filter(|(_, input)| !matches!(input, Input::Shared(_)));
        own.map(|(name, _)| name.as_str())
    }

    pub(crate) fn digests(&self) -> Digests {
        self.files.iter().map(|(name, input)| (name.clone(), input.digest())).collect()
    }
}

/// Its CRC-32 and its length.
fn of_file(path: &str) -> io::Result<String> {
    if !crate::confinement::allows(path.as_ref()) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let mut file = io::BufReader::with_capacity(1 << 16, std::fs::File::open(path)?);
    let (mut hasher, mut len) = (crc32fast::Hasher::new(), 0);
    while let count @ 1.. = file.fill_buf()?.len() {
        hasher.update(file.buffer());
        file.consume(count);
        len += count;
    }
    Ok(format!("{:08x}-{len}", hasher.finalize()))
}

/// Lines that say how the files of a replay differ from the `recorded` ones.
pub(crate) fn differences(recorded: &Digests, now: &Digests) -> Vec<String> {
    let line = |what: &str, name: &String| format!("{what:<10} {}", name.escape_debug());
    let changed =
        recorded.iter().filter(|(name, old)| now.get(*name).is_some_and(|new| new != *old));
    let mut lines: Vec<String> = changed.map(|(name, _)| line("changed", name)).collect();
    for (what, one, other) in [("not read", recorded, now), ("also read", now, recorded)] {
        lines.extend(
            one.keys().filter(|name| !other.contains_key(*name)).map(|name| line(what, name)),
        );
    }
    if lines.is_empty() {
        lines.push(
            "no real file differs. `check-determinism` tells whether the run repeats".to_owned(),
        );
    } else if lines.len() > NAMED_MAX {
        let more = lines.split_off(NAMED_MAX).len();
        lines.push(format!("and {more} more files"));
    }
    lines
}
