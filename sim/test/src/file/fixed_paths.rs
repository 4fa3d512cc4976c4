//! Gives a program the same path on each host, if it is in the project or in a virtual environment.
//!
//! Programs keep their own paths in memory and in files, so another one would change the run. The
//! real path stays visible too.

use std::path::{Path, PathBuf};

use starling_guest::host_files;
use starling_guest::internal::Mount;

use super::locate;
use super::volumes::APP;

/// Has the virtual environments from outside of the project.
const ENVIRONMENTS: &str = "/opt/starling";

/// The path for a guest with these `mounts` to run `program` by. It may add a mount. `None`: the
/// program keeps its path.
pub(super) fn of_program(
    program: &Path,
    project: &Path,
    mounts: &mut Vec<Mount>,
) -> Option<PathBuf> {
    let (folder, name) = (program.parent()?, program.file_name()?);
    let is_of_system = std::env::split_paths(locate::SYSTEM).any(|one| one == folder);
    let is_mounted = Mount::resolve(mounts, program)
        .is_some_and(|(mount, real)| mount.is_volume || real != program);
    if is_of_system || is_mounted {
        return None;
    }
    let folder = host_files::canonical(folder).ok()?;
    let prefix = folder.parent()?;
    // The program may look for that volume beside itself.
    if mounts.iter().any(|one| one.is_volume && one.target.starts_with(prefix)) {
        return None;
    }
    let fixed = match folder.strip_prefix(project) {
        Ok(rest) => Path::new(APP).join(rest),
        Err(_) if host_files::is_file(&prefix.join("pyvenv.cfg")) => {
            mount(prefix, mounts).join(folder.file_name()?)
        }
        Err(_) => return None,
    };
    let (_, real) = Mount::resolve(mounts, &fixed.join(name))?;
    (real == folder.join(name)).then(|| fixed.join(name))
}

/// Mounts a virtual environment, unless it is mounted. Returns its target.
fn mount(environment: &Path, mounts: &mut Vec<Mount>) -> PathBuf {
    let known = Vec::from_iter(mounts.iter().filter(|one| one.target.starts_with(ENVIRONMENTS)));
    if let Some(same) = known.iter().find(|one| one.source == environment) {
        return same.target.clone();
    }
    let target = Path::new(ENVIRONMENTS).join(format!("venv-{}", known.len() + 1));
    mounts.insert(0, Mount::new(environment.to_owned(), target.clone(), false));
    target
}
