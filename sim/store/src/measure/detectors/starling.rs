//! Runs Starling's membership protocol in the simulation, as the node does.
//!
//! A restarted member keeps its name and node id, and has the next generation. Unlike a node, it
//! remembers no other members, so it learns them from the seeds.

use std::time::Duration;

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use starling::domain::causality::NodeId;
use starling::domain::membership::{Effects, Event, Health, Machine, MemberInfo, Options, Rule};
use starling::runtime::time::Instant;

use super::schedule::BEGIN;
use super::{Belief, Detector, Factory, MemberIndex, Outbox, StartInfo, address_of, index_of};

/// Wall clock at the start of a run, in ms since 1970.
const WALL_MS: u64 = 1_750_000_000_000;

/// Starts Starling's membership machines.
#[derive(Clone, Copy, Debug)]
pub struct StarlingFactory {
    name: &'static str,
    rule: Rule,
}

impl StarlingFactory {
    /// Uses the default rule: phi accrual.
    pub fn phi() -> Self {
        Self { name: "starling", rule: Options::default().rule }
    }

    /// Uses the simple rule: three missed heartbeats.
    pub const fn count() -> Self {
        Self { name: "starling count", rule: Rule::Count { missed: 3 } }
    }

    fn options(self) -> Options {
        Options { interval: Duration::from_secs(1), rule: self.rule, ..Options::default() }
    }
}

impl Factory for StarlingFactory {
    fn name(&self) -> &'static str {
        self.name
    }

    fn settings(&self) -> String {
        let rule = match self.rule {
            Rule::Phi { threshold } => format!("phi {threshold}"),
            Rule::Count { missed } => format!("{missed} missed beats"),
        };
        let Options { interval, fanout, .. } = self.options();
        format!("gossip every {} s with {fanout}, {rule}, no secret", interval.as_secs())
    }

    fn start(&self, mut info: StartInfo) -> Box<dyn Detector> {
        let own = MemberInfo {
            name: name(info.index).into(),
            node: NodeId(info.index as u64 + 1),
            generation: info.starts + 1,
            process: info.rng.next_u64(),
            gossip: address_of(info.index),
            rpc: address_of(info.index).to_string().into(),
            http: format!("{}:8000", address_of(info.index).ip()).into(),
            zone: format!("zone-{}", info.index % 3).into(),
            datacenter: ["lab", "far"][info.datacenter].into(),
            vnodes: 256,
            load: 0,
        };
        let passed_ms = u64::try_from(info.now.since(BEGIN).as_millis()).expect("runs are short");
        let mut machine = Machine::new(own, WALL_MS + passed_ms, self.options(), info.now);
        machine.set_seeds(info.seeds.iter().map(|seed| address_of(*seed)).collect());
        Box::new(StarlingDetector { machine, effects: Effects::default() })
    }
}

fn name(index: MemberIndex) -> String {
    format!("n{index}")
}

struct StarlingDetector {
    machine: Machine,
    effects: Effects,
}

impl StarlingDetector {
    fn forward_effects(&mut self, out: &mut Outbox) {
        for (to, datagram) in self.effects.datagrams.drain(..) {
            out.send(index_of(to), datagram);
        }
        for event in self.effects.events.drain(..) {
            let name = match event {
                Event::Learned(name)
                | Event::Changed(name)
                | Event::Restarted(name)
                | Event::Up(name)
                | Event::Suspected(name)
                | Event::Unreachable(name)
                | Event::Down(name)
                | Event::Stopped(name) => name,
                Event::NewerRing(_)
                | Event::JoinState(_)
                | Event::NameWanted(_)
                | Event::NameShared(_) => continue,
            };
            let belief = match self.machine.health(&name) {
                Health::Unknown => Belief::Unknown,
                Health::Up => Belief::Up,
                Health::Suspect => Belief::Suspect,
                // No member stops cleanly here, so a stopped member is a dead one. Requests go
                // to no unreachable member, so that is a mistake too if it runs.
                Health::Unreachable | Health::Down | Health::Stopped => Belief::Down,
            };
            let index = name[1..].parse().expect("names are those that this file gives");
            out.believe(index, belief);
        }
    }
}

impl Detector for StarlingDetector {
    fn next_tick(&self) -> Instant {
        self.machine.next_tick()
    }

    fn tick(&mut self, now: Instant, rng: &mut ChaCha8Rng, out: &mut Outbox) {
        self.machine.tick(now, rng, &mut self.effects);
        self.forward_effects(out);
    }

    fn receive(
        &mut self,
        now: Instant,
        from: MemberIndex,
        content: &[u8],
        rng: &mut ChaCha8Rng,
        out: &mut Outbox,
    ) {
        self.machine.receive(now, address_of(from), content, rng, &mut self.effects);
        self.forward_effects(out);
    }
}
