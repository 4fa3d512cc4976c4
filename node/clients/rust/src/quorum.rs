//! How many replicas must respond to a request.

use std::fmt;

/// R, W and sloppiness. What is not set has the default of the node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Quorum {
    r: Option<Level>,
    w: Option<Level>,
    sloppy: Option<bool>,
}

/// A number of replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Level {
    /// One in the node's datacenter.
    One,
    /// A majority in the node's datacenter.
    Quorum,
    /// All in the node's datacenter.
    All,
    /// So many in the node's datacenter.
    Count(u8),
    /// A majority in each datacenter.
    Each,
    /// A majority of all datacenters together.
    Global,
}

impl Quorum {
    /// Sets the replicas that must respond to a read.
    #[must_use]
    pub fn r(self, level: Level) -> Self {
        Self { r: Some(level), ..self }
    }

    /// Sets the replicas that must ack a write.
    #[must_use]
    pub fn w(self, level: Level) -> Self {
        Self { w: Some(level), ..self }
    }

    /// Sets whether fallback nodes count.
    #[must_use]
    pub fn sloppy(self, sloppy: bool) -> Self {
        Self { sloppy: Some(sloppy), ..self }
    }

    pub(crate) fn of_listings(self) -> String {
        parameter("r", self.r)
    }

    pub(crate) fn of_reads(self) -> String {
        parameter("r", self.r) + &parameter("sloppy", self.sloppy)
    }

    pub(crate) fn of_writes(self) -> String {
        parameter("w", self.w) + &parameter("sloppy", self.sloppy)
    }

    pub(crate) fn of_batches(self) -> String {
        parameter("r", self.r) + &self.of_writes()
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::One => "one",
            Self::Quorum => "quorum",
            Self::All => "all",
            Self::Each => "each",
            Self::Global => "global",
            Self::Count(count) => return count.fmt(f),
        })
    }
}

/// Returns a query parameter with a `&` after it, or nothing if it is not set.
pub(crate) fn parameter(name: &str, value: Option<impl fmt::Display>) -> String {
    value.map(|value| format!("{name}={value}&")).unwrap_or_default()
}
