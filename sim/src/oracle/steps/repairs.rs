//! Point 3: a read repairs the copies that it finds behind.
//!
//! **Accuses** a home replica that a read found behind, and that keeps no copy of the key soon
//! after. Hints and anti-entropy would bring it one later, so no client would notice.
//!
//! **Excuses** any fault, and limits that are so tight that nodes refuse each other's requests. A
//! full or failing disk excuses for [`Rules::recovery_ns`](crate::history::Rules::recovery_ns)
//! more, since a node that was out of room takes no writes for a while. Where replicas move,
//! nothing is judged.

use super::{accuse, faults, moves_or_is_far, name};
use crate::history::{Did, Disturbance, Effect, Kept};
use crate::observed::Observed;
use crate::oracle::Ledger;

/// What a repair may take beyond the time in which a fallback takes over.
const LATE_NS: u64 = 1_000_000_000;

pub(super) fn check(evidence: &Observed, found: &mut Ledger) {
    let (Some(kept), Some(membership)) = (&evidence.kept, &evidence.membership) else { return };
    if evidence.rules.tight || moves_or_is_far(evidence) {
        return;
    }
    for step in &evidence.steps {
        let Did::FindBehind { key, home } = step.what else { continue };
        let until_ns = step.at_ns + evidence.rules.fallback_ns + LATE_NS;
        let is_repair = |kept: &Kept| {
            let then = (step.at_ns..=until_ns).contains(&kept.at_ns);
            (kept.key, kept.node, kept.hinted) == (key, home, false) && then
        };
        let before_ns = step.at_ns.saturating_sub(evidence.rules.recovery_ns);
        let excuses =
            |d: &Disturbance| d.end_ns >= step.at_ns || d.fault.what == Effect::DiskTrouble;
        let is_calm =
            until_ns < membership.end_ns && !faults(evidence, before_ns, until_ns).any(excuses);
        if is_calm && !kept.iter().any(is_repair) {
            let key = name(evidence, key);
            let words =
                format!("found that {home} lacks a write of key {key}, and did not repair it");
            found.push(accuse(3, step, &words));
        }
    }
}
