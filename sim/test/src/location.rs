//! Which files a command reads.

use std::ffi::OsString;
use std::io::Read as _;
use std::path::{Path, PathBuf};

const OWN: [&str; 2] = ["starling.yml", "starling.yaml"];
/// In the order in which Compose prefers them.
const COMPOSE: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// The first bytes of such files.
pub(crate) const GZIP: &[u8] = b"\x1f\x8b";
pub(crate) const ZIP: &[u8] = b"PK\x03\x04";

// The options that all commands share.
#[derive(Debug, clap::Args)]
pub(crate) struct Location {
    /// The file, or its folder; default: starling.yml, or else compose.yaml. Plans and reports go
    /// beside it. Each further -f overrides the files before it. It may also be a bundle.
    #[arg(short, long, global = true, display_order = 100)]
    file: Vec<PathBuf>,
    /// Also runs the services with this profile.
    #[arg(long, global = true, display_order = 101)]
    pub(crate) profile: Vec<String>,
}

impl Location {
    pub(crate) fn of(file: PathBuf) -> Self {
        Self { file: vec![file], profile: Vec::new() }
    }

    /// Without `-f`, a `plan` of a command has the file that was saved beside it.
    pub(crate) fn follow_plan(&mut self, plan: Option<&str>) {
        let plan = plan.map(Path::new).filter(|plan| self.file.is_empty() && plan.is_file());
        let saved = plan.map(|plan| plan.with_file_name(crate::one_line::FILE));
        self.file.extend(saved.filter(|saved| saved.is_file()));
    }

    /// Adds the options that stand before the command. clap drops those if the same option also
    /// stands behind it.
    pub(crate) fn prepend(&mut self, leading: Self) {
        if self.file != leading.file {
            self.file.splice(..0, leading.file);
        }
        if self.profile != leading.profile {
            self.profile.splice(..0, leading.profile);
        }
    }

    /// The location of the bundle that a command names as its `plan`, or else with `-f`.
    pub(crate) fn bundle(&self, plan: Option<&str>) -> Option<Self> {
        let mut named = plan.map(PathBuf::from).into_iter().chain(self.file.first().cloned());
        Some(Self { file: vec![named.find(|path| is_archive(path))?], profile: Vec::new() })
    }

    /// The file that `-f` names, or else the `starling.yml`, even if there is none.
    pub(crate) fn own(&self) -> PathBuf {
        match self.file.first() {
            Some(path) if !path.is_dir() => path.clone(),
            folder => {
                let folder = folder.cloned().unwrap_or_default();
                first(&folder, &OWN).unwrap_or(folder.join(OWN[0]))
            }
        }
    }

    /// The files to read, and at least one.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        let own = self.own();
        let is_chosen = own.exists() || self.file.first() == Some(&own);
        let found = Some(compose_files(&own.with_file_name("")))
            .filter(|all| !is_chosen && !all.is_empty());
        found.unwrap_or(vec![own]).into_iter().chain(self.file.iter().skip(1).cloned()).collect()
    }

    /// These options as they are typed.
    pub(crate) fn words(&self) -> Vec<OsString> {
        let files = self.file.iter().flat_map(|file| ["-f".into(), file.into()]);
        files
            .chain(self.profile.iter().flat_map(|name| ["--profile".into(), name.into()]))
            .collect()
    }
}

/// The files that Compose reads in `folder`.
pub(crate) fn compose_files(folder: &Path) -> Vec<PathBuf> {
    match std::env::var_os("COMPOSE_FILE").filter(|list| !list.is_empty()) {
        Some(list) => std::env::split_paths(&list).map(|path| folder.join(path)).collect(),
        None => [COMPOSE, OVERRIDES].iter().map_while(|names| first(folder, names)).collect(),
    }
}

/// True if the name or the first bytes of a file are those of an archive.
fn is_archive(path: &Path) -> bool {
    const TAR_MARK_AT: usize = 257;
    if !path.is_dir() && path.extension().is_some_and(|end| end == "gz") {
        return true;
    }
    let mut head = Vec::new();
    // A pipe could not be read again.
    if !path.is_file()
        || std::fs::File::open(path).and_then(|file| file.take(512).read_to_end(&mut head)).is_err()
    {
        return false;
    }
    let is_tar =
        head.contains(&0) && head.get(TAR_MARK_AT..).is_some_and(|rest| rest.starts_with(b"ustar"));
    is_tar || head.starts_with(GZIP) || head.starts_with(ZIP)
}

fn first(folder: &Path, names: &[&str]) -> Option<PathBuf> {
    names.iter().map(|name| folder.join(name)).find(|path| path.exists())
}
