//! Says whether this host replays the failures of others, by a built-in guest with a known digest.

use std::time::Duration;

use starling_guest::internal::host_probe;
use starling_guest::{Guests as _, Program};
use starling_harness::report::{Report, Verdict};
use starling_harness::subject::{Keeping, Subject as _};
use starling_harness::{Faults, Sim, host, output, sweep};

/// A change of the simulator may change it. The saved plans of guests then have other runs too.
const KNOWN_DIGEST: &str = "ac73d4f67f3f879edb9016e6cfab8826";

/// Each machine draws how it preempts threads, and only some use single steps.
const MACHINES: usize = 4;

const LIMIT: Duration = Duration::from_secs(120);

/// Prints the result. True if this host has the known run.
pub(crate) fn check_host() -> bool {
    let (report, processor) = (run_probe(), host::processor());
    let is_exact = report.digest == KNOWN_DIGEST;
    if is_exact {
        output::line(&format!("host       it replays the failures of other hosts ({processor})"));
    } else if report.verdict == Verdict::Ok {
        output::line(&format!(
            "host       the failures of other hosts may not replay here ({processor})\n  \
             a built-in guest has the digest {}, and not {KNOWN_DIGEST}",
            report.digest
        ));
    } else {
        let explanation = report.explanation();
        let why = explanation.lines().next().unwrap_or_default();
        output::line(&format!("host       it cannot run guests ({processor})\n  {why}"));
    }
    let leaks = Vec::from_iter(report.leaks()).join(", ");
    if !leaks.is_empty() {
        output::line(&format!("  it leaks {leaks}: see sim/docs/limits.md"));
    }
    is_exact
}

fn run_probe() -> Report {
    let sim = Sim::described(|sim| {
        sim.program("probe", MACHINES, |_| Program::new("/probe").file("/probe", host_probe()));
        sim.faults(Faults::none());
        sim.length(Duration::from_secs(20));
    });
    let run = || {
        sweep::mute();
        sweep::guarded(|| sim.run(&sim.draw(1), Keeping::Nothing).0)
    };
    sweep::watched(LIMIT, run, |_| {}).unwrap_or_else(|report| *report)
}
