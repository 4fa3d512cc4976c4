//! What callers of the [`Machine`](super::Machine) pass in and get back.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::causality::NodeId;

/// Number of members that one machine knows at most. More are refused and counted.
pub const MEMBERS_MAX: usize = 4096;
/// Longest text of a [`MemberInfo`], in bytes. Keeps one member within one datagram.
pub const TEXT_BYTES_MAX: usize = 200;

/// What a member tells others about itself. Everything but the name may change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberInfo {
    /// The configured name. It identifies the member and decides its place on the ring.
    pub name: Arc<str>,
    /// Id of its data folder.
    pub node: NodeId,
    /// Generation of its data folder. Rises with each start, and while the process runs.
    pub generation: u64,
    /// Random number of each start. Tells two processes of one name apart.
    pub process: u64,
    /// UDP address of its gossip.
    pub gossip: SocketAddr,
    /// `host:port` of its rpc server.
    pub rpc: Arc<str>,
    /// `host:port` of its HTTP server.
    pub http: Arc<str>,
    /// Members of one zone are likely to fail together. May be empty.
    pub zone: Arc<str>,
    /// May be empty.
    pub datacenter: Arc<str>,
    /// Number of points on the ring; 0 for a proxy.
    pub vnodes: u32,
    /// Requests in flight, for information. Each datagram carries its sender's load, so only
    /// members that hear the sender directly know a recent one.
    pub load: u32,
}

/// A text of a [`MemberInfo`] is too short or too long for a datagram.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{what} has {bytes} bytes: use {least} to {TEXT_BYTES_MAX}")]
pub struct TextLength {
    /// Name of the text.
    pub what: &'static str,
    /// Its length.
    pub bytes: usize,
    /// The shortest length allowed.
    pub least: usize,
}

impl MemberInfo {
    /// Checks that every text fits a datagram. Others never learn a member that fails this check,
    /// so check what comes from a configuration.
    ///
    /// # Errors
    /// [`TextLength`] for the first text that does not fit.
    pub fn check(&self) -> Result<(), TextLength> {
        let texts = [
            ("name", &self.name, 1),
            ("rpc address", &self.rpc, 0),
            ("http address", &self.http, 0),
            ("zone", &self.zone, 0),
            ("datacenter", &self.datacenter, 0),
        ];
        for (what, text, least) in texts {
            if !(least..=TEXT_BYTES_MAX).contains(&text.len()) {
                return Err(TextLength { what, bytes: text.len(), least });
            }
        }
        Ok(())
    }
}

/// Decides how long a member may be silent before it is probed.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Rule {
    /// Phi accrual: probe when the chance of such a silence, by the heartbeats so far, is below
    /// 10^-threshold.
    Phi {
        /// 8 is usual. A lower threshold finds failures sooner and probes more live members.
        threshold: f64,
    },
    /// Probe after a fixed number of intervals without a heartbeat.
    Count {
        /// 3 is usual.
        missed: u32,
    },
}

/// Settings of a machine. All its times are multiples of the interval.
#[derive(Clone, Debug)]
pub struct Options {
    /// Name of the cluster. Datagrams of other clusters are dropped.
    pub cluster: String,
    /// Shared by all members to encrypt datagrams. The first one encrypts, and all are accepted.
    /// Empty: a checksum finds damage only.
    pub keys: Vec<[u8; 32]>,
    /// Time between two heartbeats of one member.
    pub interval: Duration,
    /// Number of random live members that get a summary each interval.
    pub fanout: usize,
    /// When to probe a silent member.
    pub rule: Rule,
    /// Number of members that the cluster has at least, this one included, heard or not.
    pub members_min: usize,
    /// How many times as long members of other datacenters may be silent.
    pub wide_factor: u32,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            cluster: "starling".to_owned(),
            keys: Vec::new(),
            interval: Duration::from_secs(1),
            fanout: 3,
            rule: Rule::Phi { threshold: 8.0 },
            members_min: 1,
            wide_factor: 5,
        }
    }
}

/// What this member thinks of another one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Health {
    /// Known from disk or from other members, never heard.
    Unknown,
    /// Its heartbeat rises.
    Up,
    /// Silent, and answers no ping, neither a direct one nor one through other members.
    Suspect,
    /// No member of its datacenter is heard, which is another one than that of this member.
    Unreachable,
    /// Enough live members suspect it at once.
    Down,
    /// It said goodbye.
    Stopped,
}

impl Health {
    /// The word that operators see.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Up => "up",
            Self::Suspect => "suspect",
            Self::Unreachable => "unreachable",
            Self::Down => "down",
            Self::Stopped => "stopped",
        }
    }
}

/// Whether this process is the member of its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JoinState {
    /// It listens and has not announced itself yet.
    Joining,
    /// It is the member of its name.
    Member,
    /// Other members know its data folder in the same generation or a newer one: the folder is a
    /// copy, or an older state of itself. The process stays unannounced until
    /// [`renew`](super::Machine::renew) gives the folder a new id.
    Outdated {
        /// The generation that other members know.
        generation: u64,
    },
    /// Another live process has its name. This one stays unannounced while the other lives. If it
    /// was the member before, it has to stop.
    NameTaken {
        /// Gossip address of the other process.
        gossip: SocketAddr,
    },
}

/// A change that the machine reports. Most carry the name of the member that changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// First news of a member.
    Learned(Arc<str>),
    /// It told something new about itself, such as its address.
    Changed(Arc<str>),
    /// A new process has the name. Its data folder may be another one.
    Restarted(Arc<str>),
    /// Now [`Health::Up`].
    Up(Arc<str>),
    /// Now [`Health::Suspect`].
    Suspected(Arc<str>),
    /// Now [`Health::Unreachable`].
    Unreachable(Arc<str>),
    /// Now [`Health::Down`].
    Down(Arc<str>),
    /// Now [`Health::Stopped`].
    Stopped(Arc<str>),
    /// This process has a new [`JoinState`].
    JoinState(JoinState),
    /// The member has a newer ring than this one.
    NewerRing(Arc<str>),
    /// A process at this address asked for this member's name and was refused.
    NameWanted(SocketAddr),
    /// A process at this address has run under this member's name. It may have acked writes that
    /// this member does not hold: see [`rival_generation`](super::Machine::rival_generation).
    NameShared(SocketAddr),
}

/// Why a datagram was dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DropReason {
    /// It comes from another cluster.
    OtherCluster,
    /// This member has a secret, and the sender has another one or none.
    OtherSecret,
    /// It is damaged, of another release, or encrypted while this member has none.
    Unreadable,
}

/// What the caller of the machine has to do or to know after a call.
#[derive(Clone, Default, Debug)]
pub struct Effects {
    /// Datagrams to send, of 1,400 bytes at most. Each may be lost.
    pub datagrams: Vec<(SocketAddr, Vec<u8>)>,
    /// Changes, oldest first.
    pub events: Vec<Event>,
    /// The silent members whose probes have begun.
    pub probed: Vec<Arc<str>>,
    /// Set when the received datagram was dropped.
    pub dropped: Option<DropReason>,
}

/// Counts since the start.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Counters {
    /// Datagrams sent.
    pub sent: u64,
    /// Bytes sent, without UDP and IP headers.
    pub sent_bytes: u64,
    /// Datagrams received, dropped ones included.
    pub received: u64,
    /// Bytes received.
    pub received_bytes: u64,
    /// Datagrams dropped as [`DropReason::Unreadable`].
    pub malformed: u64,
    /// Datagrams dropped as [`DropReason::OtherCluster`].
    pub foreign: u64,
    /// Datagrams dropped as [`DropReason::OtherSecret`].
    pub unauthenticated: u64,
    /// News refused: more than [`MEMBERS_MAX`] members, two names with one hash, a process that
    /// wants the name of a live member, or an impossible incarnation.
    pub refused: u64,
    /// Direct pings to silent members.
    pub probes: u64,
    /// Pings through other members, after a direct one had no answer.
    pub indirect_probes: u64,
    /// Times that this member began to suspect another one.
    pub suspicions: u64,
    /// Times that this member took another one for down.
    pub downs: u64,
    /// Pauses of this process that it noticed.
    pub pauses: u64,
    /// Times that this member raised its incarnation above one that it had not given itself.
    pub raises: u64,
}
