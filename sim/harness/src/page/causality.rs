//! The share of other futures that still fail, from each moment of a failing run on.

use serde::Serialize;

use super::seconds;

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Causality {
    /// What was measured.
    pub(crate) about: String,
    /// The time in nanoseconds and the percentage, oldest first.
    pub(crate) shares: Vec<(u64, u32)>,
    pub(crate) rises: Vec<Rise>,
}

/// A time in which the share rose by more than chance explains.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Rise {
    pub(crate) from_ns: u64,
    pub(crate) to_ns: u64,
    /// The times and the shares.
    pub(crate) title: String,
    /// What happened meanwhile.
    pub(crate) events: Vec<String>,
}

impl Causality {
    pub(super) fn lines(&self) -> Vec<String> {
        if self.about.is_empty() {
            return Vec::new();
        }
        let mut lines = vec![String::new(), self.about.clone()];
        for (at_ns, percent) in &self.shares {
            let bar = "#".repeat(*percent as usize * 2 / 5);
            lines.push(format!("{:>10}  {bar:.<40} {percent:>3} %", seconds(*at_ns)));
        }
        for Rise { title, events, .. } in &self.rises {
            lines.push(title.clone());
            lines.extend(events.iter().map(|event| format!("    {event}")));
        }
        lines
    }
}
