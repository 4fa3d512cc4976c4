//! The faults of a plan: what goes wrong, when, and for how long.

use serde::{Deserialize, Serialize};

use super::Stage;
use crate::machine::{Machine, NodeNo};

/// One fault. Faults may overlap. Where two set the same thing, the later one wins until it ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault<K = FaultKind> {
    /// The number of the fault. Removing other faults does not change it.
    pub id: u32,
    /// When it begins.
    pub at: At,
    /// How long it lasts. Healing ends it earlier.
    pub for_ms: u64,
    /// What it does.
    pub what: K,
}

/// When a fault begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum At {
    /// This many milliseconds after every node was ready.
    Ms(u64),
    /// Right after a machine did something.
    On(Trigger),
}

/// The moment right after a machine did `event` for the `count`th time since every node was ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trigger {
    /// The name of the event in the trace.
    pub event: String,
    /// The machine.
    pub machine: Machine,
    /// The number of the event, from 1.
    pub count: u64,
    /// The delay after the event, in simulated microseconds.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub after_us: u64,
}

/// What a fault does: the harness injects it, or the system's own test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A fault that any system can have.
    Common(FaultKind),
    /// A fault that only this system knows.
    Own {
        /// The name of its kind.
        name: &'static str,
        /// What it does, in words.
        words: String,
    },
}

impl Cause {
    /// The name of the kind in plans and reports.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Common(kind) => kind.name(),
            Self::Own { name, .. } => name,
        }
    }

    /// What it does, in words, with the names that `stage` has for nodes.
    pub fn words(&self, stage: &Stage) -> String {
        match self {
            Self::Common(kind) => kind.words(&|node| stage.machine_name(node.0)),
            Self::Own { words, .. } => words.clone(),
        }
    }
}

impl Fault<Cause> {
    /// Checks that `faults` can be injected on `stage`.
    ///
    /// # Errors
    /// A sentence that says what is impossible.
    pub fn check_all(faults: &[Self], stage: &Stage) -> Result<(), String> {
        let mut ids = std::collections::BTreeSet::new();
        for Self { id, at, what, .. } in faults {
            if !ids.insert(id) {
                return Err(format!("two faults with id {id}"));
            }
            let mut named = Vec::new();
            if let At::On(trigger) = at {
                if trigger.count == 0 {
                    return Err(format!("fault {id} waits for the event 0: the first is 1"));
                }
                named.push(trigger.machine);
            }
            if let Cause::Common(kind) = what {
                if let FaultKind::FlappingLink { period_ms: ..10, .. } = kind {
                    return Err(format!("fault {id} flaps faster than every 10 ms"));
                }
                named.extend(kind.nodes().into_iter().map(Machine::Node));
            }
            for machine in named {
                match machine {
                    Machine::Node(node) if node.index() >= stage.nodes.len() => {
                        return Err(format!("there is no node {node}"));
                    }
                    Machine::Client(client) if client.index() >= stage.clients => {
                        return Err(format!("there is no client {client}"));
                    }
                    Machine::Node(_) | Machine::Client(_) => {}
                }
            }
        }
        Ok(())
    }
}

/// What a fault does. It leaves links between nodes and clients alone unless it says otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum FaultKind {
    /// Nothing passes between the named nodes and the others.
    Partition {
        /// The named nodes.
        side: Vec<NodeNo>,
    },
    /// Nothing passes from some nodes to some others. The way back is open.
    OneWay {
        /// The senders.
        from: Vec<NodeNo>,
        /// The receivers.
        to: Vec<NodeNo>,
    },
    /// One node is cut off.
    Isolate {
        /// The node.
        node: NodeNo,
        /// True: it is cut off from clients too.
        clients: bool,
    },
    /// One zone is cut off from the others.
    ZoneSplit {
        /// The zone.
        zone: u32,
    },
    /// Packets take longer, one way.
    SlowLink {
        /// The sender.
        from: NodeNo,
        /// The receiver.
        to: NodeNo,
        /// The least delay that is added. The most is twice as much.
        extra_ms: u64,
    },
    /// Packets are lost, one way.
    LossyLink {
        /// The sender.
        from: NodeNo,
        /// The receiver.
        to: NodeNo,
        /// Packets lost, of a million.
        loss_ppm: u32,
    },
    /// A link is cut and whole by turns, both ways. Each period begins with the cut, which takes
    /// half of it.
    FlappingLink {
        /// One end.
        from: NodeNo,
        /// The other.
        to: NodeNo,
        /// The length of a cut and the pause after it together; 10 at least.
        period_ms: u64,
    },
    /// Datagrams between nodes are lost or doubled. Connections are not affected.
    LossyDatagrams {
        /// Datagrams lost, of a million.
        loss_ppm: u32,
        /// Datagrams that arrive twice, of a million.
        duplicate_ppm: u32,
    },
    /// One node after the other is asked to stop, stays down for a while, and is started again.
    RollingRestart {
        /// The nodes, in the order of their turns.
        nodes: Vec<NodeNo>,
        /// How long each is down, and how long it runs before the next is stopped.
        pause_ms: u64,
    },
    /// All processes are killed at once, and start one after the other.
    FullRestart {
        /// The nodes, in the order in which they start.
        order: Vec<NodeNo>,
        /// The pause before each start.
        pause_ms: u64,
    },
    /// One process is killed and stays down for 10 s or more.
    Away {
        /// The node.
        node: NodeNo,
    },
    /// The disk is copied when the fault begins. In the last third of the fault the process is
    /// down, and it comes back with that copy as its disk.
    RolledBackDisk {
        /// The node.
        node: NodeNo,
        /// True: the node is restarted after the first third, so the copy is from an earlier
        /// process.
        restarted: bool,
    },
    /// The process is killed and its disk emptied. It starts again, under the same name, when the
    /// fault ends.
    WipedDisk {
        /// The node.
        node: NodeNo,
    },
    /// Fewer than half of the processes are killed at once, and stay down for 10 s or more.
    CrashMinority {
        /// The nodes.
        nodes: Vec<NodeNo>,
    },
    /// Several processes stand still at the same time.
    PauseMany {
        /// The nodes.
        nodes: Vec<NodeNo>,
    },
    /// The process is killed, and starts again when the fault ends. What it wrote to files is
    /// there, synced or not.
    Crash {
        /// The node.
        node: NodeNo,
    },
    /// The machines lose their power, and have it back when the fault ends. Of what was not synced,
    /// a part survives.
    PowerLoss {
        /// The nodes.
        nodes: Vec<NodeNo>,
    },
    /// The process stands still; its machine still acknowledges packets.
    Pause {
        /// The node.
        node: NodeNo,
    },
    /// The process stands still for 13 s or more.
    LongPause {
        /// The node.
        node: NodeNo,
    },
    /// All wall clocks jump forward by hours and stay so, as if every machine had slept.
    HoursPass {
        /// The hours.
        hours: u32,
    },
    /// The clock runs too fast or too slow.
    ClockDrift {
        /// The node.
        node: NodeNo,
        /// The error, in millionths.
        ppm: i64,
    },
    /// The wall clock jumps, and jumps back when the fault ends.
    ClockStep {
        /// The node.
        node: NodeNo,
        /// The size of the jump.
        ms: i64,
    },
    /// The disk is slower.
    SlowDisk {
        /// The node.
        node: NodeNo,
        /// How many times slower.
        factor: u32,
    },
    /// The next fsyncs fail, and what they should have made durable is lost.
    FailingFsync {
        /// The node.
        node: NodeNo,
        /// The number of fsyncs.
        count: u32,
    },
    /// The next reads of the disk fail.
    FailingReads {
        /// The node.
        node: NodeNo,
        /// The number of reads.
        count: u32,
    },
    /// The next writes to the disk fail, some after a part of their bytes.
    FailingWrites {
        /// The node.
        node: NodeNo,
        /// The number of writes.
        count: u32,
    },
    /// The disk fills up.
    DiskFull {
        /// The node.
        node: NodeNo,
        /// The bytes that still fit.
        room_bytes: u64,
    },
}

impl FaultKind {
    /// The name in plans and reports.
    pub const fn name(&self) -> &'static str {
        match self {
            FaultKind::Partition { .. } => "partition",
            FaultKind::OneWay { .. } => "one_way",
            FaultKind::Isolate { .. } => "isolate",
            FaultKind::ZoneSplit { .. } => "zone_split",
            FaultKind::SlowLink { .. } => "slow_link",
            FaultKind::LossyLink { .. } => "lossy_link",
            FaultKind::FlappingLink { .. } => "flapping_link",
            FaultKind::LossyDatagrams { .. } => "lossy_datagrams",
            FaultKind::RollingRestart { .. } => "rolling_restart",
            FaultKind::FullRestart { .. } => "full_restart",
            FaultKind::Away { .. } => "away",
            FaultKind::CrashMinority { .. } => "crash_minority",
            FaultKind::PauseMany { .. } => "pause_many",
            FaultKind::Crash { .. } => "crash",
            FaultKind::PowerLoss { .. } => "power_loss",
            FaultKind::Pause { .. } => "pause",
            FaultKind::LongPause { .. } => "long_pause",
            FaultKind::HoursPass { .. } => "hours_pass",
            FaultKind::ClockDrift { .. } => "clock_drift",
            FaultKind::ClockStep { .. } => "clock_step",
            FaultKind::SlowDisk { .. } => "slow_disk",
            FaultKind::FailingFsync { .. } => "failing_fsync",
            FaultKind::DiskFull { .. } => "disk_full",
            FaultKind::RolledBackDisk { .. } => "rolled_back_disk",
            FaultKind::WipedDisk { .. } => "wiped_disk",
            FaultKind::FailingReads { .. } => "failing_reads",
            FaultKind::FailingWrites { .. } => "failing_writes",
        }
    }

    /// The nodes that the fault names.
    pub fn nodes(&self) -> Vec<NodeNo> {
        match self {
            FaultKind::Partition { side: nodes }
            | FaultKind::PowerLoss { nodes }
            | FaultKind::RollingRestart { nodes, .. }
            | FaultKind::FullRestart { order: nodes, .. }
            | FaultKind::CrashMinority { nodes }
            | FaultKind::PauseMany { nodes } => nodes.clone(),
            FaultKind::OneWay { from, to } => from.iter().chain(to).copied().collect(),
            FaultKind::SlowLink { from, to, .. }
            | FaultKind::LossyLink { from, to, .. }
            | FaultKind::FlappingLink { from, to, .. } => vec![*from, *to],
            FaultKind::Isolate { node, .. }
            | FaultKind::Crash { node }
            | FaultKind::Away { node }
            | FaultKind::RolledBackDisk { node, .. }
            | FaultKind::WipedDisk { node }
            | FaultKind::Pause { node }
            | FaultKind::LongPause { node }
            | FaultKind::ClockDrift { node, .. }
            | FaultKind::ClockStep { node, .. }
            | FaultKind::SlowDisk { node, .. }
            | FaultKind::FailingFsync { node, .. }
            | FaultKind::FailingReads { node, .. }
            | FaultKind::FailingWrites { node, .. }
            | FaultKind::DiskFull { node, .. } => vec![*node],
            FaultKind::ZoneSplit { .. }
            | FaultKind::LossyDatagrams { .. }
            | FaultKind::HoursPass { .. } => Vec::new(),
        }
    }
}
