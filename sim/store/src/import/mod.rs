//! Makes a plan from what nodes recorded in production, so that an incident can be replayed.
//!
//! ```text
//! starling debug ──> bundle.tar ──> Bundle ──> nodes, settings    from what the nodes say
//!                                         ├──> faults             from what they noted of others
//!                                         ├──> changes            from the partitions they held
//!                                         └──> operations         from their counts of requests
//! ```
//!
//! The plan is not the incident itself. It has the same nodes, the same outages at the same times,
//! and a part of the requests. It does not have the values, the names of keys, and the delays of
//! the network. [`Imported::notes`] says what was taken over and what was not.

mod bundle;
mod changes;
mod cluster;
mod outages;
mod requests;
#[cfg(test)]
mod tests;

use std::time::Duration;

use starling::http::date::rfc3339;

use crate::plan::{ClientPlan, ClusterPlan, Length, Link, Links, VERSION};

pub(crate) use bundle::{Bundle, BundleError};
use cluster::Cluster;

/// The least time of the run after the last event, in which the nodes become equal.
const HEALING_MS: u64 = 20_000;

/// A plan, and what people should know of it.
#[derive(Debug)]
pub(crate) struct Imported {
    /// The plan. It can run.
    pub plan: ClusterPlan,
    /// What was taken over and what was not, a sentence each.
    pub notes: Vec<String>,
}

/// The part of the recorded time that becomes a plan, in Unix microseconds.
#[derive(Clone, Copy, Debug)]
struct Window {
    from_us: u64,
    to_us: u64,
}

impl Window {
    /// The last recorded time, up to `longest`.
    fn of(bundle: &Bundle, longest: Duration) -> Option<Self> {
        let (first_us, to_us) = bundle.span()?;
        let from_us = first_us.max(to_us.saturating_sub(longest.as_micros() as u64));
        Some(Self { from_us, to_us })
    }

    fn has(&self, at_us: u64) -> bool {
        (self.from_us..=self.to_us).contains(&at_us)
    }

    /// The time in the plan.
    fn ms(&self, at_us: u64) -> u64 {
        at_us.clamp(self.from_us, self.to_us).saturating_sub(self.from_us) / 1_000
    }
}

/// Makes a plan of the last recorded time, up to `longest`.
///
/// # Errors
/// The bundle has no events, or what it says cannot run.
pub(crate) fn import(bundle: &Bundle, longest: Duration) -> Result<Imported, BundleError> {
    let window = Window::of(bundle, longest).ok_or(BundleError::Empty)?;
    let cluster = Cluster::of(bundle, window)?;
    let mut notes = cluster.notes(window);
    let faults = outages::faults(bundle, &cluster, window, &mut notes);
    let changes = changes::changes(bundle, &cluster, window);
    let mut operations = requests::operations(bundle, &cluster, window, &mut notes);
    if changes.iter().any(|change| change.copies.is_some()) {
        // Only then does every read meet every write.
        operations.iter_mut().for_each(|operation| operation.sloppy = Some(false));
    }
    let faults_ms = window.ms(window.to_us);
    let client = ClientPlan {
        retries: 1,
        retry_pause_ms: 100,
        retry_elsewhere: true,
        patience_ms: cluster.settings.request_timeout_ms,
        batch_max: None,
        pipeline_max: None,
    };
    let mut plan = ClusterPlan {
        version: VERSION,
        seed: 1,
        about: format!(
            "recorded from {} to {}: {}",
            rfc3339(window.from_us / 1_000),
            rfc3339(window.to_us / 1_000),
            cluster.legend()
        ),
        length: Length { faults_ms, total_ms: faults_ms + HEALING_MS },
        nodes: cluster.nodes.clone(),
        settings: cluster.settings.clone(),
        links: links(),
        clients: vec![client; cluster.nodes.len()],
        changes,
        faults,
        operations,
        ..ClusterPlan::default()
    };
    if let Err(error) = plan.check()
        && !plan.changes.is_empty()
    {
        notes.push(format!("not taken over: the changes of the ring, since this {error}"));
        plan.changes.clear();
    }
    if !plan.changes.is_empty() {
        notes.push(format!("changes of the ring: {}", plan.changes.len()));
    }
    notes.push(
        "not taken over: the delays of the network, and the names of keys, so that keys have other \
         replicas"
            .to_owned(),
    );
    plan.check()?;
    Ok(Imported { plan, notes })
}

/// The links of a usual datacenter, and a usual distance between two.
fn links() -> Links {
    let link = |delay_min_us, delay_max_us| Link {
        delay_min_us,
        delay_max_us,
        loss_ppm: 0,
        duplicate_ppm: 0,
        reorder_ppm: 0,
        bandwidth_bytes_per_s: None,
    };
    Links {
        within_zone: link(100, 300),
        across_zones: link(300, 1_000),
        across_datacenters: Some(link(20_000, 30_000)),
        clients: link(100, 500),
    }
}
