//! Starts a second process of a node on a copy of its live data folder, as happens when the image
//! of a machine is started beside it.

use std::time::Duration;

use starling_world::{disk, link, machine, time, trace};

use crate::events;
use crate::machine::NodeNo;
use crate::run::lock;

use super::Faults;

impl Faults {
    /// Copies the disk of `node` to another machine, and starts the node there too. The copy must
    /// stop, and the original must not. `apart`: the copy is cut off for so long first, and serves
    /// clients.
    pub(super) async fn copy_folder(&self, place: usize, node: NodeNo, apart: Option<Duration>) {
        let (original, copy) =
            (self.cluster.node_machine(node), self.cluster.operator_machine(place));
        let process = machine::epoch(original);
        disk::restore(copy, &disk::snapshot(original));
        if apart.is_some() {
            self.cut_copy(place, true);
        }
        let ended = self.cluster.start_copy(place, node);
        if let Some(apart) = apart {
            time::sleep(apart).await;
            // The copy may have acked more. From now on the original compares its data with the
            // others.
            lock(&self.state).damaged.push((node, starling_world::now()));
            self.cut_copy(place, false);
        }
        let words = ended.await.unwrap_or_default();
        trace::add(events::CopyEnded { node }.pack());
        let expected = [format!(" is {node} already"), format!(" is {node} too")];
        let mut wrong = Vec::new();
        if !expected.iter().any(|words_of_one| words.contains(words_of_one)) {
            wrong.push(format!("node {node}, started on a copy of its live folder, says: {words}"));
        }
        if machine::epoch(original) != process || !machine::is_running(original) {
            wrong.push(format!("node {node} stopped for a process on a copy of its folder"));
        }
        lock(&self.state).wrong.extend(wrong);
    }

    /// Checks that the copy has stopped when the fault ends, and stops it if it has not.
    pub(super) fn end_copy(&self, place: usize, node: NodeNo, begins: bool) {
        if begins {
            return;
        }
        let copy = self.cluster.operator_machine(place);
        if machine::is_running(copy) {
            let text = format!("node {node} runs twice: on its folder, and on a copy of it");
            lock(&self.state).wrong.push(text);
            machine::kill_process(copy);
        }
        self.cut_copy(place, false);
    }

    fn cut_copy(&self, place: usize, cut: bool) {
        let copy = self.cluster.operator_machine(place);
        for node in self.plan.node_numbers() {
            let node = self.cluster.node_machine(node);
            link::block(copy, node, cut);
            link::block(node, copy, cut);
        }
    }
}
