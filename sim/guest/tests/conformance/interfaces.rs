//! Network interfaces, and who may have a port.

use std::ffi::CStr;
use std::io::Write as _;
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::time::Duration;

use libc::*;

use crate::{Row, error};

/// A socket with one `option`, on this port of localhost. A stream listens.
fn bound<T: From<OwnedFd>>(kind: i32, option: i32, port: u16) -> Result<T, i64> {
    let socket = call!(SYS_socket, AF_INET, kind | SOCK_NONBLOCK, 0);
    // SAFETY: the descriptor is new.
    let owned = unsafe { OwnedFd::from_raw_fd(socket as i32) };
    assert_eq!(call!(SYS_setsockopt, socket, SOL_SOCKET, option, [1].as_ptr(), 4), 0);
    let result =
        call!(SYS_bind, socket, [AF_INET as u16, port.to_be(), 127, 256, 0, 0, 0, 0].as_ptr(), 16);
    call!(SYS_listen, socket, 99);
    if result == 0 { Ok(owned.into()) } else { Err(result) }
}

fn settle() {
    std::thread::sleep(Duration::from_millis(20));
}

/// The client and the server of a connection. Its listener had `option`, and is closed.
fn connected(option: i32) -> (TcpStream, TcpStream) {
    let listener: TcpListener = bound(SOCK_STREAM, option, 0).unwrap();
    listener.set_nonblocking(false).unwrap();
    (TcpStream::connect(listener.local_addr().unwrap()).unwrap(), listener.accept().unwrap().0)
}

/// The error of a listener with `option` on `port`, once all packets have arrived.
fn bind_error(option: i32, port: u16) -> Option<i64> {
    settle();
    bound::<OwnedFd>(SOCK_STREAM, option, port).err()
}

pub(crate) const ROWS: &[Row] = &[
    ("netlink and ioctl list the interfaces", || {
        let (mut first, mut found) = (std::ptr::null_mut(), Vec::new());
        // SAFETY: libc makes a valid list.
        unsafe {
            assert_eq!((getifaddrs(&raw mut first), if_nametoindex(c"lo".as_ptr())), (0, 1));
            for one in std::iter::successors(first.as_ref(), |one| one.ifa_next.as_ref()) {
                let address =
                    one.ifa_addr.as_ref().filter(|own| i32::from(own.sa_family) == AF_INET);
                found.extend(
                    address.map(|own| (CStr::from_ptr(one.ifa_name), own.sa_data[2..6].to_vec())),
                );
            }
        }
        assert_eq!(found[0], (c"lo", vec![127, 0, 0, 1]));
        assert!(!crate::machine::is_guest() || found[1..] == [(c"eth0", vec![127, 1, 0, 1])]);
        let (socket, mut request) = (call!(SYS_socket, AF_INET, SOCK_DGRAM, 0), [0u8; 40]);
        assert_eq!(
            call!(SYS_ioctl, socket, SIOCGIFCONF, [40, request.as_mut_ptr() as u64].as_mut_ptr()),
            0
        );
        assert_eq!((&request[..3], &request[20..24]), (&b"lo\0"[..], &[127, 0, 0, 1][..]));
        assert_eq!(call!(SYS_ioctl, socket, SIOCGIFFLAGS, request.as_mut_ptr()), 0);
        assert_eq!(i32::from(request[16]), IFF_UP | IFF_LOOPBACK | IFF_RUNNING);
        request[2] = b'x';
        assert_eq!(call!(SYS_ioctl, socket, SIOCGIFMTU, request.as_mut_ptr()), error(ENODEV));
    }),
    ("sockets with SO_REUSEPORT share connections and datagrams", || {
        let first: TcpListener = bound(SOCK_STREAM, SO_REUSEPORT, 0).unwrap();
        let address = first.local_addr().unwrap();
        let second = bound(SOCK_STREAM, SO_REUSEPORT, address.port()).unwrap();
        assert_eq!(
            bound::<OwnedFd>(SOCK_STREAM, SO_REUSEADDR, address.port()).unwrap_err(),
            error(EADDRINUSE)
        );
        let _clients = [(); 30].map(|()| TcpStream::connect(address).unwrap());
        settle();
        let counts = [first, second].map(|one| one.incoming().map_while(Result::ok).count());
        assert!(counts[0] + counts[1] == 30 && !counts.contains(&0), "{counts:?}");
        let first: UdpSocket = bound(SOCK_DGRAM, SO_REUSEPORT, 0).unwrap();
        let address = first.local_addr().unwrap();
        let second = bound(SOCK_DGRAM, SO_REUSEPORT, address.port()).unwrap();
        for _ in 0..30 {
            UdpSocket::bind("127.0.0.1:0").unwrap().send_to(b"a", address).unwrap();
        }
        settle();
        assert!([first, second].iter().all(|one| one.recv(&mut [0]).is_ok()));
    }),
    ("a server that has closed first needs SO_REUSEADDR to bind again", || {
        for closes_first in [true, false] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let address = listener.local_addr().unwrap();
            let mut ends = [TcpStream::connect(address).unwrap(), listener.accept().unwrap().0];
            ends.rotate_left(closes_first.into());
            ends.into_iter().map(drop).for_each(|()| settle());
            drop(listener);
            let again = |option| bound::<OwnedFd>(SOCK_STREAM, option, address.port()).err();
            assert_eq!(
                [SO_KEEPALIVE, SO_REUSEADDR].map(again),
                [closes_first.then_some(error(EADDRINUSE)), None]
            );
        }
    }),
    ("SO_REUSEADDR helps only against a connection that had it too", || {
        for (option, expected) in [(SO_KEEPALIVE, Some(error(EADDRINUSE))), (SO_REUSEADDR, None)] {
            let (client, server) = connected(option);
            let port = server.local_addr().unwrap().port();
            assert_eq!(bind_error(SO_REUSEADDR, port), expected, "established");
            drop(server);
            assert_eq!(bind_error(SO_REUSEADDR, port), expected, "FIN_WAIT2");
            drop(client);
            assert_eq!(bind_error(SO_REUSEADDR, port), expected, "TIME_WAIT");
        }
    }),
    ("a client has TIME_WAIT too, and its server holds the port until it closes", || {
        let (client, server) = connected(SO_KEEPALIVE);
        let ports = [&client, &server].map(|end| end.local_addr().unwrap().port());
        drop(client);
        assert_eq!(bind_error(SO_KEEPALIVE, ports[1]), Some(error(EADDRINUSE)));
        drop(server);
        assert_eq!(bind_error(SO_REUSEADDR, ports[0]), Some(error(EADDRINUSE)));
        assert_eq!(bind_error(SO_KEEPALIVE, ports[1]), None);
    }),
    ("a reset leaves no TIME_WAIT", || {
        let (mut client, server) = connected(SO_KEEPALIVE);
        let port = server.local_addr().unwrap().port();
        drop(server);
        settle();
        client.write_all(b"late").unwrap();
        assert_eq!(bind_error(SO_KEEPALIVE, port), None);
    }),
    ("a connection that was reset is accepted with its address", || {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let address = client.local_addr().unwrap();
        call!(SYS_setsockopt, client.as_raw_fd(), SOL_SOCKET, SO_LINGER, [1, 0].as_ptr(), 8);
        settle();
        drop(client);
        settle();
        assert_eq!(listener.accept().unwrap().1, address);
    }),
    ("the name server of a guest knows the machines, and no other name", || {
        if !crate::machine::is_guest() {
            return;
        }
        let (socket, mut response) = (UdpSocket::bind("0.0.0.0:0").unwrap(), [0; 99]);
        socket
            .send_to(b"id\x01\0\0\x01\0\0\0\0\0\0\x04ROWS\0\0\x01\0\x01", "127.0.0.11:53")
            .unwrap();
        let len = socket.recv(&mut response).unwrap();
        assert!(
            response.starts_with(b"id\x85\x80\0\x01\0\x01")
                && response[..len].ends_with(&[127, 1, 0, 1])
        );
        let error = TcpStream::connect("nobody:1").unwrap_err().to_string();
        assert!(error.ends_with("not known"), "{error}");
    }),
    ("a datagram tells its target on request", || {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        call!(SYS_setsockopt, socket.as_raw_fd(), IPPROTO_IP, IP_PKTINFO, [1].as_ptr(), 4);
        socket.send_to(b"", socket.local_addr().unwrap()).unwrap();
        let mut control = [0; 8];
        let mut header = [0, 0, 0, 0, control.as_mut_ptr() as u64, 32, 0];
        assert_eq!(call!(SYS_recvmsg, socket.as_raw_fd(), header.as_mut_ptr(), 0), 0);
        assert_eq!(control, [28, 0, IPPROTO_IP, IP_PKTINFO, 1, 0x100_007f, 0x100_007f, 0]);
    }),
];
