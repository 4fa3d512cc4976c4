//! Operators who change the ring while clients use it, and what the harness sees of each ring.

mod progress;
mod recovery;
mod refusal;
mod wish;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::Method;
use serde_json::{Value, json};
use starling::client::Request;
use starling_harness::run::{sleep_until, start_on};
use starling_world::{disk, machine, task, time, trace};
use tokio::sync::{oneshot, watch};

use crate::events;
use crate::evidence::operator::Placement;
use crate::evidence::{Disturbance, Effect, Ring};
use crate::machine::NodeNo;
use crate::plan::extras::Adjustment;
use crate::plan::{ClusterPlan, RingChange};

pub(super) use self::refusal::Code;
pub(crate) use self::refusal::Refusal;
use self::refusal::Remedy;
use self::wish::Wish;
use crate::run::cluster::encryption::{Caller, client};
use crate::run::cluster::faults::Faults;
use crate::run::cluster::nodes::Question;
use crate::run::cluster::{Cluster, Death};
use crate::run::evidence::exits::Process;
use crate::run::{budget, lock};

/// The time between two attempts of an operator.
const PAUSE: Duration = Duration::from_millis(300);
/// So often an operator hears that a node is up before it leaves in place of being removed or
/// given up.
const UP_MAX: u32 = 60;
/// The time in which `--lost` must succeed once its nodes are found down.
const LOST_WITHIN_NS: u64 = 5_000_000_000;
/// The longest time of one request of an operator.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The time between two looks at the ring of a node.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The time for which a node is down before it joins again.
const RESTART: Duration = Duration::from_secs(1);

/// The time that an operator gives nodes to join by themselves.
const JOINS_WITHIN: Duration = Duration::from_secs(20);

/// For so long after the faults of a disaster, operators go on with the changes of the plan.
const INSISTS_FOR: Duration = Duration::from_secs(20);

/// The changes of the ring in a run.
pub(crate) struct Changes {
    state: Arc<Mutex<State>>,
    faults: Arc<Faults>,
    /// Becomes true when all changes are made, and the cluster is recovered from any disaster.
    is_done: watch::Receiver<bool>,
    /// The task that makes them.
    making: task::JoinHandle<()>,
}

/// How far the operators are.
#[derive(Default)]
struct State {
    seen: BTreeMap<u64, Ring>,
    /// What is added to the number of a ring that is seen now.
    offset: u64,
    /// What they heard last.
    heard: String,
    /// The number of the plan's changes that they have begun.
    begun: usize,
    /// When they began their last change.
    began_ns: u64,
    /// True if `--lost` has been possible for long. Then the cluster has no excuse, even if the
    /// nodes are back by now.
    is_overdue: bool,
}

impl State {
    /// The number that nodes give to the newest ring that was seen.
    fn newest(&self) -> u64 {
        let newest = self.seen.keys().last().copied().unwrap_or(0);
        newest.saturating_sub(self.offset)
    }

    fn see(&mut self, ring: Ring) {
        let number = ring.number + self.offset;
        self.seen.entry(number).or_insert(Ring { number, ..ring });
    }
}

impl Changes {
    /// Starts the operators of the plan, and watches the rings of all nodes.
    pub(crate) fn start(cluster: &Arc<Cluster>, faults: &Arc<Faults>, start_ns: u64) -> Self {
        let (state, (tell, is_done)) = (Arc::default(), watch::channel(false));
        if !cluster.plan.changes.is_empty() {
            for node in cluster.plan.node_numbers() {
                task::spawn(watch(node, Arc::clone(cluster), Arc::clone(&state)));
            }
        }
        let kept_state = Arc::clone(&state);
        let kept_faults = Arc::clone(faults);
        let (cluster, faults) = (Arc::clone(cluster), Arc::clone(faults));
        let making = task::spawn(async move {
            let (plan, is_disaster) = (&cluster.plan, !cluster.plan.is_within_budget());
            // The rest may be planned for a ring that is forgotten, so the recovery takes over.
            let faults_end = async {
                sleep_until(start_ns + plan.length.faults_ms * 1_000_000).await;
                time::sleep(INSISTS_FOR).await;
                while lock(&state).is_overdue {
                    time::sleep(PAUSE).await;
                }
                cluster.stop_ring_operators();
            };
            tokio::select! {
                biased;
                () = make_all(&cluster, &faults, &state, start_ns) => {}
                () = faults_end, if is_disaster => {}
            }
            if is_disaster {
                sleep_until(start_ns + plan.last_loss_ms() * 1_000_000).await;
                time::sleep(PAUSE).await;
                recovery::follow(&cluster, &faults, &state).await;
            }
            tell.send_replace(true);
        });
        Self { state: kept_state, faults: kept_faults, is_done, making }
    }

    /// True if some node has had a newer ring than all of `nodes`.
    pub(crate) async fn are_ahead_of(&self, cluster: &Cluster, nodes: &[NodeNo]) -> bool {
        let newest = lock(&self.state).newest();
        let Some(previous) = newest.checked_sub(1) else { return false };
        for node in nodes {
            if !matches!(cluster.ring(*node, previous).await, Ok(None)) {
                return false;
            }
        }
        true
    }

    /// Gives up the rest of the plan's changes, which may need a ring that is lost. An operator
    /// asks for what the ring lacks instead, once all nodes are back.
    pub(crate) fn start_over(&mut self, cluster: &Arc<Cluster>) {
        self.making.abort();
        cluster.stop_ring_operators();
        let (tell, is_done) = watch::channel(false);
        let cluster = Arc::clone(cluster);
        let faults = Arc::clone(&self.faults);
        let state = Arc::clone(&self.state);
        self.is_done = is_done;
        self.making = task::spawn(async move {
            recovery::repeat_changes(&cluster, &faults, &state).await;
            tell.send_replace(true);
        });
    }

    /// True if the operators have nothing left to do.
    pub(crate) fn is_done(&self) -> bool {
        *self.is_done.borrow()
    }

    /// Says what a change that had its time still waits for, if no fault can be the reason.
    pub(crate) async fn late(&self, plan: &ClusterPlan, cluster: &Cluster) -> Option<String> {
        if trace::count(events::MayStopYes::NAME) > 0 {
            return None;
        } else if let Some(faulty) = plan.lasting_faults() {
            return self.dead_end(cluster, &faulty).await;
        }
        let had_time =
            |change: &RingChange| change.at_ms + budget::CALM_MOVE_MS <= plan.length.faults_ms;
        let had_time = plan.changes.last().is_some_and(had_time);
        let rejoins = plan.changes.iter().skip(1).any(|change| is_autojoin(&cluster.plan, change));
        // A rejoin begins with its node's restart, whenever the leave has closed.
        let quiet_ms = cluster.plan.autojoin_s.unwrap_or(0) * 1_000;
        let waited_ms = (starling_world::now() - lock(&self.state).began_ns) / 1_000_000;
        let had_time = had_time && (!rejoins || waited_ms >= quiet_ms + budget::CALM_MOVE_MS);
        let is_calm = self.faults.effects_so_far().is_empty();
        // Replicas that are too many are kept for a while.
        if !is_calm || !had_time || plan.changes_copies() {
            return None;
        }
        let ring = cluster.ring(NodeNo(1), 0).await.ok()??;
        if ring.is_closed {
            return None;
        }
        Some(format!(
            "no fault happened, and data still moves {} s after the last change of the ring: {}",
            budget::CALM_MOVE_MS / 1_000,
            progress(cluster).await
        ))
    }

    /// Says why the ring has not closed without the `faulty` nodes, whose faults do not end.
    async fn dead_end(&self, cluster: &Cluster, faulty: &[NodeNo]) -> Option<String> {
        let plan = &cluster.plan;
        let State { begun, began_ns, .. } = *lock(&self.state);
        let waited_ms = (starling_world::now() - began_ns) / 1_000_000;
        // An earlier change is refused if its node died before it was made.
        if begun < plan.changes.len() || waited_ms < budget::RESCUE_MS {
            return None;
        }
        let asked = plan.node_numbers().into_iter().find(|node| !faulty.contains(node))?;
        let ring = cluster.ring(asked, 0).await.ok()??;
        trace::add(events::RingRescue { ring: ring.number, is_closed: ring.is_closed }.pack());
        if ring.is_closed && !faulty.iter().any(|node| ring.owners.contains(node)) {
            return None;
        }
        let heard = lock(&self.state).heard.clone();
        Some(format!(
            "dead end: {} s after an operator asked to take {} out, the ring has not closed \
             without it: {heard}; {}",
            waited_ms / 1_000,
            faulty[0],
            progress_at(cluster, asked).await
        ))
    }

    /// Waits until the operators [are done](Self::is_done), or says what holds them up.
    pub(crate) async fn finish(&mut self, cluster: &Cluster) -> Result<(), String> {
        // Changes queue up during faults, and each waits for the one before. So each has its time.
        let within = budget::move_time(&cluster.plan);
        let mut left = within;
        while time::timeout(left, self.is_done.wait_for(|is_done| *is_done)).await.is_err() {
            let taken = Duration::from_nanos(starling_world::now() - lock(&self.state).began_ns);
            left = within.saturating_sub(taken);
            if left.is_zero() {
                let heard = lock(&self.state).heard.clone();
                return Err(format!(
                    "an operator cannot change the ring in {} s without faults: {heard}; {}",
                    within.as_secs(),
                    progress(cluster).await,
                ));
            }
        }
        Ok(())
    }

    /// Waits until all changes are made, all data has moved, and all nodes know it. Returns the
    /// ring.
    ///
    /// # Errors
    /// A sentence about what did not happen in time.
    pub(crate) async fn settled(&mut self, cluster: &Cluster) -> Result<Ring, String> {
        self.finish(cluster).await?;
        let deadline = time::now() + budget::move_time(&cluster.plan);
        loop {
            let mut rings = Vec::new();
            for node in cluster.plan.node_numbers() {
                let asked = Process::latest(cluster.node_machine(node));
                match cluster.ring(node, 0).await {
                    // A node stops when it learns that it was given up. It must be back in time.
                    Err(_) if asked.was_given_up() => {
                        trace::add(events::SkippedGivenUpNode { node }.pack());
                        rings.push((node, None));
                    }
                    ring => rings.push((node, ring?)),
                }
            }
            let newest =
                rings.iter().filter_map(|(_, ring)| ring.as_ref()).max_by_key(|r| r.number);
            let newest = newest.cloned();
            let late = rings.iter().find(|(_, ring)| *ring != newest);
            if late.is_none()
                && let Some(ring) = newest.filter(|ring| ring.is_closed)
            {
                lock(&self.state).see(ring.clone());
                cluster.note_owners().await?;
                return Ok(ring);
            }
            if time::now() >= deadline {
                return Err(match late {
                    Some((node, _)) => format!("{node} does not get the newest ring in time"),
                    None => format!("the ring does not close in time: {}", progress(cluster).await),
                });
            }
            time::sleep(LOOK_EVERY).await;
        }
    }

    /// The rings that were seen, in the order of their numbers.
    pub(crate) fn take(&self) -> Vec<Ring> {
        std::mem::take(&mut lock(&self.state).seen).into_values().collect()
    }
}

/// Makes the changes of the plan, one after the other.
async fn make_all(
    cluster: &Arc<Cluster>,
    faults: &Arc<Faults>,
    state: &Arc<Mutex<State>>,
    start_ns: u64,
) {
    let (plan, mut ring) = (&cluster.plan, 0);
    for (place, change) in plan.changes.iter().enumerate() {
        time::sleep_until(time::Instant::from_nanos(start_ns + change.at_ms * 1_000_000)).await;
        lock(state).begun = place + 1;
        lock(state).began_ns = starling_world::now();
        for node in
            change.lost.iter().chain(change.remove.iter().filter(|_| plan.may_lose_voters()))
        {
            faults.await_given_up(*node);
        }
        let (autojoin, least) = (is_autojoin(plan, change), ring);
        let making = async {
            if autojoin && place > 0 {
                restart_when_out(cluster, &change.join, least).await;
                lock(state).began_ns = starling_world::now();
            }
            make((cluster, faults), change, least, state).await
        };
        let repeating = restart_after_restores(cluster, faults, &change.join, least);
        ring = tokio::select! {
            biased;
            ring = making => ring,
            never = repeating, if autojoin => match never {},
        };
        lock(state).is_overdue = false;
        trace::add(events::RingChanged { ring, joined: change.join.len() }.pack());
        for option in plan.options_of(change) {
            trace::add(match option.what {
                Adjustment::Weight(_) => events::RingWeight { ring }.pack(),
                Adjustment::Zone(_) => events::RingZone { ring }.pack(),
                Adjustment::Replace(_) => events::RingReplace { ring }.pack(),
            });
        }
        if autojoin {
            trace::add(events::RingAutojoin { ring }.pack());
        }
    }
}

/// Restarts `nodes` whenever they have not joined by themselves some time after a restore. That may
/// have put their processes into an old ring, and a process joins only once.
async fn restart_after_restores(
    cluster: &Arc<Cluster>,
    faults: &Faults,
    nodes: &[NodeNo],
    left: u64,
) -> Infallible {
    let mut since_ns = 0;
    loop {
        time::sleep(JOINS_WITHIN).await;
        if !faults.replaced_since(since_ns).is_empty() {
            since_ns = starling_world::now();
            restart_when_out(cluster, nodes, left).await;
        }
    }
}

/// Restarts `nodes` once they know that the ring `left`, in which they leave, has closed.
async fn restart_when_out(cluster: &Arc<Cluster>, nodes: &[NodeNo], left: u64) {
    for node in nodes {
        let is_out = |ring: Ring| ring.number >= left && ring.is_closed;
        while !cluster.ring(*node, 0).await.ok().flatten().is_some_and(is_out) {
            time::sleep(LOOK_EVERY).await;
        }
    }
    let start_ns = starling_world::now();
    nodes.iter().for_each(|node| cluster.hold_down(*node, Death::Stop));
    let (cluster, nodes) = (Arc::clone(cluster), nodes.to_vec());
    // They start again even if the change is given up meanwhile.
    let restart = task::spawn(async move {
        time::sleep(RESTART).await;
        for node in nodes {
            cluster.release(node);
            let (fault, end_ns) = (Effect::Down.on(node), starling_world::now());
            cluster.log(Disturbance { fault, start_ns, end_ns });
            trace::add(events::RingRejoin { node }.pack());
        }
    });
    restart.await.ok();
}

/// What the first node says of the change.
async fn progress(cluster: &Cluster) -> String {
    if cluster.plan.changes.is_empty() {
        return "the plan has no ring change".to_owned();
    }
    progress_at(cluster, NodeNo(1)).await
}

async fn progress_at(cluster: &Cluster, node: NodeNo) -> String {
    let (tell, told) = oneshot::channel();
    let (plan, address) = (Arc::clone(&cluster.plan), cluster.http_address(node));
    machine::start(cluster.ring_watcher(), move || async move {
        let request = Request::get("/v1/cluster/change");
        // An error says that the harness has given up waiting.
        tell.send(ask(&mut client(&plan, address), request).await).ok();
    });
    match told.await {
        Ok(Ok(progress)) => progress::in_words(&progress),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "no answer".to_owned(),
    }
}

/// Notes each ring that `node` has.
async fn watch(node: NodeNo, cluster: Arc<Cluster>, state: Arc<Mutex<State>>) {
    loop {
        let newest = lock(&state).newest();
        // A node that is down is asked again later.
        if let Ok(Some(ring)) = cluster.ring(node, newest).await {
            lock(&state).see(ring);
        }
        time::sleep(LOOK_EVERY).await;
    }
}

/// Lets each operator of `change` repeat it until it is made, on a ring that is not older than
/// `least`. Returns the number of the ring then.
async fn make(
    (cluster, faults): (&Arc<Cluster>, &Arc<Faults>),
    change: &RingChange,
    least: u64,
    state: &Arc<Mutex<State>>,
) -> u64 {
    let nodes: Vec<SocketAddr> =
        cluster.plan.node_numbers().into_iter().map(|node| cluster.http_address(node)).collect();
    let mut operators = Vec::new();
    for (place, asked) in change.asked.iter().enumerate() {
        let (mut nodes, change) = (nodes.clone(), change.clone());
        let operator = cluster.ring_operator(place);
        let (cluster, faults) = (Arc::clone(cluster), Arc::clone(faults));
        nodes.rotate_left(asked.index());
        let state = Arc::clone(state);
        let told = start_on(operator, async move {
            insist((&cluster, &faults), &nodes, &change, least, &state).await
        });
        operators.push(told);
    }
    let mut ring = least;
    for told in operators {
        ring = ring.max(told.await.unwrap_or(least));
    }
    ring
}

/// Asks one node after the other for the change until it is made.
async fn insist(
    (cluster, faults): (&Cluster, &Faults),
    nodes: &[SocketAddr],
    change: &RingChange,
    least: u64,
    state: &Mutex<State>,
) -> u64 {
    let mut change = change.clone();
    let mut refused_up = 0;
    let mut was_refused = false;
    // Since when `--lost` has been possible.
    let mut possible_ns = starling_world::now();
    for address in nodes.iter().cycle() {
        match attempt((cluster, faults), *address, &change, least).await {
            Ok(ring) => return ring,
            Err(why) => {
                refused_up += u32::from(why.has(Code::NodeUp));
                let closed = lock(state).seen.values().rfind(|ring| ring.is_closed).cloned();
                let voters = closed.map_or_else(|| cluster.plan.owners(), |ring| ring.owners);
                if why.lacks_spare || needs_a_voter(&change, &why, &voters) {
                    possible_ns = starling_world::now();
                }
                // A refusal says more than a later failure to reach some node.
                let is_refusal = !why.codes.is_empty();
                if is_refusal || !was_refused {
                    lock(state).heard = format!("{address} said: {why}");
                }
                was_refused |= is_refusal;
            }
        }
        let now_ns = starling_world::now();
        if !are_alone_down(cluster, faults, &change.lost, possible_ns) {
            possible_ns = now_ns;
        }
        lock(state).is_overdue |=
            now_ns - possible_ns > budget::down_within_ns(&cluster.plan) + LOST_WITHIN_NS;
        if refused_up > UP_MAX
            && !lock(state).is_overdue
            && change.remove.len() + change.lost.len() > 0
        {
            // It is back, or was never gone.
            trace::add(events::SkippedRemoval.pack());
            change.leave.append(&mut change.remove);
            change.leave.append(&mut change.lost);
        }
        time::sleep(PAUSE).await;
    }
    unreachable!("a plan has nodes")
}

/// True if `refusal` rightly asks for one of the `voters`, the nodes of the last closed ring.
fn needs_a_voter(change: &RingChange, refusal: &Refusal, voters: &[NodeNo]) -> bool {
    refusal.has(Code::NoVoterLeft) && voters.iter().all(|node| change.lost.contains(node))
}

/// True if the `lost` nodes are down, no other one has lost its directory, and no fault was on
/// another node or a link since `from_ns`.
fn are_alone_down(cluster: &Cluster, faults: &Faults, lost: &[NodeNo], from_ns: u64) -> bool {
    let is_down = |node: &NodeNo| !machine::is_running(cluster.node_machine(*node));
    let is_theirs = |d: &Disturbance| lost.iter().any(|node| d.fault == d.fault.what.on(*node));
    !lost.is_empty()
        && lost.iter().all(is_down)
        && faults.replaced_since(0).iter().all(|node| lost.contains(node))
        && faults.effects_since(from_ns).iter().all(is_theirs)
}

/// Asks the node at `address` for the change. Returns the number of the ring in which it is made.
async fn attempt(
    (cluster, faults): (&Cluster, &Faults),
    address: SocketAddr,
    change: &RingChange,
    least: u64,
) -> Result<u64, Refusal> {
    let plan = &cluster.plan;
    let mut client = client(plan, address);
    let present = ask(&mut client, Request::get("/v1/cluster/change")).await?;
    let ring = present["ring"].as_u64().unwrap_or(0);
    if ring < least {
        return Err(Refusal::because(format!("it has the old ring {ring}")));
    }
    let datacenter = change.datacenter.map(|number| format!("d{number}"));
    let copies = match &datacenter {
        Some(name) => present["datacenters"][name].as_u64().unwrap_or(0),
        None => present["copies"].as_u64().unwrap_or(0),
    };
    let has_copies = change.copies.is_none_or(|wanted| copies == u64::from(wanted));
    let options = plan.options_of(change);
    // The response shows no weights or zones. Committing them twice does no harm.
    let mut is_made =
        has_copies && (options.is_empty() || change.join.len() + change.leaving().count() > 0);
    for node in change.join.iter().chain(change.leaving()) {
        is_made &= is_owner(&present, *node) == change.join.contains(node);
    }
    // This operator stays until the ring is closed: a node may die while it leaves.
    let stays = plan.lasting_faults().is_some_and(|faulty| change.remove == faulty);
    let hindrance = if stays { hindrance(&mut client, copies).await } else { None };
    if is_made && hindrance.is_none() {
        if stays && present["open"] != false {
            return Err(Refusal::because("its ring is open"));
        }
        let again = ask(&mut client, Request::get("/v1/cluster/change")).await?;
        return if again["ring"] == ring {
            Ok(ring)
        } else {
            Err(Refusal::because("its ring changes"))
        };
    }
    if is_autojoin(plan, change) {
        return Err(Refusal::because("a node with autojoin_s has not joined"));
    }
    let has_full_disk = plan.lasting_faults().is_some_and(|faulty| change.leave == faulty);
    if has_full_disk && !change.join.is_empty() {
        heed_refusal(&mut client, &change.leave).await?;
    }
    let mut wish = Wish::new(plan, change, &members(&present));
    if is_made {
        wish = wish.only_remedies();
    }
    if let Some(refusal) = hindrance {
        wish.follow(&refusal)?;
        trace::add(events::RingAdviceFollowed.pack());
    }
    let plan = wish.plan(&mut client).await?;
    destroy(cluster, faults, &change.lost)?;
    let made = wish.commit(&mut client, &plan).await?;
    if stays {
        return Err(Refusal::because("its ring is open"));
    }
    if !change.lost.is_empty() {
        trace::add(
            events::LossClaimed { partitions: plan["partitions_lost"].as_u64().unwrap_or(0), ring }
                .pack(),
        );
    }
    made["ring"]
        .as_u64()
        .ok_or_else(|| Refusal::because(format!("an answer without a ring: {made}")))
}

/// Empties the disks of the `lost` nodes, since `--lost` is for machines that are gone for good.
/// Fails if one runs: the cluster may only be unable to reach it.
fn destroy(cluster: &Cluster, faults: &Faults, lost: &[NodeNo]) -> Result<(), Refusal> {
    if let Some(node) = lost.iter().find(|node| machine::is_running(cluster.node_machine(**node))) {
        return Err(Refusal::because(format!("{node} runs, so it is not lost")).with(Code::NodeUp));
    }
    for node in lost.iter().filter(|node| disk::used(cluster.node_machine(**node)) > 0) {
        disk::wipe(cluster.node_machine(*node));
        let (fault, end_ns) = (Effect::RolledBack.on(*node), starling_world::now());
        faults.log(Disturbance { fault, start_ns: 0, end_ns });
    }
    Ok(())
}

/// Asks for a change that needs a closed ring, as an operator would who does not know that a node
/// is dead. Returns the refusal, if an earlier change is its reason.
async fn hindrance(client: &mut Caller, copies: u64) -> Option<Refusal> {
    let other = json!({"copies": if copies == 1 { 2 } else { copies - 1 }, "fewer_zones": true});
    let refusal = ask(client, post("/v1/cluster/plan", &other)).await.err()?;
    refusal.has(Code::DataMoving).then_some(refusal)
}

/// Asks whether `nodes` can leave without a new node. If the refusal only says to wait, that is the
/// error.
async fn heed_refusal(client: &mut Caller, nodes: &[NodeNo]) -> Result<(), Refusal> {
    let alone = json!({"leave": nodes, "fewer_zones": true});
    match ask(client, post("/v1/cluster/plan", &alone)).await {
        Err(why) if why.remedy == Some(Remedy::Join) || why.has(Code::TooFewNodes) => {
            trace::add(events::RingAdviceFollowed.pack())
        }
        Err(why) if why.remedy.is_none() && why.has(Code::DataMoving) => return Err(why),
        Ok(_) | Err(_) => {}
    }
    Ok(())
}

/// The nodes that `progress` lists.
fn members(progress: &Value) -> Vec<NodeNo> {
    let rows = progress["nodes"].as_array().into_iter().flatten();
    rows.filter_map(|row| serde_json::from_value(row["name"].clone()).ok()).collect()
}

/// True if `progress` lists `node` as a storage node that stays.
fn is_owner(progress: &Value, node: NodeNo) -> bool {
    let mut rows = progress["nodes"].as_array().into_iter().flatten();
    rows.any(|row| row["name"] == node.to_string() && row["leaves"] == false)
}

fn post(path: &str, body: &Value) -> Request {
    Request { body: body.to_string().into(), ..Request::new(Method::POST, path) }
}

/// True if the nodes make `change` by themselves: the first one, and any that repeats it.
fn is_autojoin(plan: &ClusterPlan, change: &RingChange) -> bool {
    let is_same = !change.join.is_empty() && change.join == plan.autojoining();
    is_same && change.leaving().next().is_none() && change.copies.is_none()
}

/// Plans the change `wish`, and commits that plan.
pub(super) async fn plan_and_commit(
    client: &mut Caller,
    mut wish: Value,
) -> Result<Value, Refusal> {
    let planned = ask(client, post("/v1/cluster/plan", &wish)).await?;
    wish["after"] = planned["after"].clone();
    wish["digest"] = planned["digest"].clone();
    ask(client, post("/v1/cluster/commit", &wish)).await
}

async fn ask(client: &mut Caller, request: Request) -> Result<Value, Refusal> {
    let heard = client.send(request, time::now() + ANSWER_WITHIN).await;
    let response = heard.map_err(Refusal::because)?;
    if response.status != 200 {
        return Err(Refusal::read(&response.body));
    }
    serde_json::from_slice(&response.body).map_err(Refusal::because)
}

impl Cluster {
    /// The storage nodes and the voters of n1's ring.
    async fn owners(&self) -> Result<(BTreeMap<NodeNo, Placement>, Vec<NodeNo>), String> {
        let (owners, voters) = self.ask(NodeNo(1), Question::Owners).await?;
        Ok((owners.into_iter().collect(), voters))
    }

    /// Writes the storage nodes and the voters of n1's ring into the trace.
    async fn note_owners(&self) -> Result<(), String> {
        let (owners, voters) = self.owners().await?;
        for voter in voters {
            trace::add(events::FinalVoter { node: voter }.pack());
        }
        for (node, placed) in owners {
            let placement = (placed.zone, placed.vnodes);
            trace::add(events::FinalOwner { node, placement }.pack());
        }
        Ok(())
    }

    /// The ring of `node`, if its number is higher than `known`.
    async fn ring(&self, node: NodeNo, known: u64) -> Result<Option<Ring>, String> {
        self.ring_of(Arc::clone(&self.keys), node, known).await
    }

    /// The same with the holders of other `keys` than those of the plan.
    pub(crate) async fn ring_of(
        &self,
        keys: Arc<[String]>,
        node: NodeNo,
        known: u64,
    ) -> Result<Option<Ring>, String> {
        self.ask(node, |answer| Question::Ring { known, keys, answer }).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_surviving_voter_must_be_enough() {
        let refusal = &Refusal::read(br#"{"detail":"","codes":["no-voter-left"]}"#);
        let change = &RingChange { lost: vec![NodeNo(1), NodeNo(2)], ..RingChange::default() };
        assert!(needs_a_voter(change, refusal, &[NodeNo(1)]));
        assert!(!needs_a_voter(change, refusal, &[NodeNo(1), NodeNo(3)]));
        assert!(!needs_a_voter(change, &Refusal::because("it is busy"), &[NodeNo(1)]));
    }
}
