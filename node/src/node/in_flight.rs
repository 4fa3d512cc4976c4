//! The counts of all work that a node has begun and not ended.

use super::Node;
use crate::domain::ring::NodeIndex;

impl Node {
    /// Each count with its name. At rest all are zero, so the simulator finds one that leaks.
    pub fn work_in_flight(&self) -> Vec<(&'static str, usize)> {
        let (app, view) = (&self.app, self.view());
        let members = (0..view.ring().members().len() as u16).map(NodeIndex);
        let peers: Vec<_> = members.filter_map(|node| view.peer(node)).collect();
        let stats = self.engine.stats();
        let mut counts = vec![
            // Over a slow link, some call of anti-entropy may be under way all the time.
            ("overdue calls to peers", peers.iter().map(|peer| peer.overdue_calls()).sum()),
            ("bytes queued for peers", peers.iter().map(|peer| peer.status().queued_bytes).sum()),
            ("requests of peers", self.rpc.server.counters().waiting),
            ("bytes pending in the log", stats.pending_bytes as usize),
            ("bytes of hints", stats.hint_bytes as usize),
            ("bytes of request bodies", app.body_memory.used()),
        ];
        counts.extend(app.replica.partitions().watches().work_in_flight());
        counts.extend(app.coordinator.work_in_flight());
        counts.extend(app.work_in_flight());
        counts
    }
}
