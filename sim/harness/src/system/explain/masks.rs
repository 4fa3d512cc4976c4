//! Which fields of a report and of a page are free text, and so may have a secret.
//!
//! Names and digests stay as they are, since later runs compare them. The patterns name each field,
//! so that a new one does not compile before it has its place here.

use crate::page::{Story, TraceLine};
use crate::report::{Finding, Report};

/// Data that has free text.
pub(crate) trait Mask {
    /// Replaces the hidden values in it.
    fn mask(&mut self);
}

impl Mask for String {
    fn mask(&mut self) {
        *self = crate::secrets::masked(std::mem::take(self));
    }
}

impl<T: Mask> Mask for Option<T> {
    fn mask(&mut self) {
        if let Some(inner) = self {
            inner.mask();
        }
    }
}

impl<T: Mask> Mask for Vec<T> {
    fn mask(&mut self) {
        for item in self {
            item.mask();
        }
    }
}

impl Mask for TraceLine {
    fn mask(&mut self) {
        let Self { raw, words, keys, at_ns: _, machine: _, epoch: _, place: _, is_detail: _ } =
            self;
        raw.mask();
        words.mask();
        keys.mask();
    }
}

impl Mask for Finding {
    fn mask(&mut self) {
        let Self {
            text,
            variant,
            location,
            key,
            error,
            proof,
            output,
            backtrace,
            invariant: _,
            check: _,
            machine: _,
            requests: _,
            clients: _,
            at_ns: _,
            exit_code: _,
            is_after_faults: _,
            is_waiting: _,
        } = self;
        text.mask();
        variant.mask();
        if let Some(location) = location {
            location.file.mask();
        }
        key.mask();
        error.mask();
        proof.mask();
        output.mask();
        backtrace.mask();
    }
}

impl Mask for Report {
    fn mask(&mut self) {
        let Self {
            findings,
            remarks,
            evidence,
            damage,
            // These were masked when they were decoded.
            steps: _,
            verdict: _,
            stays_whole: _,
            violated: _,
            digest: _,
            simulated_ms: _,
            real_ms: _,
            cpu_ms: _,
            faults: _,
            events: _,
            requests: _,
            mutants: _,
            figures: _,
            inputs: _,
            aimed_ms: _,
            called_ms: _,
            start_ns: _,
            tests: _,
            state: _,
        } = self;
        findings.mask();
        remarks.mask();
        for excerpt in evidence {
            excerpt.title.mask();
            excerpt.lines.mask();
        }
        // Its line for a shell must run as it is.
        if let Some(damage) = damage {
            damage.sentence.mask();
            damage.caveats.mask();
        }
    }
}

impl Mask for Story {
    fn mask(&mut self) {
        let Self {
            report,
            sentence,
            details,
            proof,
            findings,
            faults,
            requests,
            key,
            steps,
            counterexample,
            timeline,
            sequence,
            invariant: _,
            settings: _,
            about_steps: _,
            // Only the page of the store has these.
            beliefs: _,
            player: _,
            causality: _,
        } = self;
        report.mask();
        sentence.mask();
        details.mask();
        proof.mask();
        findings.mask();
        for (what, begins, _) in faults {
            what.mask();
            begins.mask();
        }
        requests.mask();
        key.mask();
        for step in steps {
            step.text.mask();
        }
        for interval in counterexample {
            interval.text.mask();
            interval.note.mask();
        }
        timeline.keys.mask();
        for told in &mut timeline.events {
            told.words.mask();
        }
        for request in &mut timeline.requests {
            request.text.mask();
        }
        sequence.about.mask();
        for row in &mut sequence.rows {
            row.text.mask();
            row.fate.mask();
        }
    }
}
