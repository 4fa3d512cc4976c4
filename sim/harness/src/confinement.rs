//! Lets a program restrict each process in which a plan runs.
//!
//! The harness only picks the moment: before the run, while the process has one thread. The parent
//! of a sweep stays free, and writes the plans and pages.

use std::path::{Path, PathBuf};
use std::sync::{Once, OnceLock};

/// Restricts the process for good. It gets the paths to read, and perhaps a folder to write to.
type Restrict = fn(&[PathBuf], Option<&Path>);

static RULES: OnceLock<(Vec<PathBuf>, Restrict)> = OnceLock::new();

/// Makes all later runs call `restrict` first. The paths have no symbolic links.
pub fn confine_runs(readable: Vec<PathBuf>, restrict: Restrict) {
    RULES.get_or_init(|| (readable, restrict));
}

/// True if a process can neither fork nor write once it has run a plan.
pub(crate) fn is_arranged() -> bool {
    RULES.get().is_some()
}

/// Only the first call in a process counts.
pub(crate) fn enter(writable: Option<&Path>) {
    static ENTERED: Once = Once::new();
    if let Some((readable, restrict)) = RULES.get() {
        ENTERED.call_once(|| restrict(readable, writable));
    }
}

/// False for a file that no run can have read, whatever its report says.
pub fn allows(path: &Path) -> bool {
    RULES.get().is_none_or(|(readable, _)| {
        path.canonicalize().is_ok_and(|path| readable.iter().any(|root| path.starts_with(root)))
    })
}
