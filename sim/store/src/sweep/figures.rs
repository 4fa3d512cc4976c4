//! What a sweep of Starling measures: the failure detector, and the time until replicas are equal.

use std::collections::BTreeMap;

use starling_harness::report::Report;

use crate::quality::{Quality, percentile};
use crate::report::Measured;

/// The figures of many runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Figures {
    detector: Quality,
    /// The times until replicas were equal, one for each run, by the period of anti-entropy.
    converged_ms: BTreeMap<u64, Vec<u64>>,
}

impl starling_harness::sweep::Figures for Figures {
    fn add(&mut self, report: &Report) {
        let Measured { detector, converged_ms, period_ms, .. } = Measured::of(report);
        self.detector.add(&detector);
        self.converged_ms.entry(period_ms).or_default().extend(converged_ms);
    }

    fn render(&self) -> String {
        let mut page = String::new();
        if !self.detector.is_empty() {
            page += &format!("\n{}\n", self.detector.render().trim_end());
        }
        let all: Vec<u64> = self.converged_ms.values().flatten().copied().collect();
        let Some(times) = times_to_be_equal(&all) else { return page };
        page += &format!("\nequal      after the faults: {times}\n");
        for (period_ms, times) in self.converged_ms.iter().filter(|_| self.converged_ms.len() > 1) {
            let Some(times) = times_to_be_equal(times) else { continue };
            page += &format!("           {:>5.1} s a period: {times}\n", *period_ms as f64 / 1e3);
        }
        page
    }
}

/// Times in words; `None`: there are none.
fn times_to_be_equal(ms: &[u64]) -> Option<String> {
    let seconds = |percent| percentile(ms, percent).map(|ms| ms as f64 / 1e3);
    let half = seconds(50)?;
    let most = seconds(99)?;
    let last = seconds(100)?;
    let runs = ms.len();
    Some(format!("p50 {half:.1} s, p99 {most:.1} s, slowest {last:.1} s of {runs} runs"))
}
