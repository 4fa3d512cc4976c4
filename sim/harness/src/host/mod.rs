//! The real machine, as far as a run with guests can depend on it.

pub(crate) mod inputs;
pub mod launch;
pub mod timed_work;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// What the plan of a failure records about the machine that ran it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Host {
    /// The version of the simulator.
    starling: String,
    processor: String,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    leaks: BTreeSet<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) timed_work: Vec<timed_work::TimedWork>,
}

impl Host {
    /// This machine, with what it has done to a run.
    pub(crate) fn current(leaks: BTreeSet<String>, timed_work: Vec<timed_work::TimedWork>) -> Self {
        Self {
            starling: env!("CARGO_PKG_VERSION").to_owned(),
            processor: processor(),
            leaks,
            timed_work,
        }
    }

    /// Lines that say how the host of a replay differs from this recorded one. Leaks are named even
    /// if both have the same, since what has leaked may differ.
    pub(crate) fn differences(&self, now: &Self) -> Vec<String> {
        let line = |title: &str, now: &str, before: &str| {
            format!("{title:<10} {} here, {} recorded", now.escape_debug(), before.escape_debug())
        };
        let mut lines = Vec::new();
        if self.starling != now.starling {
            lines.push(line("starling", &now.starling, &self.starling));
        }
        if self.processor != now.processor {
            lines.push(line("processor", &now.processor, &self.processor));
        }
        if !self.leaks.is_empty() || !now.leaks.is_empty() {
            lines.push(line("host leaks", &now.leak_names(), &self.leak_names()));
        }
        lines
    }

    fn leak_names(&self) -> String {
        if self.leaks.is_empty() {
            return "none".to_owned();
        }
        Vec::from_iter(self.leaks.iter().cloned()).join(" and ")
    }
}

/// The model of the real processor, or else its architecture.
pub fn processor() -> String {
    if launch::is_emulated() {
        return "qemu-user".to_owned();
    }
    let text = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = text.lines().find_map(|line| line.strip_prefix("model name")?.split_once(':'));
    model.map_or(std::env::consts::ARCH, |(_, name)| name.trim()).to_owned()
}
