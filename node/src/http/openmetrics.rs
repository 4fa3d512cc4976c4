//! Writes metrics as OpenMetrics text, for Prometheus.
//!
//! ```text
//! # TYPE starling_members gauge
//! # HELP starling_members Members, by what this node believes of them.
//! starling_members{state="up"} 3
//! ```

use std::fmt::{Display, Write as _};

use crate::domain::histogram::{BOUNDS_US, Histogram};

/// What a metric is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A number that only goes up. `_total` is added to its name.
    Counter,
    /// A number that goes up and down.
    Gauge,
    /// Durations, counted in buckets.
    Histogram,
    /// Texts, as labels. `_info` is added to its name.
    Info,
}

/// The text of all metrics.
#[derive(Debug, Default)]
pub(super) struct Text(String);

impl Text {
    /// Begins a metric. What it returns adds a sample for each value of its labels.
    pub(super) fn metric<'a>(&'a mut self, kind: Kind, name: &'a str, help: &str) -> Metric<'a> {
        let word = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
            Kind::Info => "info",
        };
        let _infallible = writeln!(self.0, "# TYPE {name} {word}\n# HELP {name} {help}");
        Metric { text: &mut self.0, kind, name }
    }

    /// Adds a counter without labels.
    pub(super) fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.metric(Kind::Counter, name, help).add(&[], value);
    }

    /// Adds a gauge without labels.
    pub(super) fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.metric(Kind::Gauge, name, help).add(&[], value);
    }

    /// Ends the text.
    pub(super) fn finish(mut self) -> String {
        self.0.push_str("# EOF\n");
        self.0
    }
}

/// A metric to which samples are added.
pub(super) struct Metric<'a> {
    text: &'a mut String,
    kind: Kind,
    name: &'a str,
}

impl Metric<'_> {
    /// Adds the sample of these labels, each with its name and value.
    pub(super) fn add(&mut self, labels: &[(&str, &str)], value: impl Display) {
        let suffix = match self.kind {
            Kind::Counter => "_total",
            Kind::Info => "_info",
            Kind::Gauge | Kind::Histogram => "",
        };
        self.sample(suffix, labels, value);
    }

    /// Adds the durations of these labels.
    pub(super) fn add_durations(&mut self, labels: &[(&str, &str)], durations: &Histogram) {
        let mut total = 0;
        for (at, count) in durations.counts.iter().enumerate() {
            total += count;
            // Parsers want "1.0", which the debug format writes.
            let bound = BOUNDS_US.get(at).map(|us| format!("{:?}", *us as f64 / 1e6));
            let bound = bound.as_deref().unwrap_or("+Inf");
            self.sample("_bucket", &[labels, &[("le", bound)]].concat(), total);
        }
        self.sample("_sum", labels, durations.sum_us as f64 / 1e6);
        self.sample("_count", labels, total);
    }

    fn sample(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        let text = &mut *self.text;
        text.push_str(self.name);
        text.push_str(suffix);
        for (at, (name, value)) in labels.iter().enumerate() {
            let before = if at == 0 { '{' } else { ',' };
            let _infallible = write!(text, "{before}{name}=\"{}\"", Escaped(value));
        }
        let after = if labels.is_empty() { "" } else { "}" };
        let _infallible = writeln!(text, "{after} {value}");
    }
}

/// The value of a label, with the characters escaped that would end it.
struct Escaped<'a>(&'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for letter in self.0.chars() {
            match letter {
                '\\' | '"' => write!(f, "\\{letter}")?,
                '\n' => f.write_str("\\n")?,
                other => f.write_char(other)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn samples_have_the_form_of_their_kind() {
        let mut text = Text::default();
        text.counter("reads", "Reads.", 7);
        let mut keys = text.metric(Kind::Gauge, "keys", "Keys.");
        keys.add(&[("of", "a\"b\n"), ("is", "x")], 1.5);
        insta::assert_snapshot!(text.finish(), @r#"
        # TYPE reads counter
        # HELP reads Reads.
        reads_total 7
        # TYPE keys gauge
        # HELP keys Keys.
        keys{of="a\"b\n",is="x"} 1.5
        # EOF
        "#);
    }

    #[test]
    fn buckets_count_all_shorter_durations_too() {
        let mut durations = Histogram::default();
        for us in [50, 100, 101, 9_000_000] {
            durations.record(Duration::from_micros(us));
        }
        let mut text = Text::default();
        text.metric(Kind::Histogram, "x", "X.").add_durations(&[("op", "get")], &durations);
        let text = text.finish();
        for line in [
            "x_bucket{op=\"get\",le=\"0.0001\"} 2",
            "x_bucket{op=\"get\",le=\"0.00025\"} 3",
            "x_bucket{op=\"get\",le=\"5.0\"} 3",
            "x_bucket{op=\"get\",le=\"+Inf\"} 4",
            "x_sum{op=\"get\"} 9.000251",
            "x_count{op=\"get\"} 4",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
    }
}
