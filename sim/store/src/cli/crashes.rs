//! `cargo sim crashes`: crashes the storage engine at every point; see `crate::crash`.

use super::CrashArguments;
use crate::crash::{Tally, explore};
use crate::output::{self, Status};
use starling_harness::report::Verdict;

/// Tries the seeds and prints the numbers. Goes on after a finding.
pub(super) fn crashes(arguments: &CrashArguments) -> u8 {
    let (mut status, mut all, mut findings) = (Status::default(), Tally::default(), 0);
    for seed in arguments.seeds.clone() {
        match explore(seed) {
            Ok(tally) => all.add(&tally),
            Err(finding) => {
                status.clear();
                output::line(&finding.to_string());
                findings += 1;
            }
        }
        status.show(&format!("seed {seed}: {} points", all.points()));
    }
    status.clear();
    for (kind, count) in &all.events {
        output::line(&format!("{kind:>28} {count}"));
    }
    output::line(&format!(
        "{} points in {} processes: {} losses of power, {} kills, {} losses of power while \
         opening; {findings} findings",
        all.points(),
        all.processes,
        all.power_losses,
        all.kills,
        all.second_crashes,
    ));
    if findings == 0 { Verdict::Ok.exit_code() } else { Verdict::Safety.exit_code() }
}
