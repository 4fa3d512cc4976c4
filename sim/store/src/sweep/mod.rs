//! What sweeps of Starling add to those of the [harness](starling_harness::sweep): figures, and
//! floors for the checks.

pub(crate) mod figures;
pub(crate) mod floors;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use starling_harness::report::{Outcomes, Report, Verdict};
    use starling_harness::subject::{Catalog, Subject as _};
    use starling_harness::sweep::{Figures as _, Summary};

    use super::figures::Figures;
    use crate::plan::StoreFault;
    use crate::subject::Store;

    fn report(verdict: Verdict, digest: &str) -> Report {
        let mut report = Report::new(verdict);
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
        let catalog = Catalog {
            faults: StoreFault::NAMES.into(),
            events: vec!["hint_stored".to_owned(), "read_repair".to_owned()],
            ..Catalog::default()
        };
        let mut summary = Summary::expecting(&catalog);
        let mut figures = Figures::default();
        for (run, report) in [
            ("17", report(Verdict::Ok, "aa")),
            ("18", report(Verdict::Liveness, "bb")),
            ("19", report(Verdict::Safety, "cc")),
        ] {
            summary.add(run, &report);
            figures.add(&report);
        }
        insta::assert_snapshot!(summary.render(&figures.render(), Duration::from_millis(500), 2));
    }

    #[test]
    fn the_brief_page_fits_a_screen() {
        let mut summary = Summary::expecting(&Store::default().catalog());
        let mut report = report(Verdict::Ok, "aa");
        report.faults.extend(StoreFault::NAMES.map(|name| (name.to_owned(), 999)));
        report.events.insert("checked:stale-read".to_owned(), 5);
        summary.add("17", &report);
        let page = summary.render_brief(Duration::from_secs(1), 2);
        assert!(page.lines().count() <= 18 && page.lines().all(|line| line.len() <= 100), "{page}");
        for name in crate::oracle::Invariant::ALL.map(|one| one.name()).into_iter().chain([
            "invariants stale-read\n",
            "5 checked, 0 exempt",
            " more kinds\n",
        ]) {
            assert!(page.contains(name), "{name} is not in {page}");
        }
        assert!(page.ends_with("runs       1: all ok\n"), "{page}");
    }
}
