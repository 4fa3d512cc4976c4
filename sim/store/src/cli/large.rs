//! `cargo sim large`: runs a thousand whole nodes at rest; see [`crate::measure::large`].

use std::time::Instant;

use super::LargeArguments;
use crate::measure::large::{COMPLETE_WITHIN, Large, LargeResult, Progress, run};
use crate::output::{self, Status};
use starling_harness::sweep::guarded;

/// Runs the cluster, shows the progress, and prints the result.
pub(super) fn large(arguments: &LargeArguments) -> u8 {
    let LargeArguments { nodes, owners, seconds, seed } = *arguments;
    let large = Large { seed, nodes, owners: owners.min(nodes), seconds };
    let started = Instant::now();
    let mut status = Status::default();
    // Clocks show simulated time in there, so this counts simulated seconds.
    let every = if status.is_redrawn() { 1 } else { 10 };
    let show = move |progress: Progress| {
        let Progress { seconds: done, ready } = progress;
        if done % every == 0 {
            status
                .show(&format!("{done} of {seconds} simulated s; {ready} of {nodes} nodes serve"));
        }
        if done == seconds {
            status.clear();
        }
    };
    let mut times = (None, None, 0);
    let mut report = guarded(|| {
        let LargeResult { report, complete, ready, gossip_bytes } = run(large, show);
        times = (complete, ready, gossip_bytes);
        report
    });
    report.real_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
    let proxies = nodes - large.owners;
    output::line(&format!(
        "{nodes} whole nodes ({} owners, {proxies} proxies), seed {seed}",
        large.owners
    ));
    let (complete, ready, bytes) = times;
    let seconds = |time: Option<std::time::Duration>| {
        time.map_or_else(|| "never".to_owned(), |time| format!("{:.1} s", time.as_secs_f64()))
    };
    output::line(&format!("  every node served after               {}", seconds(ready)));
    let allowed = COMPLETE_WITHIN.as_secs();
    output::line(&format!(
        "  every node listed every other as up   {} (allowed: {allowed} s)",
        seconds(complete)
    ));
    output::line(&format!("  gossip that a node sent               {bytes} bytes a second"));
    if !report.explanation().is_empty() {
        output::line(&format!("\n{}\n", report.explanation()));
    }
    output::line(&report.line());
    report.verdict.exit_code()
}
