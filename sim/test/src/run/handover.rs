//! Fetches the images, and then starts this program again for the runs.
//!
//! A guest can read all memory of its run. After `exec`, that holds no registry login and no
//! variable that the files do not name. The new program reads the files again, with their images.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::env;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde::{Deserialize, Serialize};
use starling_harness::host::launch;
use starling_harness::output::{self, Status};
use starling_harness::report::Verdict;
use starling_harness::{sweep, twins};
use starling_image::{Source, Store, Version};

use crate::Images;
use crate::file::images::Wanted;
use crate::file::text::shown;
use crate::file::{File, Given};

const VARIABLE: &str = "STARLING_HANDOVER";
/// The variables that this program or its emulator reads.
const KEPT: [&str; 11] = [
    "CARGO_PKG_NAME",
    "COMPOSE_FILE",
    "HOME",
    "LD_LIBRARY_PATH",
    "PATH",
    "QEMU_CPU",
    "QEMU_LD_PREFIX",
    "RUST_BACKTRACE",
    "TERM",
    twins::ELSEWHERE,
    twins::LEAK,
];

/// What the first program has found out for the second.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Handover {
    cache: PathBuf,
    digests: BTreeMap<String, String>,
    shims: BTreeMap<PathBuf, Option<PathBuf>>,
    /// The folder of an unpacked bundle, which has all of that itself.
    bundle: Option<PathBuf>,
}

impl Handover {
    /// `None`: this is the first program.
    pub(crate) fn received() -> Option<Self> {
        serde_json::from_str(&env::var(VARIABLE).ok()?).ok()
    }

    pub(super) fn of_bundle(folder: PathBuf) -> Self {
        Self { bundle: Some(folder), ..Self::default() }
    }

    pub(super) fn into_bundle(self) -> Option<PathBuf> {
        self.bundle
    }

    /// True if `plan` is a file that has recorded images.
    pub(crate) fn has_recorded_images(plan: &str) -> bool {
        recorded(plan).is_some()
    }

    pub(crate) fn add_to(&self, given: &mut Given) -> Result<(), String> {
        let store = Store::open(&self.cache).map_err(|error| error.to_string())?;
        for (name, digest) in &self.digests {
            let image = store
                .get(digest)
                .ok_or_else(|| format!("{digest} has left the cache: try again"))?;
            given.images.insert(name.clone(), image.into());
        }
        given.shims.clone_from(&self.shims);
        Ok(())
    }

    /// Gets all images into the cache. `None`: it has said what is wrong.
    pub(crate) fn fetch(
        file: &File,
        path: &Path,
        choice: Option<Images>,
        plan: Option<&str>,
    ) -> Option<Self> {
        let (cache, recorded) = (cache(path), plan.and_then(recorded).unwrap_or_default());
        if choice == Some(Images::Recorded) && recorded.is_empty() {
            output::notice("`--images recorded` needs the file of a plan that has images");
            return None;
        }
        let unusable = |error| {
            output::notice(&format!(
                "cannot keep images in {error}. Name another folder in STARLING_CACHE"
            ))
        };
        let (store, mut digests) = (Store::open(&cache).map_err(unusable).ok()?, BTreeMap::new());
        for wanted in &file.images {
            match fetch(&store, wanted, choice, recorded.get(&wanted.name)) {
                Ok(digest) => drop(digests.insert(wanted.name.clone(), digest)),
                Err(why) => output::notice(&format!(
                    "{}: {}",
                    wanted.problem.in_file(path),
                    Vec::from_iter(why.lines().take(30).map(shown)).join("\n")
                )),
            }
        }
        (digests.len() == file.images.len()).then(|| Self {
            cache,
            digests,
            shims: file.shims.clone(),
            bundle: None,
        })
    }

    /// Returns only if that fails, with the exit code.
    pub(crate) fn restart(self, file: &File, keeps_input: bool) -> u8 {
        super::confinement::gaps().for_each(|gap| output::notice(&format!("warning    {gap}")));
        let error = launch::own_command().and_then(|mut command| {
            let names = KEPT.into_iter().chain(file.inherited.iter().map(String::as_str));
            command.args(env::args_os().skip(1)).stdin(if keeps_input {
                Stdio::inherit()
            } else {
                Stdio::null()
            });
            command.env_clear().envs(names.filter_map(|name| Some((name, env::var_os(name)?))));
            sweep::close_on_exec();
            Ok(command.env(VARIABLE, serde_json::to_string(&self)?).exec())
        });
        output::notice(&format!("cannot start the runs: {}", error.unwrap_or_else(|error| error)));
        Verdict::Harness.exit_code()
    }
}

/// Returns the digest of the image, and prints it.
fn fetch(
    store: &Store,
    Wanted { name, source, may_pull, .. }: &Wanted,
    choice: Option<Images>,
    recorded: Option<&String>,
) -> Result<String, String> {
    // A build or an archive has the user's code, and a replay must show whether a fix works.
    let version = match (choice, recorded, source) {
        (Some(Images::Latest), ..) => Version::Pulled,
        (Some(Images::Recorded), Some(digest), _) | (None, Some(digest), Source::Named(_)) => {
            Version::Exact(digest)
        }
        _ => Version::Current,
    };
    let is_cached = matches!(version, Version::Exact(digest) if store.get(digest).is_some());
    let is_named = matches!(source, Source::Named(_));
    let stays_exact =
        matches!(version, Version::Exact(_)) && (is_cached || !is_named || choice.is_some());
    let version = if *may_pull || stays_exact { version } else { Version::Local };
    let status = RefCell::new(Status::default());
    let progress = |text: &str| {
        status
            .borrow_mut()
            .update(|| shown(&format!("image      {name}: {text}")).chars().take(79).collect())
    };
    let fetched = store.fetch(source, version, &progress);
    status.borrow_mut().clear();
    let is_exact = matches!(version, Version::Exact(_));
    let advice =
        if is_exact { "\nThe plan has recorded it. `--images current` takes today's" } else { "" };
    let digest = fetched.map_err(|error| format!("{error}{advice}"))?.digest;
    let remark = if is_exact {
        ", from the plan: see `--images current`"
    } else if matches!(source, Source::Build(build) if build.name.is_some() && !Store::can_build())
    {
        ", from its `image`, since there is no builder"
    } else if recorded.is_some_and(|old| *old != digest) {
        ", not the plan's: see `--images recorded`"
    } else {
        ""
    };
    output::notice(&format!("image      {} is {digest}{remark}", shown(name)));
    Ok(digest)
}

/// The digests in the file of a plan. The harness says what is wrong with one.
fn recorded(plan: &str) -> Option<BTreeMap<String, String>> {
    let text =
        std::fs::read_to_string(Some(Path::new(plan)).filter(|path| path.is_file())?).ok()?;
    let plan: serde_json::Value = serde_json::from_str(text.trim_start_matches('\u{feff}')).ok()?;
    Deserialize::deserialize(&plan["images"]).ok()
}

fn cache(file: &Path) -> PathBuf {
    let places =
        [("STARLING_CACHE", ""), ("XDG_CACHE_HOME", "starling"), ("HOME", ".cache/starling")];
    let found = places.iter().find_map(|(name, rest)| {
        Some(Path::new(&env::var_os(name).filter(|path| !path.is_empty())?).join(rest))
    });
    found.unwrap_or_else(|| file.with_file_name("target"))
}
