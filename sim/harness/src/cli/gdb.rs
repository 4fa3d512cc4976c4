//! `replay --gdb`: starts this program again under gdb.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use super::CommandError;
use super::replay::node_called;
use crate::plan::Plan;
use crate::runner::save;

/// It is set in the program that gdb starts.
const INSIDE: &str = "STARLING_UNDER_GDB";

static SCRIPT: OnceLock<&str> = OnceLock::new();

/// Enables the flag, with commands for gdb that define `guest NAME`.
pub fn debug_with(script: &'static str) {
    SCRIPT.get_or_init(|| script);
}

/// Returns without an error only under gdb, whose commands go to a file in `folder`.
pub(super) fn enter(plan: &impl Plan, machine: &str, folder: &Path) -> Result<(), CommandError> {
    let why = "--gdb is for `starling-test`. For a `Sim` test, see sim/docs/guests.md";
    let script = SCRIPT.get().ok_or_else(|| CommandError::Flag(why.to_owned()))?;
    let name = plan.stage().machine_name(node_called(&plan.stage(), machine)?);
    if std::env::var_os(INSIDE).is_some() {
        return Ok(());
    } else if crate::host::launch::is_emulated() {
        return Err(CommandError::Flag("--gdb does not work under qemu-user".to_owned()));
    }
    let hint = "Type `run`. For a breakpoint, type `break FUNCTION` first.";
    let (file, commands) = (
        folder.join(format!("{name}.gdb")),
        format!("{script}guest {name}\nset follow-fork-mode parent\necho {hint}\\n\n"),
    );
    save(&file, &commands).map_err(|error| CommandError::Output(file.clone(), error))?;
    let mut gdb = Command::new("gdb");
    gdb.args(["-q", "-x"])
        .arg(file)
        .arg("--args")
        .arg(std::env::current_exe().map_err(CommandError::System)?);
    let error = gdb.args(std::env::args_os().skip(1)).env(INSIDE, "1").exec();
    Err(CommandError::Flag(format!("--gdb cannot start `gdb`: {error}")))
}
