//! Each socket option, with its [`Class`].

use libc::*;

use super::vocabulary::Class::{self, Hint, Refused, Simulated, Withheld};
use super::vocabulary::{ONE_OF, Vocabulary, vocabularies};
use crate::linux::net::socket::Socket;
use crate::linux::{Result, errno, withheld};

vocabularies! {
    SocketOption(ONE_OF, Withheld(ENOPROTOOPT)) {
        Simulated => SO_TYPE SO_DOMAIN SO_PROTOCOL SO_ERROR SO_ACCEPTCONN SO_PEERCRED SO_PASSCRED
            SO_SNDBUF SO_RCVBUF SO_KEEPALIVE SO_LINGER SO_RCVTIMEO SO_SNDTIMEO SO_RCVLOWAT
            SO_SNDLOWAT SO_REUSEADDR SO_REUSEPORT;
        Hint => SO_DEBUG SO_BROADCAST SO_DONTROUTE SO_OOBINLINE SO_NO_CHECK SO_PRIORITY SO_BSDCOMPAT
            SO_BUSY_POLL SO_INCOMING_CPU SO_INCOMING_NAPI_ID SO_MAX_PACING_RATE;
        Refused(EPERM) => SO_SNDBUFFORCE SO_RCVBUFFORCE SO_MARK;
        Withheld(ENOPROTOOPT) => SO_BINDTODEVICE SO_TIMESTAMP SO_TIMESTAMPNS SO_TIMESTAMPING
            SO_ATTACH_FILTER SO_ATTACH_REUSEPORT_CBPF SO_ZEROCOPY SO_PEEK_OFF SO_PEERSEC
            SO_RXQ_OVFL;
    }
    /// Data is sent at once, and there is no congestion.
    TcpOption(ONE_OF, Withheld(ENOPROTOOPT)) {
        Simulated => TCP_KEEPIDLE TCP_KEEPINTVL TCP_KEEPCNT TCP_SYNCNT TCP_USER_TIMEOUT TCP_INFO;
        Hint => TCP_NODELAY TCP_CORK TCP_QUICKACK TCP_MAXSEG TCP_DEFER_ACCEPT TCP_LINGER2
            TCP_WINDOW_CLAMP TCP_CONGESTION TCP_FASTOPEN TCP_FASTOPEN_CONNECT TCP_NOTSENT_LOWAT
            TCP_THIN_LINEAR_TIMEOUTS TCP_THIN_DUPACK;
        Refused(ENOENT) => TCP_ULP;
        Refused(EPERM) => TCP_REPAIR;
        Withheld(ENOPROTOOPT) => TCP_INQ TCP_MD5SIG TCP_SAVE_SYN;
    }
    /// The network has no routers, and carries neither ICMP nor multicast.
    IpOption(ONE_OF, Withheld(ENOPROTOOPT)) {
        Simulated => IP_MTU IP_PKTINFO IP_RECVTOS IP_RECVTTL;
        Hint => IP_TOS IP_TTL IP_OPTIONS IP_MTU_DISCOVER IP_RECVERR IP_BIND_ADDRESS_NO_PORT
            IP_MULTICAST_IF IP_MULTICAST_TTL IP_MULTICAST_LOOP IP_MULTICAST_ALL;
        Refused(EPERM) => IP_TRANSPARENT;
        Withheld(ENODEV) => IP_ADD_MEMBERSHIP IP_DROP_MEMBERSHIP MCAST_JOIN_GROUP;
        Withheld(ENOPROTOOPT) => IP_FREEBIND IP_RECVORIGDSTADDR;
    }
    Ipv6Option(ONE_OF, Withheld(ENOPROTOOPT)) {
        Simulated => IPV6_V6ONLY IPV6_MTU IPV6_RECVPKTINFO IPV6_RECVTCLASS IPV6_RECVHOPLIMIT;
        Hint => IPV6_TCLASS IPV6_UNICAST_HOPS IPV6_MTU_DISCOVER IPV6_DONTFRAG IPV6_RECVERR
            IPV6_FLOWINFO_SEND IPV6_MULTICAST_IF IPV6_MULTICAST_HOPS IPV6_MULTICAST_LOOP
            IPV6_MULTICAST_ALL;
        Refused(EPERM) => IPV6_TRANSPARENT;
        Withheld(ENODEV) => IPV6_ADD_MEMBERSHIP IPV6_DROP_MEMBERSHIP MCAST_JOIN_GROUP;
        Withheld(ENOPROTOOPT) => IPV6_FREEBIND;
    }
    UdpOption(ONE_OF, Withheld(ENOPROTOOPT)) {
        Hint => UDP_GRO;
        Withheld(ENOPROTOOPT) => UDP_CORK UDP_SEGMENT;
    }
}

/// Passes the option on if `socket` has it, and it is simulated or a hint.
pub(super) fn check(socket: &Socket, level: i32, name: u32) -> Result<(i32, i32)> {
    let name = match (level, socket.protocol.identity()) {
        (SOL_SOCKET, _) => SocketOption::check(name),
        (_, [AF_UNIX, ..]) => errno(EOPNOTSUPP),
        (SOL_NETLINK, _) => withheld(ENOPROTOOPT, "SOL_NETLINK"),
        (IPPROTO_IP, _) => IpOption::check(name),
        (IPPROTO_IPV6, [AF_INET6, ..]) => Ipv6Option::check(name),
        (IPPROTO_TCP, [.., IPPROTO_TCP]) => TcpOption::check(name),
        (IPPROTO_UDP, [.., IPPROTO_UDP]) => UdpOption::check(name),
        _ => errno(ENOPROTOOPT),
    };
    Ok((level, name?))
}
