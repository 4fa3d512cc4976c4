//! Waits for the steps at which faults aim.

use std::collections::BTreeMap;
use std::sync::Arc;

use starling_world::aim::{self, Step as Taken};

use super::Faults;
use crate::plan::aim::{Aim, Start, Step};
use crate::report::Report;
use crate::run::course::Onset;
use crate::sync::lock;

impl Faults {
    /// Calls `begin` at the `aim` of the fault at `place`. Steps count from `from_ns`.
    pub(super) fn watch_aim(
        self: &Arc<Self>,
        place: usize,
        aim: Aim,
        from_ns: u64,
        begin: impl FnOnce() + Send + 'static,
    ) {
        let (machine, id) = (self.cluster.node_machine(aim.node), self.entry(place).id);
        let nodes = self.cluster.stage().nodes.len() as u32;
        let mut watch = aim::Aim::new(id.into(), aim.count, move |taken| match aim.step {
            // That is the harness, which makes the folder of a server.
            _ if matches!(taken, Taken::SyncFolder(path) if path.parent().is_none()) => false,
            Step::Response => matches!(taken, Taken::Sent(to, _) if to.number() > nodes),
            Step::Message => {
                matches!(taken, Taken::Sent(to, _) if to.number() <= nodes && to != machine)
            }
            Step::Change => !matches!(taken, Taken::Sent(..) | Taken::Read(_)),
            Step::Sync => matches!(taken, Taken::Sync(_) | Taken::SyncFolder(_)),
            Step::Write => matches!(taken, Taken::Write(_)),
            Step::Read => matches!(taken, Taken::Read(_)),
        });
        (watch.from_ns, watch.needs_unsynced, watch.pick) = (from_ns, aim.unsynced, aim.pick);
        watch.awaits_start = aim.from == Some(Start::Restart);
        let faults = Arc::clone(self);
        watch.watch(machine, move |words| {
            if !lock(&faults.state).over {
                lock(&faults.state).hits.insert(id, words);
                if let (Onset::Aim(ms, _), None) = (&faults.entry(place).onset, aim.from) {
                    let waited_ms = (starling_world::now() - from_ns) / 1_000_000;
                    lock(&faults.state).aimed_ms.push((id, ms + waited_ms));
                }
                begin();
            }
        });
    }

    /// The steps at which aimed faults began, in words, by the ids of the faults.
    pub(in crate::run) fn hits(&self) -> BTreeMap<u32, String> {
        lock(&self.state).hits.clone()
    }
}

impl Aim {
    /// Counts the event `aimed:STEP`, or `aimed:START`.
    pub(super) fn count_hit(&self, report: &mut Report) {
        let name = self.from.map_or(serde_json::json!(self.step), |from| serde_json::json!(from));
        *report
            .events
            .entry(format!("aimed:{}", name.as_str().unwrap_or_default()))
            .or_default() += 1;
    }
}
