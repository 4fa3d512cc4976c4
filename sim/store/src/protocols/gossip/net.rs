//! Membership machines, and the datagrams between them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use starling::domain::causality::NodeId;
use starling::domain::formats::FormatLevel;
use starling::domain::membership::{
    ClusterId, Effects, Event, JoinState, Machine, MemberInfo, Options, Rule, StoredIds,
};
use starling::domain::ring::Member;
use starling::runtime::time::Instant;

use super::super::journal::{Journal, Topic};
use super::super::name;
use super::super::timeline::Timeline;
use super::beliefs::Beliefs;
use crate::dice::{Dice, Die};
use crate::oracle::{Check, Invariant};
use crate::plan::protocol::ProtocolPlan;
use crate::run::WALL_START_MS;

/// A datagram has at most 1,400 bytes, and each member of its cluster can read it.
const DATAGRAM: Check = Check::safety(Invariant::Bounds, "datagram");

/// The datagrams that wait for a paused process. Further ones are lost.
const INBOX_MAX: usize = 64;

pub(super) struct Net {
    pub(super) journal: Journal,
    pub(super) beliefs: Beliefs,
    /// The members, and behind them one machine for an intruder.
    pub(super) nodes: Vec<Node>,
    pub(super) links: Links,
    pub(super) options: Options,
    /// The members that all have as their seeds.
    seeds: Vec<usize>,
    near_delay_us: u64,
    far_delay_us: u64,
    timeline: Timeline<Step>,
    die: Die,
}

pub(super) struct Node {
    pub(super) info: MemberInfo,
    pub(super) process: Option<Process>,
    /// What its directory holds.
    pub(super) remembered: Vec<MemberInfo>,
    pub(super) ids: StoredIds,
    pub(super) configured_id: Option<ClusterId>,
    /// Its configuration lists another seed than those of the members, and that one is down.
    pub(super) has_other_seeds: bool,
    pub(super) clock_error_ms: i64,
    /// It has all members as its seeds, since it may remember none that is up.
    pub(super) has_all_seeds: bool,
}

pub(super) struct Process {
    pub(super) machine: Machine,
    rng: ChaCha8Rng,
    tick_at: Option<Instant>,
    /// What has come since it was paused; `None`: it runs.
    inbox: Option<Vec<Step>>,
}

/// The faults of the network.
#[derive(Default)]
pub(super) struct Links {
    /// These nodes reach only each other.
    pub(super) apart: Vec<usize>,
    /// Nothing passes from the first node of each pair to the second.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    pub(super) loss_percent: u64,
    pub(super) duplicate_percent: u64,
    /// The most that a datagram is late.
    pub(super) extra_us: u64,
}

enum Step {
    Tick(usize),
    Datagram { from: SocketAddr, to: usize, bytes: Vec<u8> },
}

impl AsMut<Journal> for Net {
    fn as_mut(&mut self) -> &mut Journal {
        &mut self.journal
    }
}

impl Net {
    /// The cluster of `plan`. No process runs yet.
    pub(super) fn new(plan: &ProtocolPlan) -> Self {
        let mut die = Dice::new(plan.seed).stream("gossip cluster", 0, 0);
        let datacenters = die.weighted(&[(7, 1), (2, 2), (1, 3)]).min(plan.members);
        let proxies = if die.chance(40) { 1 + die.index(plan.members / 2) } else { 0 };
        let owners = plan.members - proxies;
        // With long records, an answer takes several datagrams.
        let zone = "z".repeat(die.pick(&[1, 1, 200]));
        let node = |index: usize| Node {
            info: MemberInfo {
                name: name(index).into(),
                node: NodeId(index as u64 + 1),
                generation: 0,
                process: 0,
                gossip: SocketAddr::from(([10, 0, 0, index as u8], 7000)),
                rpc: format!("{}:7000", name(index)).into(),
                http: format!("{}:8080", name(index)).into(),
                zone: zone.as_str().into(),
                datacenter: format!("d{}", 1 + index % datacenters).into(),
                vnodes: if index < owners { 256 } else { 0 },
                load: 0,
            },
            process: None,
            remembered: Vec::new(),
            ids: StoredIds::default(),
            configured_id: None,
            has_other_seeds: false,
            clock_error_ms: 0,
            has_all_seeds: false,
        };
        let options = Options {
            keys: if die.chance(5) { vec![[7; 32]] } else { Vec::new() },
            interval: Duration::from_millis(die.pick(&[250, 1_000, 1_000, 5_000])),
            rule: if die.chance(70) { Options::default().rule } else { Rule::Count { missed: 3 } },
            members_min: plan.members,
            ..Options::default()
        };
        let mut journal = Journal::default();
        journal.say(format!(
            "storage nodes: {owners}, proxies: {proxies}, datacenters: {datacenters}, interval: \
             {:?}, {:?}",
            options.interval, options.rule
        ));
        let seed_count = 1 + die.index(owners.min(3));
        let near_delay_us = die.magnitude(100, 5_000);
        Self {
            journal,
            beliefs: Beliefs::new(plan.members, options.interval),
            nodes: (0..=plan.members).map(node).collect(),
            links: Links::default(),
            options,
            seeds: die.sample(&Vec::from_iter(0..owners), seed_count),
            near_delay_us,
            far_delay_us: if datacenters > 1 {
                die.magnitude(5_000, 150_000)
            } else {
                near_delay_us
            },
            timeline: Timeline::new(),
            die,
        }
    }

    pub(super) fn members(&self) -> Vec<usize> {
        (0..self.intruder()).collect()
    }

    /// The index of the machine that is no member.
    pub(super) fn intruder(&self) -> usize {
        self.nodes.len() - 1
    }

    pub(super) fn are_near(&self, one: usize, other: usize) -> bool {
        self.nodes[one].info.datacenter == self.nodes[other].info.datacenter
    }

    pub(super) fn has_datacenters(&self) -> bool {
        !self.are_near(0, 1)
    }

    /// The machine of `node`, unless it is dead or paused.
    pub(super) fn running(&self, node: usize) -> Option<&Machine> {
        let process = self.nodes[node].process.as_ref()?;
        process.inbox.is_none().then_some(&process.machine)
    }

    /// So many intervals, and the time that a few datagrams spend on links.
    pub(super) fn bound(&self, intervals: u32) -> Duration {
        self.options.interval * intervals + Duration::from_micros(10 * self.far_delay_us)
    }

    /// Starts the process of `node`, or lets a paused one go on.
    pub(super) fn start(&mut self, node: usize) {
        if self.nodes[node].process.is_some() {
            return self.resume(node);
        }
        self.journal.say(format!("{} starts", name(node)));
        let (now, nonce) = (self.journal.now(), self.die.within(1, u64::MAX));
        let owners = self.nodes[..self.intruder()].iter().filter(|one| one.info.vnodes > 0);
        let owners: Vec<Member> = owners.map(|one| ring_member(&one.info)).collect();
        let seeds = self.seeds_of(node);
        let own = &mut self.nodes[node];
        own.info.generation += 1;
        own.info.process = FormatLevel::CURRENT.nonce(nonce);
        let wall_ms = WALL_START_MS + now.as_nanos() / 1_000_000;
        let wall_ms = wall_ms.saturating_add_signed(own.clock_error_ms);
        let mut machine = Machine::new(own.info.clone(), wall_ms, self.options.clone(), now);
        let written = if own.has_other_seeds { "other:7000" } else { "seeds:7000" };
        machine.start_with_ids(own.ids.clone(), own.configured_id, &[written.to_owned()]);
        for member in &own.remembered {
            machine.remember(member.clone());
        }
        machine.set_seeds(seeds);
        machine.expect_members(owners.iter(), now);
        let rng = Dice::new(nonce).stream("machine", 0, 0).into_rng();
        own.process = Some(Process { machine, rng, tick_at: None, inbox: None });
        self.beliefs.forget(node);
        self.carry_out(node, Effects::default());
    }

    /// Starts `node` on a directory without an id, as one of a cluster that has made `id`.
    pub(super) fn start_in(&mut self, node: usize, id: ClusterId) {
        self.start(node);
        self.call(node, |machine, _| machine.set_cluster_id(id));
    }

    /// The present addresses of the seeds of `node`.
    pub(super) fn seeds_of(&self, node: usize) -> Vec<SocketAddr> {
        if self.nodes[node].has_other_seeds {
            return vec![SocketAddr::from(([10, 0, 1, 1], 7000))];
        }
        let seeds = if self.nodes[node].has_all_seeds { &self.members() } else { &self.seeds };
        seeds.iter().map(|seed| self.nodes[*seed].info.gossip).collect()
    }

    pub(super) fn kill(&mut self, node: usize) {
        let own = &mut self.nodes[node];
        let Some(Process { machine, .. }) = own.process.take() else { return };
        self.journal.say(format!("{} exits", name(node)));
        own.info = machine.own().clone();
        own.ids = machine.stored_ids().clone();
        let known = machine.members(self.journal.now()).into_iter().map(|view| view.info);
        own.remembered = known.filter(|info| !info.is_placeholder()).collect();
    }

    pub(super) fn stop(&mut self, node: usize) {
        if self.running(node).is_some() {
            self.journal.say(format!("{} says goodbye", name(node)));
            self.call(node, |machine, out| machine.goodbye(out));
        }
        self.kill(node);
    }

    /// Kills `node`, and empties its directory.
    pub(super) fn wipe(&mut self, node: usize) {
        self.kill(node);
        self.journal.say(format!("{} loses its directory", name(node)));
        let own = &mut self.nodes[node];
        own.info.node = NodeId(self.die.within(100, 1 << 60));
        own.info.generation = 0;
        own.remembered.clear();
        own.ids = StoredIds::default();
        own.has_all_seeds = true;
    }

    pub(super) fn pause(&mut self, node: usize) {
        if let Some(process) = &mut self.nodes[node].process
            && process.inbox.is_none()
        {
            process.inbox = Some(Vec::new());
            self.journal.say(format!("{} is paused", name(node)));
        }
    }

    fn resume(&mut self, node: usize) {
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some(mut steps) = process.inbox.take() else { return };
        self.journal.say(format!("{} goes on", name(node)));
        // Its timer may fire before it has read all datagrams.
        steps.insert(self.die.index(steps.len() + 1), Step::Tick(node));
        for step in steps {
            self.timeline.add(self.journal.now(), step);
        }
    }

    /// Calls the machine of `node`, if it has a process.
    pub(super) fn call(&mut self, node: usize, call: impl FnOnce(&mut Machine, &mut Effects)) {
        let Some(process) = &mut self.nodes[node].process else { return };
        let mut out = Effects::default();
        call(&mut process.machine, &mut out);
        self.carry_out(node, out);
    }

    pub(super) fn run_intervals(&mut self, count: u64) {
        self.run_for(self.options.interval * count as u32);
    }

    pub(super) fn run_for(&mut self, time: Duration) {
        let end = self.journal.now() + time;
        while let Some(step) = self.timeline.next(&mut self.journal, end) {
            self.take(step);
        }
    }

    fn take(&mut self, step: Step) {
        let (Step::Tick(node) | Step::Datagram { to: node, .. }) = step;
        let Some(process) = &mut self.nodes[node].process else { return };
        if let Some(inbox) = &mut process.inbox {
            if inbox.len() < INBOX_MAX {
                inbox.push(step);
            }
            return;
        }
        let (now, mut out) = (self.journal.now(), Effects::default());
        match step {
            Step::Tick(_) if now < process.machine.next_tick() => {}
            Step::Tick(_) => {
                process.tick_at = None;
                process.machine.tick(now, &mut process.rng, &mut out);
            }
            Step::Datagram { from, bytes, .. } => {
                process.machine.receive(now, from, &bytes, &mut process.rng, &mut out);
                let is_right = bytes.len() <= 1_400 && process.machine.counters().malformed == 0;
                self.journal.check(DATAGRAM, Topic::General, is_right, || {
                    format!("{} gets {} bytes, too many or unreadable", name(node), bytes.len())
                });
            }
        }
        self.carry_out(node, out);
    }

    fn carry_out(&mut self, node: usize, out: Effects) {
        for (address, bytes) in out.datagrams {
            self.send(node, address, bytes);
        }
        let Some(Process { machine, tick_at, .. }) = &mut self.nodes[node].process else { return };
        for member in &out.probed {
            self.beliefs.note_probe(&mut self.journal, node, member);
        }
        for event in &out.events {
            self.beliefs.note(&mut self.journal, node, machine, event);
            if let Event::JoinState(JoinState::Outdated { generation }) = event {
                self.journal.say(format!("{} finds its directory outdated", name(node)));
                machine.renew(NodeId(self.die.within(100, 1 << 60)), generation + 1);
            }
        }
        let due = machine.next_tick();
        if tick_at.replace(due) != Some(due) {
            self.timeline.add(due, Step::Tick(node));
        }
    }

    fn send(&mut self, node: usize, address: SocketAddr, bytes: Vec<u8>) {
        let Some(to) = self.nodes.iter().position(|one| one.info.gossip == address) else { return };
        let links = &self.links;
        let is_cut = links.apart.contains(&node) != links.apart.contains(&to)
            || links.cuts.contains(&(node, to));
        if is_cut || self.die.chance(links.loss_percent) {
            return;
        }
        let from = self.nodes[node].info.gossip;
        let delay_us = if self.are_near(node, to) { self.near_delay_us } else { self.far_delay_us };
        let copies = 1 + usize::from(self.die.chance(links.duplicate_percent));
        for bytes in std::iter::repeat_n(bytes, copies) {
            let delay =
                Duration::from_micros(self.die.within(delay_us / 2, delay_us + links.extra_us));
            self.timeline.add(self.journal.now() + delay, Step::Datagram { from, to, bytes });
        }
    }
}

fn ring_member(info: &MemberInfo) -> Member {
    Member {
        name: info.name.to_string(),
        zone: info.zone.to_string(),
        datacenter: info.datacenter.to_string(),
        vnodes: info.vnodes,
    }
}
