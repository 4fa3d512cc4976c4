//! Reads the faults of a plan as *incidents*: some nodes fail, all others and their links are well.
//!
//! Faults that overlap, or follow each other without time to recover, are one incident. The times
//! are those of `node/docs/operations-reference.md#recovery-times`.
//!
//! | a node counts as failing after the end of | for |
//! |---|---|
//! | a crash or pause | 3 s |
//! | a stop, power loss, isolation or link fault | 5 s |
//! | a disk fault | 6 s |
//! | a replaced directory; any fault, for requests at a node that began outside the ring | 10 s |
//! | damage or a removal | the rest of the plan |
//!
//! Links add their delays, and ring changes 2 s.

use std::collections::BTreeSet;
use std::ops::Range;

use super::contract::{Contract, REPLACING};
use super::{At, ClusterPlan, Link, NodeNo, StoreFault};

/// A time that no run reaches.
pub(super) const NEVER: u64 = u32::MAX as u64;

/// Recovery that waits for several rounds of gossip: of a proxy, or of a replaced directory.
pub(super) const GOSSIP_MS: u64 = 10_000;

/// A member that is cut off from more nodes may be marked down, though another one reaches it.
pub(super) const CUTS_MAX: usize = 3;

/// One incident. Its times are in milliseconds of the plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incident {
    /// The nodes that fail.
    pub(crate) nodes: BTreeSet<NodeNo>,
    /// From the first fault to the end of the last.
    pub(crate) span: Range<u64>,
    /// When the nodes serve again.
    pub(crate) recovered_ms: u64,
    /// How they fail throughout `steady`.
    pub(crate) how: Failure,
    pub(crate) steady: Range<u64>,
}

/// How nodes fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// No other node hears them.
    Silent,
    /// They hear no other node.
    Deaf,
    /// One node is cut off from a few others. The rest of its datacenter reach both sides.
    Bridged,
    /// They may be slow, or refuse some requests.
    Partial,
}

impl ClusterPlan {
    /// The incidents in order, if the plan promises anything during its faults. One of all nodes
    /// stands for what is no incident, such as a fault at an unknown time.
    pub(crate) fn incidents(&self) -> Option<Vec<Incident>> {
        let parts = self.promising_parts()?;
        let mut incidents: Vec<Incident> = Vec::new();
        for part in parts {
            match incidents.last_mut().filter(|last| part.span.start < last.recovered_ms) {
                Some(last) => last.join(part),
                None => incidents.push(part),
            }
        }
        Some(incidents)
    }

    /// Its [parts](Self::parts) in order, if the plan promises anything during its faults.
    pub(super) fn promising_parts(&self) -> Option<Vec<Incident>> {
        if !matches!(self.contract, None | Some(Contract::Availability)) || !self.is_clean() {
            return None;
        }
        let mut parts = self.parts();
        parts.retain(|part| !part.nodes.is_empty());
        parts.sort_by_key(|part| part.span.start);
        Some(parts)
    }

    /// False if links or limits of the plan may fail a request at any time.
    fn is_clean(&self) -> bool {
        let is_clean = |link: Link| {
            link.loss_ppm + link.reorder_ppm == 0 && link.bandwidth_bytes_per_s.is_none()
        };
        let near = [self.links.within_zone, self.links.across_zones, self.links.clients];
        near.into_iter().chain(self.links.across_datacenters).all(is_clean)
            && !self.settings.is_tight()
            && self.settings.requests_in_flight_max.is_none()
    }

    pub(super) fn interval_ms(&self) -> u64 {
        self.settings.gossip_interval_ms.unwrap_or(1_000)
    }

    /// Each fault, stop and removal as an incident of its own.
    fn parts(&self) -> Vec<Incident> {
        let unknown = |from_ms| self.part(self.node_numbers(), from_ms, NEVER, Failure::Partial, 0);
        let mut parts = Vec::new();
        for fault in &self.faults {
            let failure = if let StoreFault::ShortIo { .. } = fault.what {
                continue;
            } else if let StoreFault::Suspend { node } = fault.what {
                Some((vec![node], Failure::Silent, 3_000))
            } else {
                self.failure(&fault.what)
            };
            parts.push(match (&fault.at, failure) {
                (At::Ms(ms), Some((nodes, how, recovery_ms))) if fault.aim.is_none() => {
                    self.part(nodes, *ms, fault.for_ms, how, recovery_ms)
                }
                (At::Ms(ms), _) => unknown(*ms),
                (At::On(_), _) => unknown(0),
            });
        }
        for stop in &self.stops {
            // The response to `may-stop` takes its time too.
            parts.push(self.part(
                vec![stop.node],
                stop.at_ms,
                stop.for_ms,
                Failure::Partial,
                self.with_gossip(5_000),
            ));
        }
        for (place, change) in self.changes.iter().enumerate() {
            let may_restart = place > 0 && self.autojoin_s.is_some();
            let loses_copies =
                !change.lost.is_empty() || !change.remove.is_empty() && self.changes.len() > 1;
            parts.push(match may_restart || loses_copies {
                true => unknown(change.earliest_ms()),
                false => self.part(
                    change.remove.clone(),
                    change.earliest_ms(),
                    NEVER,
                    Failure::Partial,
                    0,
                ),
            });
        }
        parts
    }

    fn part(
        &self,
        nodes: Vec<NodeNo>,
        from_ms: u64,
        for_ms: u64,
        how: Failure,
        recovery_ms: u64,
    ) -> Incident {
        let span = from_ms.min(NEVER)..from_ms.saturating_add(for_ms).min(NEVER);
        // A hand-over that has failed is retried, and two nodes connect one after the other.
        let retry_ms = if self.changes.is_empty() { 0 } else { 2_000 };
        let recovered_ms =
            span.end + recovery_ms.min(NEVER) + retry_ms + 12 * self.delays().slowest_ms();
        Incident {
            nodes: nodes.into_iter().collect(),
            steady: span.clone(),
            span,
            recovered_ms,
            how,
        }
    }

    /// A time that includes rounds of gossip, for an interval of more than a second.
    pub(super) fn with_gossip(&self, ms: u64) -> u64 {
        ms.saturating_mul(self.interval_ms().div_ceil(1_000)).min(NEVER)
    }

    /// The nodes that fail by `what`, how, and their time to recover; `None`: it is no incident.
    fn failure(&self, what: &StoreFault) -> Option<(Vec<NodeNo>, Failure, u64)> {
        if let StoreFault::OneWay { from, to } = what {
            let (few, many, whole) = if from.len() <= to.len() {
                (from, to, Failure::Silent)
            } else {
                (to, from, Failure::Deaf)
            };
            let is_whole =
                self.node_numbers().iter().all(|node| few.contains(node) != many.contains(node));
            // Both directions of one link are the failure of the same node.
            let few = if is_whole || from.len() != to.len() { few } else { few.min(many) };
            let is_bridged = few.len() == 1
                && many.len() <= CUTS_MAX
                && self.nodes.iter().all(|node| node.datacenter == 1);
            let partly = if is_bridged { Failure::Bridged } else { Failure::Partial };
            return Some((few.clone(), if is_whole { whole } else { partly }, 5_000));
        } else if let StoreFault::SlowLink { to, extra_ms, .. } = what {
            return Some((
                vec![*to],
                Failure::Partial,
                extra_ms.saturating_mul(2).saturating_add(5_000),
            ));
        }
        let refill_ms = GOSSIP_MS + 50 * self.delays().slowest_ms();
        let (how, recovery_ms) = match what.name() {
            "clock_step" | "clock_drift" | "hours_pass" => {
                return Some((Vec::new(), Failure::Partial, 0));
            }
            "crash" | "away" | "crash_minority" | "pause" | "long_pause" | "pause_many" => {
                (Failure::Silent, 3_000)
            }
            "power_loss" | "isolate" | "partition" => (Failure::Silent, 5_000),
            "rolling_restart" | "lossy_link" | "flapping_link" | "snapshot" => {
                (Failure::Partial, 5_000)
            }
            "slow_disk" | "disk_full" | "failing_fsync" | "failing_writes" | "failing_reads" => {
                (Failure::Partial, 6_000)
            }
            "wiped_disk" => (Failure::Silent, refill_ms),
            // A node may find damage at any time.
            "damaged_table" | "damaged_file" | "copied_folder" => (Failure::Partial, NEVER),
            name if REPLACING.contains(&name) => (Failure::Partial, refill_ms),
            _ => return None,
        };
        // A new process first listens to gossip.
        let runs_on =
            what.name().contains("pause") || matches!(what.name(), "isolate" | "partition");
        Some((what.nodes(), how, if runs_on { recovery_ms } else { self.with_gossip(recovery_ms) }))
    }
}

impl Incident {
    /// Adds a `later` one that begins before this one has recovered.
    fn join(&mut self, later: Self) {
        let recovery_ms =
            (self.recovered_ms - self.span.end).max(later.recovered_ms - later.span.end);
        let is_same = self.nodes == later.nodes;
        if self.how == later.how
            && (self.how != Failure::Bridged || is_same && self.span == later.span)
        {
            self.steady =
                self.steady.start.max(later.steady.start)..self.steady.end.min(later.steady.end);
        } else if is_same && self.how == Failure::Bridged {
            self.steady.start = self.steady.start.max(later.span.end);
        } else {
            self.steady.end = self.steady.end.min(if is_same { later.span.start } else { 0 });
        }
        self.nodes.extend(later.nodes);
        self.span.end = self.span.end.max(later.span.end);
        self.recovered_ms = self.span.end + recovery_ms;
    }
}
