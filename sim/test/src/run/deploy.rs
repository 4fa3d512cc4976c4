//! Tells the harness how a service is deployed, and runs its migration.

use std::time::Duration;

use starling_guest::internal::Child;
use starling_harness::Role;
use starling_harness::report::Finding;
use starling_world::time;

use super::assertions::tapped;
use super::service::planted;
use crate::file::File;
use crate::file::service::Hook;

/// A guest kills itself at the end of its grace period. This is for one that cannot, and includes
/// the default period and the rests of a trusted service.
const STOP_MARGIN: Duration = Duration::from_secs(40);

pub(super) fn describe(role: &mut Role, file: &'static File, place: usize) {
    let service = &file.services[place];
    let variants = || file.mutants.iter().map(|mutant| &mutant.services[place]).chain([service]);
    role.stop_within(variants().map(|one| one.grace).max().unwrap_or_default() + STOP_MARGIN);
    if let Some(most) = service.failing_max {
        role.max_failing(most.into());
    }
    if service.has_zero_downtime {
        role.zero_downtime();
    }
    let steps = variants().filter_map(|one| Some(one.next.as_ref()?.migration.len())).max();
    for step in 0..steps.unwrap_or(0) {
        role.migration(move || migrate(file, place, step));
    }
}

async fn migrate(file: &'static File, place: usize, step: usize) -> Result<(), String> {
    let next = planted(file)[place].next.as_ref();
    let Some(Hook { line, program }) = next.and_then(|next| next.migration.get(step)) else {
        return Ok(());
    };
    let mut child = Child::start(tapped(program), None);
    let what = match time::timeout(file.ready_timeout, child.wait()).await {
        Ok(exit) if exit.code == Some(0) => return Ok(()),
        Ok(exit) => format!("ends with {}", exit.words),
        Err(_) => format!("takes more than the `ready_timeout` of {:?}", file.ready_timeout),
    };
    let finding = Finding::new(format!("its command in line {line} {what}"));
    Err(finding.with_output(child.last_output()).to_string())
}
