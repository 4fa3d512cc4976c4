//! The table of faults. Each kind that any system can meet is declared here, once.
//!
//! [`FaultKind`](super::FaultKind), [`Fault`](crate::Fault) and the store's own enum are
//! generated from it. A row is a variant with its fields, and these columns:
//!
//! | column | what it is |
//! |---|---|
//! | `name` | the name in plans and reports: the variant in snake case |
//! | `words` | what it does, for reports. It sees the fields, and gets the names of nodes |
//! | `check` | optional: why a plan with these fields is refused. Nodes are checked in any case |
//! | `usual` | true if any service should bear it |
//! | `needs` | what a run must have for it: a variant of `draw::Needs` |
//! | `draw` | draws its fields from a `draw::Draw` |

/// Calls the macro `$then` with `$input`, followed by the rows of the table.
#[doc(hidden)]
#[macro_export]
macro_rules! fault_kinds { ($then:ident! { $($input:tt)* }) => { $then! { $($input)*

    /// Nothing passes between the named nodes and the others.
    Partition {
        /// The named nodes.
        side: Vec<NodeNo>,
    } = Row {
        name: "partition",
        words: |n| format!("{} cut off from the other nodes", n.are(side)),
        usual: true,
        needs: Link,
        draw: |d| {
            let size = 1 + d.die.index(d.nodes.len() - 1);
            FaultKind::Partition { side: d.die.sample(d.nodes, size) }
        },
    },
    /// Nothing passes from some nodes to some others. The way back is open.
    OneWay {
        /// The senders.
        from: Vec<NodeNo>,
        /// The receivers.
        to: Vec<NodeNo>,
    } = Row {
        name: "one_way",
        words: |n| format!("nothing passes from {} to {}", n.all(from), n.all(to)),
        usual: true,
        needs: Link,
        draw: |d| {
            let others = d.others();
            let size = 1 + d.die.index(others.len());
            let (one, some) = (vec![d.node], d.die.sample(&others, size));
            let (from, to) = if d.die.chance(50) { (one, some) } else { (some, one) };
            FaultKind::OneWay { from, to }
        },
    },
    /// One node is cut off.
    Isolate {
        /// The node.
        node: NodeNo,
        /// True: it is cut off from clients too.
        clients: bool,
    } = Row {
        name: "isolate",
        words: |n| match clients {
            true => format!("{} is cut off from all nodes and clients", n.one(node)),
            false => format!("{} is cut off from the other nodes", n.one(node)),
        },
        usual: true,
        needs: Peer,
        draw: |d| {
            let clients = d.die.chance(30) || d.nodes.len() == 1;
            FaultKind::Isolate { node: d.node, clients }
        },
    },
    /// One zone is cut off from the others.
    ZoneSplit {
        /// The zone.
        zone: u32,
    } = Row {
        name: "zone_split",
        words: |_n| format!("zone {zone} is cut off from the others"),
        usual: true,
        needs: Zones,
        draw: |d| FaultKind::ZoneSplit { zone: d.die.within(1, d.zones.into()) as u32 },
    },
    /// Packets take longer, one way.
    SlowLink {
        /// The sender.
        from: NodeNo,
        /// The receiver.
        to: NodeNo,
        /// The least delay that is added. The most is twice as much.
        extra_ms: u64,
    } = Row {
        name: "slow_link",
        words: |n| {
            let (from, to) = (n.one(from), n.one(to));
            format!("packets from {from} to {to} take {extra_ms} ms longer, or twice that")
        },
        usual: true,
        needs: Link,
        draw: |d| FaultKind::SlowLink { from: d.node, to: d.other, extra_ms: d.extra_ms() },
    },
    /// Packets are lost, one way.
    LossyLink {
        /// The sender.
        from: NodeNo,
        /// The receiver.
        to: NodeNo,
        /// Packets lost, of a million.
        loss_ppm: u32,
    } = Row {
        name: "lossy_link",
        words: |n| {
            let (from, to) = (n.one(from), n.one(to));
            format!("{} of the packets from {from} to {to} are lost", percent(*loss_ppm))
        },
        usual: true,
        needs: Link,
        draw: |d| FaultKind::LossyLink { from: d.node, to: d.other, loss_ppm: d.loss_ppm() },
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
    } = Row {
        name: "flapping_link",
        words: |n| {
            let (from, to) = (n.one(from), n.one(to));
            format!("the link of {from} and {to} breaks every {period_ms} ms")
        },
        check: check_period(*period_ms),
        usual: true,
        needs: Link,
        draw: |d| FaultKind::FlappingLink { from: d.node, to: d.other, period_ms: d.period_ms() },
    },
    /// Datagrams between nodes are lost or doubled. Connections are not affected.
    LossyDatagrams {
        /// Datagrams lost, of a million.
        loss_ppm: u32,
        /// Datagrams that arrive twice, of a million.
        duplicate_ppm: u32,
    } = Row {
        name: "lossy_datagrams",
        words: |_n| format!("{} of the datagrams between nodes are lost", percent(*loss_ppm)),
        usual: true,
        needs: Link,
        draw: |d| {
            // Half of the time so little that no node may be taken for down.
            let is_little = d.die.chance(50);
            let loss_ppm = if is_little { 10_000 } else { d.die.magnitude(20_000, 600_000) as u32 };
            FaultKind::LossyDatagrams { loss_ppm, duplicate_ppm: d.die.within(0, 100_000) as u32 }
        },
    },
    /// One node after the other is asked to stop, stays down for a while, and is started again.
    RollingRestart {
        /// The nodes, in the order of their turns.
        nodes: Vec<NodeNo>,
        /// How long each is down, and how long it runs before the next is stopped.
        pause_ms: u64,
    } = Row {
        name: "rolling_restart",
        words: |n| format!("{} restart one after the other", n.all(nodes)),
        usual: true,
        needs: Node,
        draw: |d| FaultKind::RollingRestart {
            nodes: d.nodes.to_vec(),
            pause_ms: d.die.magnitude(100, 2_000),
        },
    },
    /// All processes are killed at once, and start one after the other.
    FullRestart {
        /// The nodes, in the order in which they start.
        order: Vec<NodeNo>,
        /// The pause before each start.
        pause_ms: u64,
    } = Row {
        name: "full_restart",
        words: |n| format!("all nodes are killed at once; {} start in this order", n.all(order)),
        usual: true,
        needs: Node,
        draw: |d| FaultKind::FullRestart {
            order: shuffled(d.die, d.nodes),
            pause_ms: d.die.magnitude(10, 3_000),
        },
    },
    /// One process is killed and stays down for 10 s or more.
    Away {
        /// The node.
        node: NodeNo,
    } = Row {
        name: "away",
        words: |n| format!("{} is killed, and stays away for long", n.one(node)),
        usual: true,
        needs: Node,
        draw: |d| FaultKind::Away { node: d.node },
    },
    /// Fewer than half of the processes are killed at once, and stay down for 10 s or more.
    CrashMinority {
        /// The nodes.
        nodes: Vec<NodeNo>,
    } = Row {
        name: "crash_minority",
        words: |n| format!("{} killed", n.are(nodes)),
        usual: true,
        needs: Node,
        draw: |d| FaultKind::CrashMinority { nodes: d.some(d.nodes.len().div_ceil(2) - 1) },
    },
    /// Several processes stand still at the same time.
    PauseMany {
        /// The nodes.
        nodes: Vec<NodeNo>,
    } = Row {
        name: "pause_many",
        words: |n| format!("{} paused", n.are(nodes)),
        usual: true,
        needs: Node,
        draw: |d| FaultKind::PauseMany { nodes: d.some(d.nodes.len()) },
    },
    /// The process is killed, and starts again when the fault ends. What it wrote to files is
    /// there, synced or not.
    Crash {
        /// The node.
        node: NodeNo,
    } = Row {
        name: "crash",
        words: |n| format!("{} is killed", n.one(node)),
        usual: true,
        needs: Node,
        draw: |d| FaultKind::Crash { node: d.node },
    },
    /// The machines lose their power, and have it back when the fault ends. Of what was not synced,
    /// a part survives.
    PowerLoss {
        /// The nodes.
        nodes: Vec<NodeNo>,
    } = Row {
        name: "power_loss",
        words: |n| match nodes.as_slice() {
            [node] => format!("{} loses its power", n.one(node)),
            nodes => format!("{} lose their power", n.all(nodes)),
        },
        usual: true,
        needs: Node,
        draw: |d| {
            let some = 1 + d.die.clone().index(d.nodes.len());
            let size = d.die.weighted(&[(5, 1), (2, some), (3, d.nodes.len())]);
            let nodes = if size == 1 { vec![d.node] } else { d.die.sample(d.nodes, size) };
            FaultKind::PowerLoss { nodes }
        },
    },
    /// The process stands still; its machine still acknowledges packets.
    Pause {
        /// The node.
        node: NodeNo,
    } = Row {
        name: "pause",
        words: |n| format!("{} is paused", n.one(node)),
        usual: true,
        needs: Node,
        draw: |d| FaultKind::Pause { node: d.node },
    },
    /// The process stands still for 13 s or more.
    LongPause {
        /// The node.
        node: NodeNo,
    } = Row {
        name: "long_pause",
        words: |n| format!("{} is paused for a long time", n.one(node)),
        usual: true,
        needs: Node,
        draw: |d| FaultKind::LongPause { node: d.node },
    },
    /// The clock runs too fast or too slow.
    ClockDrift {
        /// The node.
        node: NodeNo,
        /// The error, in millionths.
        ppm: i64,
    } = Row {
        name: "clock_drift",
        words: |n| {
            let how = if *ppm < 0 { "slow" } else { "fast" };
            let error = percent(ppm.unsigned_abs() as u32);
            format!("the clock of {} runs {error} too {how}", n.one(node))
        },
        usual: true,
        needs: Node,
        draw: |d| FaultKind::ClockDrift { node: d.node, ppm: signed(d.die, 100, 100_000) },
    },
    /// The wall clock jumps, and jumps back when the fault ends.
    ClockStep {
        /// The node.
        node: NodeNo,
        /// The size of the jump.
        ms: i64,
    } = Row {
        name: "clock_step",
        words: |n| format!("the clock of {} jumps by {ms} ms", n.one(node)),
        usual: true,
        needs: Node,
        draw: |d| FaultKind::ClockStep { node: d.node, ms: signed(d.die, 10, 100_000_000) },
    },
    /// The disk is slower.
    SlowDisk {
        /// The node.
        node: NodeNo,
        /// How many times slower.
        factor: u32,
    } = Row {
        name: "slow_disk",
        words: |n| format!("the disk of {} is {factor} times slower", n.one(node)),
        usual: true,
        needs: Node,
        draw: |d| FaultKind::SlowDisk { node: d.node, factor: d.die.magnitude(2, 1_000) as u32 },
    },
    /// All wall clocks jump forward by hours and stay so, as if every machine had slept.
    HoursPass {
        /// The hours.
        hours: u32,
    } = Row {
        name: "hours_pass",
        words: |_n| format!("all clocks jump {hours} hours ahead"),
        usual: false,
        needs: Nothing,
        draw: |d| FaultKind::HoursPass { hours: d.die.pick(&[1, 4, 30, 100]) },
    },
    /// The next fsyncs fail, and what they should have made durable is lost.
    FailingFsync {
        /// The node.
        node: NodeNo,
        /// The number of fsyncs.
        count: u32,
    } = Row {
        name: "failing_fsync",
        words: |n| format!("{count} syncs of the disk of {} fail", n.one(node)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::FailingFsync { node: d.node, count: d.die.magnitude(1, 10) as u32 },
    },
    /// The disk fills up.
    DiskFull {
        /// The node.
        node: NodeNo,
        /// The bytes that still fit.
        room_bytes: u64,
    } = Row {
        name: "disk_full",
        words: |n| format!("the disk of {} is full after {room_bytes} more bytes", n.one(node)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::DiskFull { node: d.node, room_bytes: d.die.magnitude(1, 64 << 10) },
    },
    /// The next reads of the disk fail.
    FailingReads {
        /// The node.
        node: NodeNo,
        /// The number of reads.
        count: u32,
    } = Row {
        name: "failing_reads",
        words: |n| format!("{count} reads of the disk of {} fail", n.one(node)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::FailingReads { node: d.node, count: d.die.magnitude(1, 10) as u32 },
    },
    /// The next writes to the disk fail, some after a part of their bytes.
    FailingWrites {
        /// The node.
        node: NodeNo,
        /// The number of writes.
        count: u32,
    } = Row {
        name: "failing_writes",
        words: |n| format!("{count} writes to the disk of {} fail", n.one(node)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::FailingWrites { node: d.node, count: d.die.magnitude(1, 10) as u32 },
    },
    /// The disk is copied when the fault begins. In the last third of the fault the process is
    /// down, and it comes back with that copy as its disk.
    RolledBackDisk {
        /// The node.
        node: NodeNo,
        /// True: the node is restarted after the first third, so the copy is from an earlier
        /// process.
        restarted: bool,
    } = Row {
        name: "rolled_back_disk",
        words: |n| format!("{} comes back with an older copy of its disk", n.one(node)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::RolledBackDisk { node: d.node, restarted: d.die.chance(70) },
    },
    /// The process is killed and its disk emptied. It starts again, under the same name, when the
    /// fault ends.
    WipedDisk {
        /// The node.
        node: NodeNo,
    } = Row {
        name: "wiped_disk",
        words: |n| format!("{} is killed, and its disk is emptied", n.one(node)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::WipedDisk { node: d.node },
    },
    /// TCP reads and writes on all machines move fewer bytes than they could.
    ShortIo {
        /// Calls that are short, of a million.
        share_ppm: u32,
    } = Row {
        name: "short_io",
        words: |_n| format!("{} of the TCP reads and writes are short", percent(*share_ppm)),
        usual: true,
        needs: Tcp,
        draw: |d| FaultKind::ShortIo { share_ppm: d.die.magnitude(20_000, 500_000) as u32 },
    },
    /// Nothing passes between a node and the clients.
    ClientPartition {
        /// The node.
        node: NodeNo,
    } = Row {
        name: "client_partition",
        words: |n| format!("{} is cut off from the clients", n.one(node)),
        usual: false,
        needs: Clients,
        draw: |d| FaultKind::ClientPartition { node: d.node },
    },
    /// Nothing passes from the clients to a node, or from it to them.
    ClientOneWay {
        /// The node.
        node: NodeNo,
        /// True: what the node sends is lost. False: what the clients send.
        to_clients: bool,
    } = Row {
        name: "client_one_way",
        words: |n| match to_clients {
            true => format!("nothing passes from {} to the clients", n.one(node)),
            false => format!("nothing passes from the clients to {}", n.one(node)),
        },
        usual: false,
        needs: Clients,
        draw: |d| FaultKind::ClientOneWay { node: d.node, to_clients: d.die.chance(50) },
    },
    /// Packets between a node and the clients take longer, both ways.
    ClientSlowLink {
        /// The node.
        node: NodeNo,
        /// The least delay that is added. The most is twice as much.
        extra_ms: u64,
    } = Row {
        name: "client_slow_link",
        words: |n| {
            let node = n.one(node);
            format!("packets between {node} and clients take {extra_ms} ms longer, or twice that")
        },
        usual: false,
        needs: Clients,
        draw: |d| FaultKind::ClientSlowLink { node: d.node, extra_ms: d.extra_ms() },
    },
    /// Packets between a node and the clients are lost, both ways.
    ClientLossyLink {
        /// The node.
        node: NodeNo,
        /// Packets lost, of a million.
        loss_ppm: u32,
    } = Row {
        name: "client_lossy_link",
        words: |n| {
            let (share, node) = (percent(*loss_ppm), n.one(node));
            format!("{share} of the packets between {node} and the clients are lost")
        },
        usual: false,
        needs: Clients,
        draw: |d| FaultKind::ClientLossyLink { node: d.node, loss_ppm: d.loss_ppm() },
    },
    /// The links between a node and the clients are cut and whole by turns.
    ClientFlappingLink {
        /// The node.
        node: NodeNo,
        /// The length of a cut and the pause after it together; 10 at least.
        period_ms: u64,
    } = Row {
        name: "client_flapping_link",
        words: |n| format!("the links of {} to clients break every {period_ms} ms", n.one(node)),
        check: check_period(*period_ms),
        usual: false,
        needs: Clients,
        draw: |d| FaultKind::ClientFlappingLink { node: d.node, period_ms: d.period_ms() },
    },
    /// Datagrams between a node and the clients are lost or doubled.
    ClientLossyDatagrams {
        /// The node.
        node: NodeNo,
        /// Datagrams lost, of a million.
        loss_ppm: u32,
        /// Datagrams that arrive twice, of a million.
        duplicate_ppm: u32,
    } = Row {
        name: "client_lossy_datagrams",
        words: |n| {
            let (share, node) = (percent(*loss_ppm), n.one(node));
            format!("{share} of the datagrams between {node} and the clients are lost")
        },
        usual: false,
        needs: Clients,
        draw: |d| FaultKind::ClientLossyDatagrams {
            node: d.node,
            loss_ppm: d.loss_ppm(),
            duplicate_ppm: d.die.within(0, 100_000) as u32,
        },
    },
    /// The wall clock is off by days, for 10 s or more, as on a machine with a wrong date.
    WrongDate {
        /// The node.
        node: NodeNo,
        /// How far the clock is ahead.
        days: i16,
    } = Row {
        name: "wrong_date",
        words: |n| format!("the clock of {} jumps by {days} days", n.one(node)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::WrongDate { node: d.node, days: signed(d.die, 2, 400) as i16 },
    },
    /// The machine sleeps: a pause that its monotonic clock does not count.
    Suspend {
        /// The node.
        node: NodeNo,
    } = Row {
        name: "suspend",
        words: |n| format!("the machine of {} is suspended", n.one(node)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::Suspend { node: d.node },
    },
    /// A rolling restart in which each node gets the next version.
    Upgrade {
        /// The nodes, in the order of their turns.
        nodes: Vec<NodeNo>,
        /// How long each is down, and how long it serves before the next is stopped.
        pause_ms: u64,
    } = Row {
        name: "upgrade",
        words: |n| format!("{} upgraded", n.are(nodes)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::Upgrade {
            nodes: d.nodes.to_vec(),
            pause_ms: d.die.magnitude(100, 4_000),
        },
    },
    /// An upgrade of some nodes, after which all return to the previous version.
    Rollback {
        /// The nodes that are upgraded first, in the order of their turns.
        nodes: Vec<NodeNo>,
        /// How long each is down, and how long it serves before the next is stopped.
        pause_ms: u64,
    } = Row {
        name: "rollback",
        words: |n| format!("{} upgraded, and then all are rolled back", n.are(nodes)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::Rollback {
            nodes: d.nodes.to_vec(),
            pause_ms: d.die.magnitude(500, 4_000),
        },
    },
    /// All connections of a node are reset at both ends. While it lasts, more may follow.
    ConnectionReset {
        /// The node.
        node: NodeNo,
        /// True: also its connections with clients.
        clients: bool,
        /// Packets with data that reset their connection and do not arrive, of a million.
        share_ppm: u32,
    } = Row {
        name: "connection_reset",
        words: |n| {
            let all = format!("{} are reset", n.connections(node, *clients));
            match share_ppm {
                0 => all,
                _ => format!("{all}, and again at {} of the packets", percent(*share_ppm)),
            }
        },
        usual: true,
        needs: Peer,
        draw: |d| {
            let share_ppm = if d.die.chance(30) { 0 } else { d.die.magnitude(5_000, 500_000) };
            let (node, clients) = (d.node, d.includes_clients());
            FaultKind::ConnectionReset { node, clients, share_ppm: share_ppm as u32 }
        },
    },
    /// New connections to a node are accepted and closed, as by a proxy that has no backend. Open
    /// ones go on.
    AcceptAndClose {
        /// The node.
        node: NodeNo,
        /// True: also its connections with clients.
        clients: bool,
    } = Row {
        name: "accept_and_close",
        words: |n| {
            let from = if *clients { "" } else { " from other nodes" };
            format!("a proxy accepts new connections to {}{from}, and closes them", n.one(node))
        },
        usual: false,
        needs: Peer,
        draw: |d| FaultKind::AcceptAndClose { node: d.node, clients: d.includes_clients() },
    },
    /// Idle connections of a node are dropped in silence, as by a NAT gateway. They stay dead when
    /// the fault ends.
    IdleDrop {
        /// The node.
        node: NodeNo,
        /// True: also its connections with clients.
        clients: bool,
        /// The time without a packet after which a connection is dropped.
        idle_ms: u64,
    } = Row {
        name: "idle_drop",
        words: |n| {
            let all = n.connections(node, *clients);
            format!("{all} are dropped in silence after {idle_ms} ms without a packet")
        },
        usual: false,
        needs: Peer,
        draw: |d| FaultKind::IdleDrop {
            node: d.node,
            clients: d.includes_clients(),
            idle_ms: d.die.magnitude(200, 10_000),
        },
    },
    /// The bytes of one connection arrive only when the fault ends, while all others flow. It is
    /// the next connection that has bytes in this direction.
    StalledConnection {
        /// The node.
        node: NodeNo,
        /// True: also its connections with clients.
        clients: bool,
        /// True: bytes to the node. False: bytes from it.
        inbound: bool,
    } = Row {
        name: "stalled_connection",
        words: |n| {
            let (all, way) = (n.connections(node, *clients), if *inbound { "to" } else { "from" });
            format!("on one of {all}, the bytes {way} it come late")
        },
        usual: false,
        needs: Peer,
        draw: |d| FaultKind::StalledConnection {
            node: d.node,
            clients: d.includes_clients(),
            inbound: d.die.chance(60),
        },
    },
    /// The process is killed, and starts at another address when the fault ends, as a pod does.
    /// DNS has the new address. Other nodes reach nothing at the old one.
    NewAddress {
        /// The node.
        node: NodeNo,
    } = Row {
        name: "new_address",
        words: |n| format!("{} is killed, and returns at another address", n.one(node)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::NewAddress { node: d.node },
    },
    /// The name lookups of a node take longer.
    SlowDns {
        /// The node.
        node: NodeNo,
        /// The delay that is added.
        extra_ms: u32,
    } = Row {
        name: "slow_dns",
        words: |n| format!("the name lookups of {} take {extra_ms} ms longer", n.one(node)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::SlowDns { node: d.node, extra_ms: d.die.within(200, 8_000) as u32 },
    },
    /// The name lookups of a node fail.
    DnsDown {
        /// The node.
        node: NodeNo,
    } = Row {
        name: "dns_down",
        words: |n| format!("the name lookups of {} fail", n.one(node)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::DnsDown { node: d.node },
    },
    /// Nodes get the previous address of a node from DNS, or an unused one if it has never moved.
    StaleDns {
        /// The node.
        node: NodeNo,
    } = Row {
        name: "stale_dns",
        words: |n| format!("DNS has an old address for {}", n.one(node)),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::StaleDns { node: d.node },
    },
    /// Large packets from other nodes to a node vanish, as in a tunnel with a wrong MTU.
    MtuBlackHole {
        /// The node.
        node: NodeNo,
        /// The largest payload that passes.
        bytes: u32,
    } = Row {
        name: "mtu_black_hole",
        words: |n| format!("packets over {bytes} bytes from other nodes to {} vanish", n.one(node)),
        usual: false,
        needs: Link,
        draw: |d| FaultKind::MtuBlackHole { node: d.node, bytes: d.die.pick(&[536, 1_220, 1_400]) },
    },
    /// HTTP requests to a node get an error, as from a gateway before it.
    HttpError {
        /// The node.
        node: NodeNo,
        /// With 504 a request has had its effect. With any other status it has had none.
        status: u32,
    } = Row {
        name: "http_error",
        words: |n| format!("HTTP requests to {} get {status}", n.one(node)),
        check: check_status(*status),
        usual: false,
        needs: Peer,
        draw: |d| FaultKind::HttpError { node: d.node, status: d.die.pick(&[429, 503, 504]) },
    },
    /// The next repeatable HTTP request to a node is sent twice, as by a double click.
    DuplicateRequest {
        /// The node.
        node: NodeNo,
        /// True: both arrive together. False: the copy comes when the first has been served.
        at_once: bool,
    } = Row {
        name: "duplicate_request",
        words: |n| {
            let when = if *at_once { " at once" } else { "" };
            format!("a repeatable request to {} is sent twice{when}", n.one(node))
        },
        usual: false,
        needs: Peer,
        draw: |d| FaultKind::DuplicateRequest { node: d.node, at_once: d.die.chance(60) },
    },
    /// One message, sync, rename or unlink of a node waits until another client has begun and
    /// finished its work.
    Overtaking {
        /// The node.
        node: NodeNo,
        /// So many steps of the node pass first.
        skipped: u32,
    } = Row {
        name: "overtaking",
        words: |n| format!("a step of {} waits until another client has finished", n.one(node)),
        usual: false,
        needs: Peer,
        draw: |d| FaultKind::Overtaking { node: d.node, skipped: d.die.within(0, 9) as u32 },
    },
    /// All links of a node have little bandwidth, both ways.
    NarrowLink {
        /// The node.
        node: NodeNo,
        /// The bandwidth of each link.
        bytes_per_s: u64,
    } = Row {
        name: "narrow_link",
        words: |n| format!("each link of {} carries {bytes_per_s} bytes a second", n.one(node)),
        usual: true,
        needs: Peer,
        draw: |d| {
            FaultKind::NarrowLink { node: d.node, bytes_per_s: d.die.magnitude(512 << 10, 8 << 20) }
        },
    },
    /// Some calls of a node to send, receive, connect or accept return an error.
    SocketErrors {
        /// The node.
        node: NodeNo,
        /// Calls that fail, of a million.
        share_ppm: u32,
    } = Row {
        name: "socket_errors",
        words: |n| format!("{} of the socket calls of {} fail", percent(*share_ppm), n.one(node)),
        usual: false,
        needs: Peer,
        draw: |d| {
            let share_ppm = d.die.magnitude(10_000, 1_000_000) as u32;
            FaultKind::SocketErrors { node: d.node, share_ppm }
        },
    },
    /// The program gets SIGINT or SIGTERM, and starts again once it has ended. If it still runs
    /// when the fault ends, it is killed.
    Signal {
        /// The node.
        node: NodeNo,
        /// 2 for SIGINT, or 15 for SIGTERM.
        number: u32,
    } = Row {
        name: "signal",
        words: |n| format!("{} gets {}", n.one(node), signal_name(*number)),
        check: check_signal(*number),
        usual: false,
        needs: Node,
        draw: |d| FaultKind::Signal { node: d.node, number: d.die.pick(&super::fault::SIGNALS) },
    },

} } }
