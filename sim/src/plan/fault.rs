//! The faults of a plan: what goes wrong, when, and for how long.

use crate::events::{self, node, world};
use crate::machine::{Machine, NodeNo};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// One fault. Faults may overlap. Where two set the same thing, the later one wins until it ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// The number of the fault. Removing other faults does not change it.
    pub id: u32,
    /// When it begins.
    pub at: At,
    /// How long it lasts. Healing ends it earlier.
    pub for_ms: u64,
    /// What it does.
    pub what: FaultKind,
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
    /// The event.
    pub event: Moment,
    /// The machine.
    pub machine: Machine,
    /// The number of the event, from 1.
    pub count: u64,
    /// The delay after the event, in simulated microseconds.
    #[serde(default, skip_serializing_if = "super::is_zero_u64")]
    pub after_us: u64,
}

/// An event that can begin a fault: any that a node notes, and some of disks and clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment(&'static str);

impl Moment {
    /// A node wrote to a file; nothing of it is synced yet.
    pub const DISK_WRITE: Moment = Moment(world::DiskWrite::NAME);
    /// A node synced a file, and has acked nothing of it yet.
    pub const DISK_SYNC: Moment = Moment(world::DiskSync::NAME);
    /// A node created a file, whose name is not durable yet.
    pub const DISK_CREATE: Moment = Moment(world::DiskCreate::NAME);
    /// A node synced a folder.
    pub const DISK_SYNC_DIR: Moment = Moment(world::DiskSyncDir::NAME);
    /// A node minted a dot for a write, which is on its way to the log and to the other replicas.
    pub const DOT_MINTED: Moment = Moment(node::DotMinted::NAME);
    /// A node is about to write an edit of its manifest.
    pub const EDIT_BEGUN: Moment = Moment(node::EditBegun::NAME);
    /// A node dropped a hint, since the owner has it.
    pub const HINT_DELIVERED: Moment = Moment(node::HintDelivered::NAME);
    /// A node asked the others whether it may collect tombstones.
    pub const COLLECTION_BEGUN: Moment = Moment(node::CollectionBegun::NAME);
    /// A node collected a deleted key.
    pub const TOMBSTONE_COLLECTED: Moment = Moment(node::TombstoneCollected::NAME);
    /// A client heard the ack of its write.
    pub const CLIENT_ACKED: Moment = Moment(world::ClientAcked::NAME);

    /// The events of disks. Every server that keeps something has them.
    pub const OF_DISKS: [Moment; 4] =
        [Self::DISK_WRITE, Self::DISK_SYNC, Self::DISK_CREATE, Self::DISK_SYNC_DIR];

    /// The events of nodes after which a crash has the most to lose.
    pub const OF_NODES: [Moment; 8] = [
        Self::DISK_WRITE,
        Self::DISK_SYNC,
        Self::DISK_CREATE,
        Self::DISK_SYNC_DIR,
        Self::DOT_MINTED,
        Self::EDIT_BEGUN,
        Self::HINT_DELIVERED,
        Self::COLLECTION_BEGUN,
    ];

    /// The same while the ring changes. The node gave a replica away, took one over, or voted, and
    /// is about to say so; or it removed the data of a partition that it gave away.
    pub const OF_RINGS: [Moment; 4] = [
        Moment(node::ReplicaGiven::NAME),
        Moment(node::ReplicaTaken::NAME),
        Moment(node::PartitionRemoved::NAME),
        Moment(node::RingVoted::NAME),
    ];

    /// The steps of a node that recovers from an old directory.
    pub(crate) const OF_RECOVERIES: [Moment; 4] = [
        Moment(node::FolderUnverified::NAME),
        Moment(node::RecoveryStep::NAME),
        Moment(node::ReplicaOutdated::NAME),
        Moment(node::PartitionHandedOff::NAME),
    ];

    /// All events that a node notes.
    pub fn noted() -> Vec<Moment> {
        events::NODE.iter().map(|name| Moment(name)).collect()
    }

    /// Those of them to which seeds tie faults.
    pub(crate) fn drawn() -> Vec<Moment> {
        events::TRIGGERS.iter().map(|name| Moment(name)).collect()
    }

    /// The name of the event in the trace.
    pub const fn name(self) -> &'static str {
        self.0
    }
}

impl TryFrom<String> for Moment {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        let others = Self::OF_DISKS.into_iter().chain([Self::CLIENT_ACKED]);
        let mut all = others.chain(Self::noted());
        all.find(|moment| moment.0 == name).ok_or_else(|| {
            format!("no event is called \"{name}\": `cargo sim replay SEED -v` shows events")
        })
    }
}

impl Serialize for Moment {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0)
    }
}

impl<'de> Deserialize<'de> for Moment {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::try_from(String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

/// How a file is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Damage {
    /// One bit is flipped.
    Rot,
    /// Bits are flipped in most blocks, and in those of the few tables that were written before it.
    Worn,
    /// The end of the file is gone.
    Cut,
    /// The file is gone. A process that has it open reads on.
    Gone,
}

/// A file of a node's data folder that is no table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kept {
    /// A segment of the log.
    Log,
    /// The manifest.
    Manifest,
    /// The node's identity.
    Identity,
}

impl Kept {
    /// The beginning of its file's name.
    pub const fn name(self) -> &'static str {
        match self {
            Kept::Log => "log-",
            Kept::Manifest => "manifest-",
            Kept::Identity => "identity",
        }
    }
}

/// What a fault does. It leaves links between nodes and clients alone unless it says otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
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
    /// One process is killed and stays down for long: past the detector's bound, or the age of
    /// hints.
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
    /// Fewer than half of the processes are killed at once, and stay down past the detector's
    /// bound.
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
    /// The process stands still for longer than the quiet time of a tombstone.
    LongPause {
        /// The node.
        node: NodeNo,
    },
    /// All wall clocks jump forward by hours and stay so, as if every machine had slept. Contexts,
    /// hints and values with a time to live grow old.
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
    /// One of the node's tables is damaged, if it has any. To cut or remove a file, the process is
    /// killed first; it starts again when the fault ends.
    DamagedTable {
        /// The node.
        node: NodeNo,
        /// The damage.
        how: Damage,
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
    /// The process is killed, and starts again on a folder with one damaged file. If it refuses the
    /// folder, an operator empties the disk, and the node starts anew.
    DamagedFile {
        /// The node.
        node: NodeNo,
        /// The file.
        file: Kept,
        /// The damage.
        how: Damage,
    },
    /// An operator asks the node for a snapshot. At the end, the snapshot is opened elsewhere.
    Snapshot {
        /// The node.
        node: NodeNo,
        /// The machine loses its power this long after the request, until the fault ends.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        power_after_us: Option<u64>,
    },
    /// An operator asks the node for a snapshot when the fault begins. In the last third of the
    /// fault the process is down, and it comes back with that snapshot as its data folder.
    RestoredSnapshot {
        /// The node.
        node: NodeNo,
    },
    /// The node's folder is copied while it runs, and a second process of its name starts on the
    /// copy, on another machine. That process must be refused, or stop as soon as it meets the
    /// others.
    CopiedFolder {
        /// The node.
        node: NodeNo,
        /// True: the second process is cut off for the first third of the fault, so both serve
        /// clients.
        apart: bool,
    },
    /// An operator writes keys and takes backups. Then the nodes are killed at once, and start one
    /// after the other, each on its own, a restored or an empty directory.
    ClusterRestore {
        /// The nodes, in the order in which they start.
        nodes: Vec<super::Comeback>,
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
    /// The names of all kinds, in the order of their declaration.
    pub const NAMES: [&'static str; 33] = [
        "partition",
        "one_way",
        "isolate",
        "zone_split",
        "slow_link",
        "lossy_link",
        "flapping_link",
        "lossy_datagrams",
        "rolling_restart",
        "full_restart",
        "away",
        "crash_minority",
        "pause_many",
        "crash",
        "power_loss",
        "pause",
        "long_pause",
        "hours_pass",
        "clock_drift",
        "clock_step",
        "slow_disk",
        "failing_fsync",
        "disk_full",
        "rolled_back_disk",
        "damaged_table",
        "wiped_disk",
        "failing_reads",
        "failing_writes",
        "damaged_file",
        "snapshot",
        "restored_snapshot",
        "copied_folder",
        "cluster_restore",
    ];

    /// The names of those that any server should bear. Those that are left out make the disk fail
    /// or forget what was synced, or are about what only Starling's node has.
    pub const OF_ANY_SERVER: [&'static str; 20] = [
        "partition",
        "one_way",
        "isolate",
        "zone_split",
        "slow_link",
        "lossy_link",
        "flapping_link",
        "lossy_datagrams",
        "rolling_restart",
        "full_restart",
        "away",
        "crash_minority",
        "pause_many",
        "crash",
        "power_loss",
        "pause",
        "long_pause",
        "clock_drift",
        "clock_step",
        "slow_disk",
    ];

    /// True for the faults that an operator causes, from another machine.
    pub const fn is_operators(&self) -> bool {
        matches!(
            self,
            FaultKind::Snapshot { .. }
                | FaultKind::RestoredSnapshot { .. }
                | FaultKind::CopiedFolder { .. }
                | FaultKind::ClusterRestore { .. }
        )
    }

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
            FaultKind::DamagedTable { .. } => "damaged_table",
            FaultKind::RolledBackDisk { .. } => "rolled_back_disk",
            FaultKind::WipedDisk { .. } => "wiped_disk",
            FaultKind::FailingReads { .. } => "failing_reads",
            FaultKind::FailingWrites { .. } => "failing_writes",
            FaultKind::DamagedFile { .. } => "damaged_file",
            FaultKind::Snapshot { .. } => "snapshot",
            FaultKind::RestoredSnapshot { .. } => "restored_snapshot",
            FaultKind::CopiedFolder { .. } => "copied_folder",
            FaultKind::ClusterRestore { .. } => "cluster_restore",
        }
    }
}
