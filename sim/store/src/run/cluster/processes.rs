//! Starts the processes of Starling's nodes for the harness, each with a channel for questions.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use starling::client::Request;
use starling_harness::internal::Detector;
use starling_harness::run::{BoxFuture, Probe, Servers, address};
use starling_world::time::Instant;
use tokio::sync::mpsc;

use super::HTTP_PORT;
use super::encryption;
use super::nodes::{Nodes, Question, Site};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::run::lock;
use crate::run::story::{self, ScriptTask};

/// The processes of the nodes of one run.
pub(crate) struct Processes {
    pub(crate) plan: Arc<ClusterPlan>,
    pub(crate) nodes: Arc<dyn Nodes>,
    /// Only a story has one.
    pub(crate) script_task: Option<ScriptTask>,
    /// The nodes that have had a process.
    started: Mutex<BTreeSet<NodeNo>>,
    /// Where each running process takes questions.
    questions: Mutex<BTreeMap<NodeNo, mpsc::UnboundedSender<Question>>>,
    is_hint_limit_lifted: AtomicBool,
}

impl Processes {
    pub(crate) fn new(
        plan: Arc<ClusterPlan>,
        nodes: Arc<dyn Nodes>,
        script_task: Option<ScriptTask>,
    ) -> Arc<Self> {
        Arc::new(Self {
            plan,
            nodes,
            script_task,
            questions: Mutex::default(),
            started: Mutex::default(),
            is_hint_limit_lifted: AtomicBool::new(false),
        })
    }

    /// Sends `question` to the process of `node`. False: none runs.
    pub(crate) fn send(&self, node: NodeNo, question: Question) -> bool {
        lock(&self.questions).get(&node).is_some_and(|process| process.send(question).is_ok())
    }

    /// Lets each process keep any amount of hints. That includes later ones, which find the hints
    /// that earlier ones have kept.
    pub(crate) fn lift_hint_limit(&self) {
        self.is_hint_limit_lifted.store(true, Ordering::Relaxed);
        for node in self.plan.node_numbers() {
            self.send(node, Question::LiftHintLimit);
        }
    }
}

impl Servers for Processes {
    fn process(&self, node: NodeNo) -> BoxFuture<'static, String> {
        let (sender, questions) = mpsc::unbounded_channel();
        lock(&self.questions).insert(node, sender);
        if self.is_hint_limit_lifted.load(Ordering::Relaxed) {
            self.send(node, Question::LiftHintLimit);
        }
        let site = Site {
            is_first: lock(&self.started).insert(node),
            plan: Arc::clone(&self.plan),
            node,
            elsewhere: None,
            questions,
        };
        let nodes = Arc::clone(&self.nodes);
        Box::pin(async move { nodes.boot(site).await })
    }

    fn down(&self, node: NodeNo) {
        lock(&self.questions).remove(&node);
    }

    fn detector(&self) -> Option<Detector> {
        Some(story::detect)
    }

    fn probe(&self, node: NodeNo) -> Box<dyn Probe> {
        Box::new(Health(encryption::client(&self.plan, SocketAddr::new(address(node), HTTP_PORT))))
    }
}

/// Requests `/health/ready`.
struct Health(encryption::Caller);

impl Probe for Health {
    fn check(&mut self, deadline: Instant) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            match self.0.send(Request::get("/health/ready"), deadline).await {
                Ok(response) if response.status == 200 => Ok(()),
                Ok(response) => Err(String::from_utf8_lossy(&response.body).into_owned()),
                Err(error) => Err(error.to_string()),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    /// Each of its processes ends at once, with its first question as the reason.
    struct Echo;

    impl Nodes for Echo {
        fn boot(&self, mut site: Site) -> BoxFuture<'static, String> {
            Box::pin(async move { format!("{:?}", site.questions.try_recv().ok()) })
        }
    }

    #[test]
    fn the_hint_limit_is_lifted_for_running_processes_and_for_later_ones() {
        let processes = Processes::new(Arc::new(ClusterPlan::draw(1)), Arc::new(Echo), None);
        let start = || processes.process(NodeNo(1));
        assert_eq!(start().now_or_never().unwrap(), "None");
        let running = start();
        processes.lift_hint_limit();
        assert_eq!(running.now_or_never().unwrap(), "Some(LiftHintLimit)");
        assert_eq!(start().now_or_never().unwrap(), "Some(LiftHintLimit)");
    }
}
