//! What the driver does in a [trial](crate::explore): it ends the time for faults early, and lets a
//! branch add a fault.

use std::cell::RefCell;
use std::sync::{Arc, Weak};
use std::time::Duration;

use starling_world::{system, time};

use super::faults::EndProbe;
use super::{Cluster, Faults, Workload, lock};
use crate::plan::step::Step;
use crate::plan::{Fault, FaultKind};

const LOOK: Duration = Duration::from_millis(50);
/// After its faults, a trial ends when no step with a new name has come for this long.
const QUIET: Duration = Duration::from_secs(2);
/// The same before a fault. It is longer, so that the polls of slow workers are seen.
pub(crate) const QUIET_BEFORE_FAULT: Duration = Duration::from_secs(10);
/// New names count for this long after the clients have finished. They may never stop coming.
const NEWS_NS_MAX: u64 = 60_000_000_000;

thread_local! {
    /// Those of the trial on this thread.
    static FAULTS: RefCell<Weak<Faults>> = const { RefCell::new(Weak::new()) };
}

/// Makes `faults` those to which a branch adds its own.
pub(super) fn follow(faults: &Arc<Faults>) {
    FAULTS.set(Arc::downgrade(faults));
}

/// Adds a fault whose step has not come yet. The run is then that of the plan with this fault.
pub(crate) fn add_fault(fault: Fault, step: Step, end: Option<EndProbe>) {
    FAULTS.with_borrow(Weak::upgrade).expect("a trial is under way").add(fault, step, end);
}

/// The fault that has begun in the run on this thread, if it is the only one.
pub fn only_fault() -> Option<FaultKind> {
    FAULTS.with_borrow(Weak::upgrade)?.only_begun()
}

/// Gives the run on this thread a [quiet period](Faults::pause).
pub fn pause_faults(length: Duration) {
    if let Some(faults) = FAULTS.with_borrow(Weak::upgrade) {
        faults.pause(length);
    }
}

/// Waits until the clients have finished.
pub(super) async fn until_idle(workload: &mut impl Workload) {
    while !workload.is_idle() {
        time::sleep(LOOK).await;
    }
}

/// Waits until the clients have finished, the faults are over, and the nodes do nothing new.
pub(super) async fn until_quiet(
    workload: &mut impl Workload,
    cluster: &Cluster,
    faults: &Arc<Faults>,
) {
    let mut busy_ns = starling_world::now();
    loop {
        time::sleep(LOOK).await;
        let now_ns = starling_world::now();
        // A trusted node finishes its work on files before it dies, which may outlast its fault.
        let is_dying = |node| system::is_dying(cluster.node_machine(node));
        let has_fault =
            faults.is_any_active() || cluster.stage().node_numbers().into_iter().any(is_dying);
        if has_fault || !workload.is_idle() {
            busy_ns = now_ns;
        }
        let news_ns = lock(&cluster.steps).last_news_ns().clamp(busy_ns, busy_ns + NEWS_NS_MAX);
        let needed = match faults.have_all_begun() {
            true => QUIET,
            false => QUIET_BEFORE_FAULT.max(workload.settles_within()),
        };
        if Duration::from_nanos(now_ns - news_ns) >= needed {
            return;
        }
    }
}
