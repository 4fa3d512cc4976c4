//! Every setting of a node, each declared once: name, type, default, allowed values, help.
//!
//! To add a setting, add an entry. Nothing else has to change: the file, environment variables,
//! error messages and `starling config --example` follow from it. Units stand last in a name.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::schema::Allowed::{
    Address, Addresses, Between, Flag, Name, Names, OneOf, Path, PathOrNone, PowerOfTwo,
};
use super::schema::Default::{Number, Required, SameAs, Text};
use super::schema::{Allowed, Default, Section, Setting, settings};
use super::{DEFAULT_DATACENTER, OBJECT_BYTES_MAX, PAIR_BYTES_MAX, REPLICAS_MAX};
use crate::domain::quorum::Level;

settings! {
    /// Configuration of one node.
    "" Config {
        /// Name of the cluster. Nodes of other clusters are refused.
        cluster: String = Required, Name;
        /// Name of this node, unique in the cluster. Its place on the ring follows from it.
        node: String = Required, Name;
        /// Folder of this node's data, relative to this file. Two nodes never share one.
        data: PathBuf = Text("./starling-data"), Path;
        /// File with the secret of the cluster, relative to this file, and the same on all nodes.
        /// `starling secret` makes one. It authenticates nodes and access tokens. Empty: http
        /// and rpc must be loopback addresses.
        secret_file: PathBuf = Text(""), PathOrNone;
        /// Address at which this node listens for clients.
        http: String = SameAs(&["members[].http"]), Address;
        /// Address at which this node listens for other nodes, over TCP and UDP.
        rpc: String = SameAs(&["members[].rpc"]), Address;
        /// Worker threads. 0: one for each core.
        threads: usize = Number(0), Between(0, 1024);
        /// Zone of this node, unless members lists it. Replicas of a key go to different zones.
        zone: String = Text("default"), Name;
        /// Datacenter of this node, unless members lists it. Each has replicas of its own. This
        /// setting counts only until the node holds data.
        datacenter: String = Text(DEFAULT_DATACENTER), Name;
        /// Points of this node on the ring, unless members lists it. 0: a proxy, without data.
        vnodes: u32 = SameAs(&["ring.vnodes"]), Between(0, 4096);
        /// Rpc addresses of some members, through which gossip finds the others. A name may
        /// resolve to several addresses.
        seeds: Vec<String> = Text(""), Addresses;
        /// Names of the nodes that form a new cluster, in place of members. It serves once they
        /// have found each other. A node that is not among them joins their cluster.
        founders: Vec<String> = Text(""), Names;
        /// A new node takes its share of the data by itself after the ring did not change for this
        /// time. 0: it waits for `starling cluster commit --join`.
        autojoin_s: u64 = Number(0), Between(0, 86_400);
    } with {
        /// Every node that forms a new cluster, in the order of the file. Empty: the founders do.
        members: Vec<Member>;
        /// Addresses at which others reach this node.
        advertise: Advertise;
        /// Division of the ring.
        ring: Ring;
        /// Replicas of a key, and how many of them must answer.
        replication: Replication;
        /// Gossip between members, and the failure detector.
        gossip: Gossip;
        /// Who may do what.
        security: Security;
        /// Time limits.
        timeouts: Timeouts;
        /// Limits of size and number.
        limits: Limits;
        /// Commit log and tables.
        storage: Storage;
        /// Writes kept for members that are away.
        hints: Hints;
        /// Comparison of replicas.
        anti_entropy: AntiEntropy;
        /// Buckets that differ from the default.
        buckets: BTreeMap<String, Bucket>;
        /// Log lines.
        log: Log;
    }

    /// A node that forms the ring, as other nodes see it.
    "members[]" Member {
        /// Name, unique in the cluster. Its place on the ring follows from it.
        name: String = Required, Name;
        /// Address at which other nodes reach it.
        rpc: String = Required, Address;
        /// Address at which clients reach it.
        http: String = Required, Address;
        /// Zone. Replicas of a key go to different zones where possible.
        zone: String = Text("default"), Name;
        /// Datacenter. Each has replicas of its own.
        datacenter: String = Text(DEFAULT_DATACENTER), Name;
        /// Points on the ring. 0: a proxy, which holds no data.
        vnodes: u32 = SameAs(&["ring.vnodes"]), Between(0, 4096);
    }

    /// Addresses at which others reach this node.
    "advertise" Advertise {
        /// Address for other nodes, over TCP and UDP. Set it if rpc is 0.0.0.0.
        rpc: String = SameAs(&["members[].rpc", "rpc"]), Address;
        /// Address for clients. Set it if http is 0.0.0.0.
        http: String = SameAs(&["members[].http", "http"]), Address;
    }

    /// Division of the ring. It must be the same on all nodes.
    "ring" Ring {
        /// Equal parts of the ring. Never change it once there is data.
        partitions: u32 = Number(1024), PowerOfTwo(1, 65_536);
        /// Points on the ring of a member that does not set its own.
        vnodes: u32 = Number(256), Between(1, 4096);
    }

    /// Replicas of a key, and how many of them must answer.
    "replication" Replication {
        /// Replicas of each key in each datacenter. A datacenter with fewer nodes has fewer.
        n: u8 = Number(3), Between(1, REPLICAS_MAX as u64);
        /// Replies that a read waits for, unless it sets ?r=. Replicas of this node's datacenter
        /// count, for each a quorum of every datacenter, for global one of all replicas.
        r: Level = Text("quorum"), Allowed::Quorum;
        /// Acks that a write waits for, unless it sets ?w=. They count as for r.
        w: Level = Text("quorum"), Allowed::Quorum;
        /// Whether fallbacks count in place of replicas that are down, unless a request sets
        /// ?sloppy=. More writes succeed then, but a read can miss an acked write.
        sloppy: bool = Default::Flag(false), Flag;
    }

    /// Gossip between members, and the failure detector.
    "gossip" Gossip {
        /// Time between two heartbeats. The failure detector counts in this unit.
        interval_ms: u64 = Number(1_000), Between(100, 60_000);
        /// Members that each round of gossip sends news to.
        fanout: usize = Number(3), Between(1, 16);
        /// Rule by which a silent member is suspected: phi accrual, or a count of missed
        /// heartbeats.
        detector: Detector = Text("phi"), OneOf(&["phi", "count"]);
        /// With phi: value from which on a member is suspected. Higher is slower and makes fewer
        /// errors.
        phi_threshold: u32 = Number(8), Between(1, 100);
        /// With count: missed heartbeats after which a member is suspected.
        missed_beats: u32 = Number(3), Between(2, 100);
        /// How many times as long members of other datacenters may be silent.
        wide_factor: u32 = Number(5), Between(1, 100);
    }

    /// Who may do what.
    "security" Security {
        /// Whether clients need an access token: all of them (required), none, or all if there is
        /// a secret_file (auto). `starling token` makes one.
        access: Access = Text("auto"), OneOf(&["auto", "required", "none"]);
        /// Whether connections of clients are encrypted: all of them (required), none, or all
        /// unless http is a loopback address (auto). It needs secret_file. With one, nodes always
        /// encrypt what they send to each other.
        tls: Encryption = Text("auto"), OneOf(&["auto", "required", "none"]);
        /// More names and IP addresses at which clients reach this node, such as that of a load
        /// balancer. They go into the node's certificate.
        names: Vec<String> = Text(""), Names;
        /// PEM file with a certificate of your own for clients, and those that signed it. Relative
        /// to this file. Empty: the node makes one. The node reads a changed file by itself.
        certificate: PathBuf = Text(""), PathOrNone;
        /// PEM file with the private key of that certificate. Only the node's user may read it.
        key: PathBuf = Text(""), PathOrNone;
        /// True while a cluster without a secret changes over to one. Nodes and clients may then do
        /// without encryption, and clients without access tokens. First restart each node with it
        /// and secret_file, then each without it.
        transition: bool = Default::Flag(false), Flag;
    }

    /// Time limits, in milliseconds.
    "timeouts" Timeouts {
        /// Time for a request, unless it sets ?timeout_ms=.
        request_ms: u64 = Number(5_000), Between(1, 60_000);
        /// Longest time that a request may set with ?timeout_ms=.
        request_max_ms: u64 = Number(60_000), Between(1, 60_000);
        /// Time to connect to another node.
        connect_ms: u64 = Number(1_000), Between(1, 60_000);
        /// Time to receive a request's headers, from its first byte on.
        header_read_ms: u64 = Number(10_000), Between(1, 600_000);
        /// Time to receive a request's body, after its headers.
        body_read_ms: u64 = Number(30_000), Between(1, 600_000);
        /// Time that a client may take to accept a part of an answer.
        write_ms: u64 = Number(10_000), Between(1, 600_000);
        /// Time that a client's connection may stay open between two requests.
        idle_ms: u64 = Number(60_000), Between(1, 3_600_000);
        /// Time for which a node that is asked to stop still serves, while it says that it is not
        /// ready. For load balancers that learn late which nodes stop.
        linger_ms: u64 = Number(0), Between(0, 600_000);
        /// Time to finish requests when the node stops. It stops earlier if none is left.
        drain_ms: u64 = Number(10_000), Between(0, 600_000);
    }

    /// Limits of size and number. Beyond a limit the node refuses, and counts it.
    "limits" Limits {
        /// Bytes of bucket, key and value together. More is refused with 413.
        pair_bytes: usize = Number(10_240), Between(1, PAIR_BYTES_MAX as u64);
        /// Bytes of all concurrent values of a key. More is refused with 409.
        object_bytes: usize = Number(OBJECT_BYTES_MAX as u64),
            Between(1_024, OBJECT_BYTES_MAX as u64);
        /// Concurrent values of a key. More is refused with 409.
        siblings: usize = Number(100), Between(1, 10_000);
        /// Concurrent values of a key from which on its writes are counted and logged.
        siblings_warn: usize = Number(25), Between(2, 10_000);
        /// Actors that a key's causal context keeps, beside those of its values. The same on all
        /// nodes.
        vector_actors: usize = Number(50), Between(2, 10_000);
        /// Age from which on actors beyond vector_actors are pruned. The same on all nodes.
        vector_age_s: u64 = Number(86_400), Between(1, 31_536_000);
        /// Time that a context may be in the future, where the last write wins. Others are
        /// refused, unless a replica has such a timestamp.
        lww_skew_ms: u64 = Number(86_400_000), Between(1, 31_536_000_000);
        /// Open connections of clients. Beyond it the slowest are closed.
        connections: usize = Number(4_096), Between(1, 1_000_000);
        /// Client requests under way, without those whose body still arrives. More is refused with
        /// 503.
        requests_in_flight: usize = Number(1_024), Between(1, 1_000_000);
        /// Bytes of a request's line and headers.
        header_bytes: usize = Number(16_384), Between(8_192, 1_048_576);
        /// Bytes of all request bodies and answers in memory. Beyond it those over 16 KiB get 503.
        body_bytes: usize = Number(67_108_864), Between(65_536, 68_719_476_736);
        /// Bytes that wait to be sent to one other node.
        peer_queue_bytes: usize = Number(16_777_216), Between(65_536, 1_073_741_824);
        /// Requests of other nodes under way. More is refused. Anti-entropy has 32 further places.
        peer_requests: usize = Number(8_192), Between(1, 1_000_000);
    }

    /// Commit log and tables.
    "storage" Storage {
        /// Moment at which a write is acked: after its fsync (always), or up to 10 ms before it
        /// (interval).
        sync: Sync = Text("always"), OneOf(&["always", "interval"]);
        /// Bytes after which the commit log starts a new file.
        segment_bytes: u64 = Number(67_108_864), Between(4_096, 1_073_741_824);
        /// Bytes after which a memtable is written to a table. Two more may fill meanwhile.
        memtable_bytes: u64 = Number(41_943_040), Between(4_096, 68_719_476_736);
        /// Bytes after which compaction starts a new table.
        table_bytes: u64 = Number(33_554_432), Between(4_096, 1_073_741_824);
        /// Bytes of a block of a table. A read of one key unpacks a block.
        block_bytes: u64 = Number(4_096), Between(256, 1_048_576);
        /// Bytes of unpacked blocks kept in memory.
        cache_bytes: u64 = Number(67_108_864), Between(0, 68_719_476_736);
        /// Time that the commit log waits for more writes before an fsync. 0: none.
        gather_us: u64 = Number(2_000), Between(0, 100_000);
        /// Bytes reserved on the disk, so that the node starts and answers reads when the disk is
        /// full. 0: none.
        reserve_bytes: u64 = Number(16_777_216), Between(0, 1_073_741_824);
    }

    /// Writes kept for members that are away.
    "hints" Hints {
        /// Bytes of hints. A write that needs a hint beyond it is not acked by this node. Writes to
        /// unverified copies may take as much again.
        bytes_max: u64 = Number(268_435_456), Between(4_096, 68_719_476_736);
        /// Age from which on a hint is dropped if all other home replicas of its key hold the
        /// write. Anti-entropy then brings the write to the hint's owner.
        age_s: u64 = Number(10_800), Between(1, 31_536_000);
    }

    /// Comparison of replicas.
    "anti_entropy" AntiEntropy {
        /// Time within which each pair of replicas compares each partition.
        period_ms: u64 = Number(60_000), Between(100, 86_400_000);
        /// Bytes that anti-entropy moves in a second at most. It slows down while clients wait.
        bytes_per_s: u64 = Number(33_554_432), Between(65_536, 10_737_418_240);
        /// Bytes that anti-entropy and hints move in a second to and from other datacenters at
        /// most.
        wide_bytes_per_s: u64 = Number(8_388_608), Between(65_536, 10_737_418_240);
    }

    /// Settings of one bucket.
    "buckets{}" Bucket {
        /// Concurrent values of a key: keep all (siblings), only the last write (lww), or order all
        /// requests by Paxos (linearizable). A bucket that has keys or a policy keeps its policy.
        conflicts: Conflicts = Text("siblings"), OneOf(&["siblings", "lww", "linearizable"]);
    }

    /// Log lines.
    "log" Log {
        /// Lines for people (text), or one JSON object a line (json).
        format: LogFormat = Text("text"), OneOf(&["text", "json"]);
        /// Least severe lines that are written.
        level: LogLevel = Text("info"), OneOf(&["error", "warn", "info", "debug", "trace"]);
        /// Time from which on a read or a write of a key is logged, with where the time went: at
        /// most one line a second. 0: never.
        slow_ms: u64 = Number(500), Between(0, 60_000);
    }
}

/// Rule by which a silent member is suspected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Detector {
    /// Phi accrual, with [`Gossip::phi_threshold`].
    Phi,
    /// Missed heartbeats, with [`Gossip::missed_beats`].
    Count,
}

/// Whether clients need an access token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Access {
    /// They do if the node has a secret.
    Auto,
    /// They do.
    Required,
    /// They do not: each client that reaches the port may do everything.
    None,
}

/// Whether connections of clients are encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Encryption {
    /// They are if the node has a secret, unless it listens at a loopback address.
    Auto,
    /// They are.
    Required,
    /// They are not.
    None,
}

/// What happens to concurrent values of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Conflicts {
    /// All are kept until a client resolves them.
    Siblings,
    /// Only the last write is kept.
    Lww,
    /// There are none: the writes of a key have one order, and may have conditions.
    Linearizable,
}

/// Moment at which a write is acked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Sync {
    /// After its fsync. The write survives a power loss.
    Always,
    /// Before its fsync. If all replicas crash at once, acked writes of the last 10 ms are lost, or
    /// more if an fsync takes longer than 5 ms.
    Interval,
}

/// Format of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

/// Severity of a log line. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// The node cannot do its work.
    Error,
    /// Something is wrong, and the node copes.
    Warn,
    /// Starts, stops, and changes in the cluster.
    Info,
    /// Each request.
    Debug,
    /// Each step of each request.
    Trace,
}
