//! Point 6: a copy counts only after it was compared with every other home replica that is up, and
//! a folder that is an older copy does not count at all.
//!
//! **Accuses**
//!
//! 1. a node that verifies its copy of a key without a comparison with a home replica that it takes
//!    for up;
//! 2. a node that takes a new id, since its folder is an older copy, and goes on to trust it.
//!
//! 1 is judged at the moment when the node decides, not when the decision is durable: a full disk
//! may take its time.
//!
//! **Excuses**: where replicas move, 1 is not judged.

use std::collections::BTreeSet;

use super::{Process, accuse, moves_or_is_far, name};
use crate::history::{Did, Health, KeyIndex, Step};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::oracle::Ledger;

pub(super) fn check(evidence: &Observed, process: &Process<'_>, found: &mut Ledger) {
    let is_fixed = !moves_or_is_far(evidence);
    let started_ns = process.steps.first().map_or(0, |step| step.at_ns);
    let mut compared: BTreeSet<(KeyIndex, NodeNo)> = BTreeSet::new();
    let mut distrusts = false;
    for step in &process.steps {
        if let Did::Compare { key, with } = step.what {
            compared.insert((key, with));
        } else if step.what == Did::DistrustFolder {
            distrusts = true;
        } else if step.what == Did::RenewId && !distrusts {
            found.push(accuse(6, step, "trusts its folder, though that is an older copy"));
        } else if let Did::Verify(key) = step.what
            && is_fixed
        {
            let homes = evidence.history.keys.get(key.0 as usize).map(|info| &info.homes);
            let mut others = homes.into_iter().flatten().filter(|home| **home != process.node);
            let missed = others.find(|home| {
                !compared.contains(&(key, **home)) && is_up(evidence, step, **home, started_ns)
            });
            if let Some(missed) = missed {
                let key = name(evidence, key);
                let words = format!(
                    "counts its copy of key {key} again, and has not compared it with {missed}, \
                     which is up"
                );
                found.push(accuse(6, step, &words));
            }
        }
    }
}

/// True if the process takes `member` for up.
fn is_up(evidence: &Observed, at: &Step, member: NodeNo, started_ns: u64) -> bool {
    let beliefs = evidence.membership.iter().flat_map(|membership| &membership.beliefs);
    let mut of_both = beliefs.filter(|b| (b.observer, b.subject) == (at.node, member));
    let last = of_both.rfind(|b| (started_ns..=at.at_ns).contains(&b.at_ns));
    last.is_some_and(|b| b.state == Health::Up)
}
