//! Runs a [`System`] as a [`Sim`]. Its plan files keep the format of Starling's.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use starling_harness::page::Story;
use starling_harness::plan::{Cause, Fault, Plan as _};
use starling_harness::report::{Report, Verdict};
use starling_harness::subject::{Catalog, Keeping, Subject};
use starling_harness::{Call, Outcome, Script, Sim, invariant};

use super::{Done, Request, Server, System};
use crate::dice::Die;
use crate::machine::NodeNo;
use crate::plan::{ClusterPlan, PlanError};
use crate::subject::{Flags, Workload, refusal};

/// The role of all servers, and their port.
const ROLE: &str = "server";
const PORT: u16 = 7000;

/// A system as a subject of the harness.
pub(super) struct Adapter<S> {
    system: Arc<S>,
    sim: Sim,
}

/// The operation of a client.
#[derive(Clone, Serialize, Deserialize)]
struct Ask {
    node: NodeNo,
    key: String,
}

/// What a client saw, until the system's judge takes it.
struct Seen<T> {
    text: String,
    value: Mutex<Option<T>>,
}

impl<S: System> Adapter<S> {
    pub(super) fn new(system: S) -> Self {
        let (system, mut sim) = (Arc::new(system), Sim::default());
        let [serving, asking, judging] = [(); 3].map(|()| Arc::clone(&system));
        let serve = move |server: starling_harness::Server| {
            let system = Arc::clone(&serving);
            async move {
                let (index, folder) = (server.index, server.folder);
                system.serve(Server { index, servers: addresses().await, folder }).await
            }
        };
        sim.role(ROLE, 1..=system.servers(), serve).ready_on(PORT);
        let never_drawn = |_: &mut Die| Ask { node: NodeNo(1), key: String::new() };
        sim.clients(1, never_drawn, move |op| ask(Arc::clone(&asking), op)).no_timeout();
        sim.check(invariant("judge", move |history: &[Call<Ask, Seen<S::Seen>>]| {
            let mut history: Vec<_> = history.iter().filter_map(done).collect();
            history.sort_by_key(|done| done.to_ns);
            judging.judge(&history)
        }));
        Self { system, sim }
    }

    /// The same plan in the format of the harness.
    #[expect(clippy::result_large_err, reason = "the report is the result of the run")]
    fn script(&self, plan: &ClusterPlan) -> Result<Script, Report> {
        refusal(plan, Workload::Other).map_or(Ok(()), Err)?;
        let ask = |node: NodeNo, key: &String| Ask { node, key: key.clone() };
        let nodes = plan.nodes.iter();
        let nodes =
            nodes.map(|n| json!({ "role": ROLE, "zone": n.zone, "drift_ppm": n.drift_ppm }));
        let operations = plan.operations.iter().map(|op| {
            json!({ "id": op.id, "at_ms": op.at_ms, "client": op.client, "op": ask(op.node, &op.key) })
        });
        let first = plan.operations.iter().map(|op| op.id as usize + 1).max().unwrap_or(0);
        let last = plan.keys().into_iter().enumerate().map(|(at, key)| {
            json!({ "id": first + at, "op": ask(NodeNo::at_index(at % plan.nodes.len()), &key) })
        });
        let faults = plan.faults().into_iter().filter_map(|Fault { id, at, for_ms, what }| {
            let Cause::Common(what) = what else { return None };
            Some(Fault { id, at, for_ms, what })
        });
        let script = json!({
            "version": plan.version,
            "seed": plan.seed,
            "length": plan.length,
            "nodes": nodes.collect::<Value>(),
            "links": plan.links,
            "clients": plan.client_numbers(),
            "faults": faults.collect::<Vec<_>>(),
            "operations": operations.collect::<Value>(),
            "last_operations": last.collect::<Value>(),
        });
        let script = self.sim.read(&script.to_string());
        script.map_err(|error| Report::broken(Verdict::Harness, error.to_string()))
    }
}

impl<S: System> Subject for Adapter<S> {
    type Plan = ClusterPlan;
    type Flags = Flags;

    fn catalog(&self) -> Catalog {
        Catalog { faults: self.system.faults(), lists: Vec::new(), ..self.sim.catalog() }
    }

    fn draw(&self, seed: u64) -> ClusterPlan {
        let system = &self.system;
        ClusterPlan::draw_for(seed, system.servers(), &system.keys(), &system.faults())
    }

    fn read(&self, text: &str) -> Result<ClusterPlan, PlanError> {
        ClusterPlan::from_json(text)
    }

    fn run(&self, plan: &ClusterPlan, keeping: Keeping) -> (Report, Vec<String>) {
        match self.script(plan) {
            Ok(script) => self.sim.run(&script, keeping),
            Err(refusal) => (refusal, Vec::new()),
        }
    }

    fn story(&self, plan: &ClusterPlan) -> Story {
        match self.script(plan) {
            Ok(script) => self.sim.story(&script),
            Err(refusal) => Story::new(plan, refusal, Vec::new()),
        }
    }

    fn details(&self, plan: &ClusterPlan) -> Vec<String> {
        crate::shrink::details(plan)
    }
}

async fn addresses() -> Vec<SocketAddr> {
    let addresses = starling::runtime::net::lookup_host(&format!("{ROLE}:{PORT}")).await;
    addresses.expect("the role has a machine")
}

async fn ask<S: System>(system: Arc<S>, Ask { node, key }: Ask) -> Outcome<Seen<S::Seen>> {
    let client = starling_harness::client();
    let mut servers = addresses().await;
    let first = node.index() % servers.len();
    servers.rotate_left(first);
    let (id, die, is_last) = (client.operation, client.rng, client.is_last);
    let seen =
        system.ask(Request { id, client: client.number.0, servers, key, die, is_last }).await;
    Outcome::Ok(Seen { text: format!("{seen:?}"), value: Mutex::new(Some(seen)) })
}

/// A request for the judge; `None`: it never ended.
fn done<T>(call: &Call<Ask, Seen<T>>) -> Option<Done<T>> {
    let Outcome::Ok(seen) = &call.outcome else { return None };
    Some(Done {
        id: call.id,
        client: call.client.0,
        server: call.op.node,
        key: call.op.key.clone(),
        from_ns: call.from_ns,
        to_ns: call.to_ns,
        seen: seen.value.lock().unwrap_or_else(PoisonError::into_inner).take()?,
    })
}

impl fmt::Debug for Ask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "asks {ROLE}-{} for {}", self.node.0, self.key)
    }
}

impl<T> fmt::Debug for Seen<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
