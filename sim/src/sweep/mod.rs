//! What sweeps of Starling add to those of the [harness](starling_harness::sweep): figures, and
//! floors for the checks.

pub(crate) mod figures;
pub(crate) mod floors;

pub use starling_harness::sweep::{Options, Progress, alone};

pub use crate::deprecated::sweep::{Finding, Findings, Summary, guarded, sweep};

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use starling_harness::subject::Subject as _;

    use super::*;
    use crate::plan::FaultKind;
    use crate::report::{Outcomes, Report, Verdict};
    use crate::subject::Store;

    fn report(verdict: Verdict, digest: &str) -> Report {
        let mut report = Report::broken(verdict, String::new());
        report.digest = digest.to_owned();
        report.simulated_ms = 60_000;
        report.real_ms = 120;
        report.faults.insert("crash".to_owned(), 3);
        report.events.insert("read_repair".to_owned(), 41);
        report.requests.insert("get".to_owned(), Outcomes { ok: 90, refused: 0, unknown: 10 });
        report.requests.insert("put".to_owned(), Outcomes { ok: 45, refused: 5, unknown: 10 });
        report
    }

    #[test]
    fn the_page_reads_well() {
        let mut summary = Summary::expecting(&FaultKind::NAMES, &["hint_stored", "read_repair"]);
        summary.add("17", &report(Verdict::Ok, "aa"));
        summary.add("18", &report(Verdict::Liveness, "bb"));
        summary.add("19", &report(Verdict::Safety, "cc"));
        insta::assert_snapshot!(summary.render(Duration::from_millis(500), 2));
    }

    #[test]
    fn the_brief_page_fits_a_screen() {
        let mut summary = starling_harness::sweep::Summary::expecting(&Store::default().catalog());
        let mut report = report(Verdict::Ok, "aa");
        report.faults.extend(FaultKind::NAMES.map(|name| (name.to_owned(), 999)));
        report.events.insert("checked:stale-read".to_owned(), 5);
        summary.add("17", &report.into());
        let page = summary.render_brief(Duration::from_secs(1), 2);
        assert!(page.lines().count() <= 18 && page.lines().all(|line| line.len() <= 100), "{page}");
        for name in crate::oracle::names().chain([
            "invariants stale-read\n",
            "5 checked, 0 exempt",
            " more kinds\n",
        ]) {
            assert!(page.contains(name), "{name} is not in {page}");
        }
        assert!(page.ends_with("runs       1: all ok\n"), "{page}");
    }
}
