//! `cargo sim import`: makes a plan from the tar file of `starling debug`.

use std::fs::File;

use crate::import::{Bundle, import};
use crate::output;

use super::{CommandError, ImportArguments};

/// Prints the plan, and on stderr what it has of the incident and what not.
pub(super) fn run(arguments: &ImportArguments) -> Result<u8, CommandError> {
    let path = &arguments.bundle;
    let file = File::open(path)
        .map_err(|error| CommandError::NotFound(path.display().to_string(), error))?;
    let wrong = |error| CommandError::Bundle(path.clone(), error);
    let imported = import(&Bundle::read(file).map_err(wrong)?, arguments.last).map_err(wrong)?;
    imported.notes.iter().for_each(|note| output::notice(note));
    output::line(imported.plan.to_json().trim_end());
    Ok(0)
}
