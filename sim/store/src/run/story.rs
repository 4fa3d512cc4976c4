//! Stories: scripted tests of the store that show a protocol at work. `sim/store/tests/stories` has
//! them.
//!
//! A story is an ordinary run with a script on its last client. So the cluster heals afterwards,
//! and the oracle checks all of it. Its test passes if each seed does, if the transcript of seed 1
//! is the snapshot, and if seed 1 fails with the story's mutant.

mod order;
mod store;

use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use starling::rpc::message::outline::first_frame;
use starling_harness::internal::{
    AnyScript, Effect, End, Frame, Line, Next, Protocol, ShownMessage, play,
};
use starling_harness::page;
use starling_harness::plan::{Plan as _, PlanError};
use starling_harness::report::{Report, Verdict};
use starling_harness::run::BoxFuture;
use starling_harness::subject::{self, Catalog, NoFlags, Subject};
use starling_harness::sweep::quietly;
use starling_harness::testing::Simulation;
use starling_harness::{Control, ScriptResult};
use starling_world::trace::Observation;

use self::order::Entry;
use self::store::Shown;
pub use self::store::{Asking, Store};
use super::clients::client::Session;
use super::cluster::Cluster;
use super::cluster::node::Starling;
use super::{Finished, Keeping, execute, lock};
use crate::events::world;
pub use crate::evidence::Health;
use crate::mutants;
use crate::plan::ClusterPlan;

/// The key of all stories. With [`PARTITIONS`], its home replicas are n1, n2 and n3, in this order.
const KEY: &str = "cart/40";
const PARTITIONS: u32 = 8;

/// What runs on the machine of the last client.
pub(super) type ScriptTask =
    Arc<dyn Fn(Arc<Cluster>, Session) -> BoxFuture<'static, ()> + Send + Sync>;

/// The description of a story. By default it has three nodes, N=3, R=2, W=2, and a minute.
pub struct Story {
    /// Its plan file, without a seed.
    plan: Value,
    mutant: Option<&'static str>,
    script: Option<Arc<dyn Fn(Store) -> AnyScript + Send + Sync>>,
    snapshot: Option<fn(&str)>,
}

impl Story {
    /// Sets the number of nodes.
    pub fn nodes(&mut self, count: usize) -> &mut Self {
        self.plan["nodes"] = vec![json!({ "zone": 1 }); count].into();
        self
    }

    /// Sets fields of the plan, such as its `changes`. Of `settings`, it sets only those it has.
    pub fn plan(&mut self, fields: Value) -> &mut Self {
        for (name, value) in fields.as_object().into_iter().flatten() {
            match (&mut self.plan[name], value) {
                (Value::Object(old), Value::Object(new)) => old.extend(new.clone()),
                (old, new) => *old = new.clone(),
            }
        }
        self
    }

    /// Names the mutant with which the story must fail.
    pub const fn mutant(&mut self, name: &'static str) -> &mut Self {
        self.mutant = Some(name);
        self
    }

    /// Sets the script. It begins when all nodes are up and have verified their copies.
    pub fn script(
        &mut self,
        script: impl AsyncFn(Control, Store) -> ScriptResult + Copy + Send + Sync + 'static,
    ) {
        self.script = Some(Arc::new(move |store| {
            Arc::new(move |control| {
                let store = store.with(control);
                Box::pin(async move {
                    store.settle().await;
                    script(control, store.clone()).await?;
                    store.show(&[]);
                    Ok(())
                })
            })
        }));
    }

    /// Calls `check` with the transcript of seed 1. Its last line says what finds the mutant.
    pub fn snapshot(&mut self, check: fn(&str)) {
        self.snapshot = Some(check);
    }

    fn perform(&self, plan: &ClusterPlan, keeping: Keeping) -> Finished {
        let script = Arc::clone(self.script.as_ref().expect("a story needs a `script`"));
        let end = Arc::new(Mutex::new(None));
        let ended = Arc::clone(&end);
        let script_task: ScriptTask = Arc::new(move |cluster, session| {
            let (store, ended) = (Store::new(&cluster, session), Arc::clone(&ended));
            let script = script(store.clone());
            Box::pin(async move {
                let keep = |end| *lock(&ended) = Some(end);
                play(script, Arc::new(store), &cluster, std::future::pending(), keep).await;
            })
        });
        let mut finished = execute(plan, keeping, Arc::new(Starling), Some(script_task));
        let (verdict, finding) = match lock(&end).take() {
            Some(End::Error(finding)) => (Verdict::Safety, finding),
            Some(End::Late(finding)) => (Verdict::Liveness, finding),
            Some(End::Passed | End::Stopped) | None => return finished,
        };
        let report = &mut finished.report;
        report.set_findings([report.findings(), &[finding.after("the script fails: ")]].concat());
        if report.verdict == Verdict::Ok {
            report.verdict = verdict;
        }
        finished
    }

    /// What the script of seed 1 has done, with the messages and events that it shows.
    fn transcript(&self) -> Vec<String> {
        let plan = self.draw(1);
        let Finished { report, remains, .. } = self.perform(&plan, Keeping::Trace);
        let observe = |one: &Observation| match one.value.downcast_ref::<Shown>() {
            Some(kinds) => Observed::Kinds(kinds.clone()),
            None => {
                let message =
                    one.value.downcast_ref::<Line>().and_then(|line| line.message.clone());
                Observed::Line { text: one.text.clone(), message }
            }
        };
        let observed = Vec::from_iter(remains.trace.observations().iter().map(observe));
        let story = crate::page::story(&plan, report, &remains.record(&plan));
        let mut lines = Vec::new();
        let mut shown = Shown::default();
        // What nodes have done since the last line of the script.
        let mut entries = Vec::new();
        for page::Told { event, words, .. } in story.timeline.events {
            if event.kind == world::Observed::NAME {
                match &observed[event.a as usize] {
                    Observed::Kinds(kinds) => shown = kinds.clone(),
                    Observed::Line { text, message: Some(message) } => {
                        entries.push(Entry::of_message(text.clone(), message.clone()));
                    }
                    Observed::Line { text, message: None } => {
                        lines.extend(order::in_rounds(std::mem::take(&mut entries)));
                        lines.push(text.clone());
                    }
                }
            } else if shown.0.contains(&&*event.kind) {
                let node = plan.machine_name(event.machine);
                entries.push(Entry::of_event(format!("  {node} {words}"), node, event.kind));
            }
        }
        lines.extend(order::in_rounds(entries));
        lines
    }
}

/// What the script has added to the trace.
enum Observed {
    Kinds(Shown),
    Line { text: String, message: Option<ShownMessage> },
}

impl Simulation for Story {
    fn from_description(describe: impl FnOnce(&mut Self)) -> Self {
        let link = json!({ "delay_min_us": 500, "delay_max_us": 500 });
        let client = json!({ "retries": 0, "retry_pause_ms": 0, "retry_elsewhere": false, "patience_ms": 2_000 });
        let plan = json!({
            "version": crate::plan::VERSION,
            "contract": "safety",
            "length": { "faults_ms": 60_000, "total_ms": 60_000 },
            "settings": crate::plan::Settings { partitions: PARTITIONS, ..Default::default() },
            "links": { "within_zone": link, "across_zones": link, "clients": link },
            "clients": [client, client],
            "faults": [],
            // The evidence has room only for the keys of the plan.
            "operations": [{ "id": 0, "at_ms": 0, "client": "c1", "node": "n1", "key": KEY, "action": "get" }],
        });
        let mut story = Self { plan, mutant: None, script: None, snapshot: None };
        describe(story.nodes(3));
        story
    }

    fn after_sweep(&self) {
        let mutant = self.mutant.expect("a story needs a `mutant`");
        let mutated = self.draw(1).with(|header| header.mutant = Some(mutant.to_owned()));
        let report = quietly(|| self.perform(&mutated, Keeping::Nothing).report);
        let lead = report.findings().first().filter(|_| report.verdict != Verdict::Harness);
        let lead =
            lead.unwrap_or_else(|| panic!("{mutant} is not found. {}", report.explanation()));
        let finder =
            lead.label().map_or("the story".to_owned(), |check| format!("the check {check}"));
        if let Some(check) = self.snapshot {
            check(&format!("{}\n\nWith {mutant}, {finder} fails.", self.transcript().join("\n")));
        }
    }
}

impl Subject for Story {
    type Plan = ClusterPlan;
    type Flags = NoFlags;

    fn catalog(&self) -> Catalog {
        let invariants = crate::oracle::Invariant::ALL.map(|one| one.name().to_owned()).into();
        Catalog { invariants, mutants: mutants::all().collect(), ..Catalog::default() }
    }

    fn draw(&self, seed: u64) -> ClusterPlan {
        let mut plan = self.plan.clone();
        plan["seed"] = seed.into();
        self.read(&plan.to_string()).unwrap_or_else(|error| panic!("the story cannot run: {error}"))
    }

    fn read(&self, text: &str) -> Result<ClusterPlan, PlanError> {
        let plan = ClusterPlan::from_json(text)?;
        mutants::check(&plan)?;
        Ok(plan)
    }

    fn run(&self, plan: &ClusterPlan, keeping: subject::Keeping) -> (Report, Vec<String>) {
        let finished = self.perform(plan, keeping.into());
        let lines = finished.lines();
        (finished.report, lines)
    }

    fn replay(&self, plan: &ClusterPlan, keeping: subject::Keeping) -> page::Replay {
        self.perform(plan, keeping.into()).into_replay(plan)
    }

    fn story(&self, plan: &ClusterPlan) -> page::Story {
        super::tell(plan, || self.perform(plan, Keeping::Trace))
    }
}

/// Decodes the calls between nodes. Each is a stream of its own, so a reply finds its request.
struct Calls;

/// The decoder of a connection that begins with these bytes.
pub(super) fn detect(_is_reply: bool, bytes: &[u8]) -> Option<Box<dyn Protocol>> {
    matches!(first_frame(bytes), Ok(Some(_))).then(|| Box::new(Calls) as _)
}

impl Protocol for Calls {
    fn next(&mut self, _is_reply: bool, bytes: &[u8]) -> Next {
        match first_frame(bytes) {
            Ok(Some(outline)) => {
                let (number, name) = outline.message.unwrap_or_default();
                let mut frame = Frame::message(outline.len, name.to_owned(), name, Effect::Lasting);
                frame.stream = (number as u32).wrapping_add(1);
                Next::Frame(frame)
            }
            Ok(None) => Next::Partial,
            Err(_) => Next::Foreign,
        }
    }
}
