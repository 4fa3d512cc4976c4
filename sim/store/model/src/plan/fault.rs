//! The faults of a plan: what goes wrong, when, and for how long.

use crate::events::{self, node, world};
use crate::machine::NodeNo;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use starling_harness::plan::{self as common, Cause, Field};

/// One fault of a cluster.
pub type PlannedFault = common::Fault<StoreFault>;

/// An event that can begin a fault: any that a node notes, and some of disks and clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment(&'static str);

impl Moment {
    /// A node wrote to a file; nothing of it is synced yet.
    pub(crate) const DISK_WRITE: Moment = Moment(world::DiskWrite::NAME);
    /// A node synced a file, and has acked nothing of it yet.
    pub const DISK_SYNC: Moment = Moment(world::DiskSync::NAME);
    /// A node created a file, whose name is not durable yet.
    pub(crate) const DISK_CREATE: Moment = Moment(world::DiskCreate::NAME);
    /// A node synced a folder.
    pub(crate) const DISK_SYNC_DIR: Moment = Moment(world::DiskSyncDir::NAME);
    /// A node minted a dot for a write, which is on its way to the log and to the other replicas.
    pub(crate) const DOT_MINTED: Moment = Moment(node::DotMinted::NAME);
    /// A node is about to write an edit of its manifest.
    pub(crate) const EDIT_BEGUN: Moment = Moment(node::EditBegun::NAME);
    /// A node dropped a hint, since the owner has it.
    pub(crate) const HINT_DELIVERED: Moment = Moment(node::HintDelivered::NAME);
    /// A node asked the others whether it may collect tombstones.
    pub(crate) const COLLECTION_BEGUN: Moment = Moment(node::CollectionBegun::NAME);
    /// A node collected a deleted key.
    pub(crate) const TOMBSTONE_COLLECTED: Moment = Moment(node::TombstoneCollected::NAME);
    /// A client heard the ack of its write.
    pub(crate) const CLIENT_ACKED: Moment = Moment(world::ClientAcked::NAME);

    /// A node that starts has replayed a segment of its log.
    pub(crate) const REPLAYED: Moment = Moment(node::SegmentReplayed::NAME);
    /// A node saved an object from a damaged table.
    pub(crate) const SALVAGED: Moment = Moment(node::ObjectSalvaged::NAME);
    /// A node has compared an unverified range with the other replicas.
    pub(crate) const VERIFIED: Moment = Moment(node::RangeVerified::NAME);

    /// The events of disks. Every server that keeps something has them.
    pub const OF_DISKS: [Moment; 4] =
        [Self::DISK_WRITE, Self::DISK_SYNC, Self::DISK_CREATE, Self::DISK_SYNC_DIR];

    /// The events of nodes after which a crash has the most to lose.
    pub(crate) const OF_NODES: [Moment; 8] = [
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
    pub(crate) const OF_RINGS: [Moment; 4] = [
        Moment(node::ReplicaGiven::NAME),
        Moment(node::ReplicaTaken::NAME),
        Moment(node::PartitionRemoved::NAME),
        Moment(node::RingVoted::NAME),
    ];

    /// The steps by which a replica changes its node.
    pub(crate) const OF_HAND_OVERS: [Moment; 4] = [
        Moment(node::WritesPaused::NAME),
        Moment(node::ReplicaLeft::NAME),
        Moment(node::ReplicaGiven::NAME),
        Moment(node::ReplicaTaken::NAME),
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
            format!("no event is called \"{name}\": `cargo sim replay SEED -vv` shows events")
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

impl Damage {
    const fn words(self) -> &'static str {
        match self {
            Damage::Rot => "gets a flipped bit",
            Damage::Worn => "gets many flipped bits",
            Damage::Cut => "loses its end",
            Damage::Gone => "is gone",
        }
    }
}

/// A file of a node's data folder that is no table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kept {
    /// A segment of the log.
    Log,
    /// The newest segment of the log, and the file `last-batch` with it.
    EndOfLog,
    /// The manifest.
    Manifest,
    /// The node's identity.
    Identity,
}

impl Kept {
    /// The beginning of its file's name.
    pub const fn name(self) -> &'static str {
        match self {
            Kept::Log | Kept::EndOfLog => "log-",
            Kept::Manifest => "manifest-",
            Kept::Identity => "identity",
        }
    }

    const fn words(self) -> &'static str {
        match self {
            Kept::Log => "a segment of the log",
            Kept::EndOfLog => "the newest segment of the log, like the file `last-batch`,",
            Kept::Manifest => "the manifest",
            Kept::Identity => "the identity file",
        }
    }
}

impl Field for Damage {}
impl Field for Kept {}

impl Field for super::Comeback {
    fn nodes(&self) -> Vec<NodeNo> {
        vec![self.node]
    }
}

/// Declares [`StoreFault`] with all rows of the harness's table of faults, and with Starling's own.
macro_rules! declare {
    ($(#[$outer:meta])* pub enum $kind:ident { $(
        $(#[$doc:meta])* $own:ident { $($(#[$about:meta])* $field:ident: $type:ty,)* } = Row {
            name: $name:literal,
            words: $words:expr,
            $(check: $check:expr,)?
        },
    )* } $(
        $(#[$common_doc:meta])* $common:ident {
            $($(#[$common_about:meta])* $common_field:ident: $common_type:ty,)*
        } = Row $columns:tt,
    )*) => {
        $(#[$outer])*
        pub enum $kind {
            $($(#[$common_doc])* $common { $($(#[$common_about])* $common_field: $common_type,)* },)*
            $($(#[$doc])* $own { $($(#[$about])* $field: $type,)* },)*
        }

        impl From<common::FaultKind> for $kind {
            fn from(kind: common::FaultKind) -> Self {
                match kind {
                    $(common::FaultKind::$common { $($common_field),* } => {
                        Self::$common { $($common_field),* }
                    })*
                    _ => unreachable!("both enums are declared from one table"),
                }
            }
        }

        #[expect(unused_variables, reason = "a column need not use every field")]
        impl $kind {
            /// The name in plans and reports.
            pub const fn name(&self) -> &'static str {
                match self {
                    $(Self::$common { .. } => starling_harness::Fault::$common.name(),)*
                    $(Self::$own { .. } => $name,)*
                }
            }

            /// The fault as the harness sees it.
            pub(crate) fn cause(&self) -> Cause {
                match self.clone() {
                    $(Self::$common { $($common_field),* } => {
                        Cause::Common(common::FaultKind::$common { $($common_field),* })
                    })*
                    $(Self::$own { $($field),* } => Cause::Own { name: $name, words: $words },)*
                }
            }

            /// Says what is wrong with the fields of one of Starling's own kinds.
            pub(super) fn check(&self) -> Result<(), String> {
                match self {
                    $(Self::$common { .. } => {})*
                    $(Self::$own { $($field),* } => { $($check?;)? })*
                }
                Ok(())
            }

            /// The nodes that the fault names.
            pub fn nodes(&self) -> Vec<NodeNo> {
                match self {
                    $(Self::$common { $($common_field),* } => {
                        [$($common_field.nodes()),*].concat()
                    })*
                    $(Self::$own { $($field),* } => [$($field.nodes()),*].concat(),)*
                }
            }
        }
    };
}

starling_harness::fault_kinds! { declare! {
/// What a fault does. It leaves links between nodes and clients alone unless it says otherwise.
///
/// It has all kinds of the harness, and Starling's own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum StoreFault {
    /// One of the node's tables is damaged, if it has any. To cut or remove a file, the process is
    /// killed first; it starts again when the fault ends.
    DamagedTable {
        /// The node.
        node: NodeNo,
        /// The damage.
        how: Damage,
    } = Row {
        name: "damaged_table",
        words: format!("a table of {node} {}", how.words()),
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
    } = Row {
        name: "damaged_file",
        words: format!("{node} is killed, and {} {}", file.words(), how.words()),
    },
    /// An operator asks the node for a snapshot. At the end, the snapshot is opened elsewhere.
    Snapshot {
        /// The node.
        node: NodeNo,
        /// The machine loses its power this long after the request, until the fault ends.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        power_after_us: Option<u64>,
    } = Row {
        name: "snapshot",
        words: match power_after_us {
            None => format!("an operator takes a snapshot of {node}"),
            Some(_) => format!("{node} loses its power while it makes a snapshot"),
        },
    },
    /// An operator asks the node for a snapshot when the fault begins. In the last third of the
    /// fault the process is down, and it comes back with that snapshot as its data folder.
    RestoredSnapshot {
        /// The node.
        node: NodeNo,
    } = Row {
        name: "restored_snapshot",
        words: format!("{node} comes back with a snapshot as its data folder"),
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
    } = Row {
        name: "copied_folder",
        words: format!("a second process starts on a copy of the folder of {node}"),
    },
    /// An operator writes keys and takes backups. Then the nodes are killed at once, and start one
    /// after the other, each on its own, a restored or an empty directory.
    ClusterRestore {
        /// The nodes, in the order in which they start.
        nodes: Vec<super::Comeback>,
    } = Row {
        name: "cluster_restore",
        words: "the whole cluster is restored from backups".to_owned(),
        check: super::restore::check(nodes),
    },
}
} }

impl StoreFault {
    /// The kinds from which seeds draw their mixes and bursts. Each other kind has its own feature.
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
}

/// A kind of fault that seeds draw by a feature of its own.
pub const SHORT_IO: &str = starling_harness::Fault::ShortIo.name();

/// More such kinds: those that break connections while both ends live.
pub const MIDDLEBOXES: [starling_harness::Fault; 4] = {
    use starling_harness::Fault::{AcceptAndClose, ConnectionReset, IdleDrop, StalledConnection};
    [ConnectionReset, AcceptAndClose, IdleDrop, StalledConnection]
};

/// And those of addresses, DNS, packet sizes and sockets.
pub const ROUTING: [starling_harness::Fault; 6] = {
    use starling_harness::Fault::{
        DnsDown, MtuBlackHole, NewAddress, SlowDns, SocketErrors, StaleDns,
    };
    [NewAddress, SlowDns, DnsDown, StaleDns, MtuBlackHole, SocketErrors]
};
