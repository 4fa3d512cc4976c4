//! Packets and connections.

/// What a packet is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Label {
    /// One of the constants of this type.
    pub sort: u8,
    /// A port or a sequence number. A trace keeps 56 bits of it.
    pub number: u64,
}

#[expect(missing_docs, reason = "the names of TCP and UDP")]
impl Label {
    pub const SYN: u8 = 1;
    pub const SYN_ACK: u8 = 2;
    pub const DATA: u8 = 3;
    pub const ACK: u8 = 4;
    pub const RESET: u8 = 5;
    pub const DATAGRAM: u8 = 6;
}

crate::fields! {
    Label: Number,
        |label| u64::from(label.sort) << 56 | label.number & u64::MAX >> 8,
        |n| Label { sort: (n >> 56) as u8, number: n & u64::MAX >> 8 };
}

/// The machine at the other end, and the bytes of the payload.
pub type Route = (u32, u32);

crate::events! {
    [Step]
    PacketSent { route: Route, label: Label } "sends a packet";
    PacketDelayed { route: Route, transit_ns: u64 } "its packet is late";
    PacketDuplicated { route: Route, label: Label } "its packet is duplicated";
    PacketLost { route: Route, label: Label } "its packet is lost";
    PacketBlocked { route: Route, label: Label } "its packet meets a cut link";
    PacketOverMtu { route: Route, label: Label } "its packet is too large for the link";
    PacketHeld { route: Route, label: Label } "its packet is held back";
    PacketDelivered { route: Route, label: Label } "gets a packet";
    PacketToDeadMachine { route: Route, label: Label } "has no power to get a packet";
    DatagramTooLarge { to: u32, bytes: usize } "sends a datagram that is too large";
    DatagramToClosedPort { port: u16 } "drops a datagram: port {port} is closed";
    DatagramQueueFull { port: u16 } "drops a datagram: the queue of port {port} is full";
    SocketCallFailed { errno: u32 } "has a socket call fail with error {errno}";
    TcpConnect { to: u32, port: u16 } "connects to port {port}";
    TcpAccept { from: u32, port: u16 } "accepts a connection";
    TcpRefused { port: u16 } "refuses a connection: port {port} is closed";
    TcpBacklogFull { port: u16 } "ignores a connection: the backlog of port {port} is full";
    TcpReset { peer: u32, errno: u32 } "its connection is reset";
    TcpRetransmit { to: u32, seq: u64 } "sends a segment again";
    TcpShortRead { bytes: usize, possible: usize } "reads {bytes} of {possible} bytes";
    TcpShortWrite { bytes: usize, possible: usize } "writes {bytes} of {possible} bytes";
    TcpTimeout { peer: u32 } "its connection times out";
    AddressChanged "gets another address";
    LookupDelayed { ms: u64 } "its name lookup takes {ms} ms longer";
    LookupFailed "its name lookup fails";
    LookupStale { of: u32 } "its name lookup returns an old address";
    MiddleboxReset { peer: u32 } "a middlebox resets its connection";
    MiddleboxClosed { peer: u32 } "a middlebox accepts a connection for it, and closes that";
    MiddleboxDropped { peer: u32 } "a middlebox forgets its connection";
    MiddleboxResponded { peer: u32 } "a middlebox responds in its place";
    MiddleboxStalled { peer: u32 } "a middlebox keeps the bytes of one connection from it";
}
