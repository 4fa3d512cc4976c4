//! TCP, UDP, IPv6, Unix sockets and names. All of it stays on the row's own loopback listeners.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream, ToSocketAddrs as _, UdpSocket};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::time::Duration;

use libc::*;

use crate::readiness::{events, poll, read, watch, write};
use crate::{Row, error};

fn listener() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

fn pair() -> (TcpStream, TcpStream) {
    let (listener, address) = listener();
    (TcpStream::connect(address).unwrap(), listener.accept().unwrap().0)
}

pub(crate) const ROWS: &[Row] = &[
    ("a connection has two addresses, carries bytes in order, and closes each way alone", || {
        let (mut client, mut server) = pair();
        assert_eq!(client.local_addr().unwrap(), server.peer_addr().unwrap());
        let sent: Vec<u8> = (0..3_000_000u32).map(|at| (at % 251) as u8).collect();
        let mut got = Vec::new();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                (&client).write_all(&sent).and_then(|()| client.shutdown(Shutdown::Write)).unwrap()
            });
            server.read_to_end(&mut got).unwrap();
        });
        assert!(got == sent);
        assert_eq!(poll(server.as_raw_fd(), POLLIN | POLLRDHUP, 0), POLLIN | POLLRDHUP);
        server.write_all(b"back").unwrap();
        let mut bytes = [0; 4];
        assert_eq!((client.peek(&mut bytes[..1]).unwrap(), bytes[0]), (1, b'b'));
        assert_eq!(call!(SYS_recvfrom, client.as_raw_fd(), bytes.as_mut_ptr(), 4, MSG_WAITALL), 4);
        assert_eq!(client.write(b"x").unwrap_err().kind(), ErrorKind::BrokenPipe);
    }),
    ("a port is taken once, and a closed one refuses", || {
        let (taken, address) = listener();
        assert_eq!(TcpListener::bind(address).unwrap_err().kind(), ErrorKind::AddrInUse);
        taken.set_nonblocking(true).unwrap();
        assert_eq!(call!(SYS_accept, taken.as_raw_fd()), error(EAGAIN));
        drop(taken);
        assert_eq!(TcpStream::connect(address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
        let refused = TcpStream::connect_timeout(&address, Duration::from_secs(60));
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::ConnectionRefused);
        let fresh = call!(SYS_socket, AF_INET, SOCK_STREAM, 0) as i32;
        assert_eq!(
            [read(fresh, 1).unwrap_err(), call!(SYS_shutdown, fresh, SHUT_WR)],
            [error(ENOTCONN); 2]
        );
        assert_eq!(call!(SYS_listen, call!(SYS_eventfd2, 0, 0), 1), error(ENOTSOCK));
    }),
    ("unread bytes or a linger of zero reset the connection", || {
        for lingers in [false, true] {
            let (mut client, server) = pair();
            if lingers {
                assert_eq!(
                    call!(
                        SYS_setsockopt,
                        server.as_raw_fd(),
                        SOL_SOCKET,
                        SO_LINGER,
                        [1, 0].as_ptr(),
                        8
                    ),
                    0
                );
            } else {
                client.write_all(b"x").unwrap();
                poll(server.as_raw_fd(), POLLIN, -1);
            }
            drop(server);
            assert_eq!(poll(client.as_raw_fd(), POLLIN, -1), POLLIN | POLLERR | POLLHUP);
            assert_eq!(client.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
        }
    }),
    ("options read as they were set, and a time limit ends a read", || {
        let (mut client, _server) = pair();
        assert!(!client.nodelay().unwrap());
        client.set_nodelay(true).unwrap();
        assert!(client.nodelay().unwrap() && client.take_error().unwrap().is_none());
        client.set_read_timeout(Some(Duration::from_millis(2))).unwrap();
        assert_eq!(client.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
    }),
    ("each arrival is an edge, and so is room after a full buffer", || {
        let ((client, server), epoll) = (pair(), call!(SYS_epoll_create1, 0));
        let (from, to) = (client.as_raw_fd(), server.as_raw_fd());
        watch(epoll, EPOLL_CTL_ADD, to, EPOLLIN | EPOLLET);
        for _ in 0..2 {
            write(from, b"x");
            assert_eq!((events(epoll, -1), events(epoll, 0)), (vec![(to, EPOLLIN)], vec![]));
        }
        watch(epoll, EPOLL_CTL_DEL, to, 0);
        client.set_nonblocking(true).unwrap();
        server.set_nonblocking(true).unwrap();
        while write(from, &[0; 60_000]) > 0 {}
        watch(epoll, EPOLL_CTL_ADD, from, EPOLLOUT | EPOLLET);
        while events(epoll, 1) != [(from, EPOLLOUT)] {
            while read(to, 100_000).is_ok() {}
        }
    }),
    ("datagrams keep their bounds and their sender", || {
        let [one, other, stranger] = [(); 3].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        let (address, mut bytes) = (one.local_addr().unwrap(), [0u8; 3]);
        other.send_to(b"abcde", address).unwrap();
        assert_eq!(one.peek_from(&mut bytes).unwrap(), (3, other.local_addr().unwrap()));
        let (mut part, mut name) = ([bytes.as_mut_ptr() as usize, 2], [0u8; 32]);
        let mut header = [name.as_mut_ptr() as usize, 32, part.as_mut_ptr() as usize, 1, 0, 0, 0];
        assert_eq!(call!(SYS_recvmsg, one.as_raw_fd(), header.as_mut_ptr(), 0), 2);
        assert_eq!((header[1], header[6]), (16, MSG_TRUNC as usize));
        assert_eq!(call!(SYS_sendmsg, one.as_raw_fd(), header.as_ptr(), 0), 2);
        assert_eq!(other.recv_from(&mut [0; 9]).unwrap(), (2, address));
        assert_eq!(one.send(b"x").unwrap_err().raw_os_error(), Some(EDESTADDRREQ));
        one.connect(other.local_addr().unwrap()).unwrap();
        stranger.send_to(b"no", address).unwrap();
        other.send_to(b"", address).unwrap();
        assert_eq!(one.recv(&mut bytes).unwrap(), 0);
        assert_eq!(one.send(&[0; 66_000]).unwrap_err().raw_os_error(), Some(EMSGSIZE));
    }),
    ("a connected UDP socket learns once that a port is closed", || {
        let [own, other, closed] = [(); 3].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        let address = closed.local_addr().unwrap();
        drop(closed);
        other.send_to(b"a", address).unwrap();
        own.connect(address).unwrap();
        for way in 0..3 {
            own.send(b"a").unwrap();
            let mut wait = pollfd { fd: own.as_raw_fd(), events: POLLIN, revents: 0 };
            assert_eq!((call!(SYS_poll, &raw mut wait, 1, 5_000), wait.revents), (1, POLLERR));
            let error = match way {
                0 => own.recv(&mut [0]).err(),
                1 => own.send(b"a").err(),
                _ => own.take_error().unwrap(),
            };
            assert_eq!(error.unwrap().kind(), ErrorKind::ConnectionRefused);
        }
        assert!(own.take_error().unwrap().is_none() && other.take_error().unwrap().is_none());
    }),
    ("IPv6 has its own loopback address, and reaches IPv4 by mapped ones", || {
        // Some containers have no IPv6. The world always has.
        let is_guest = std::env::var("HOSTNAME").is_ok_and(|name| name == "rows-1");
        let Ok(own) = TcpListener::bind("[::1]:0") else { return assert!(!is_guest) };
        let client = TcpStream::connect(own.local_addr().unwrap()).unwrap();
        assert_eq!(own.accept().unwrap().1, client.local_addr().unwrap());
        assert!(client.local_addr().unwrap().ip().is_loopback());
        let mapped = TcpListener::bind("[::ffff:127.0.0.1]:0").unwrap();
        let _client =
            TcpStream::connect(("127.0.0.1", mapped.local_addr().unwrap().port())).unwrap();
        assert_eq!(mapped.accept().unwrap().1.ip().to_string(), "::ffff:127.0.0.1");
    }),
    ("a Unix socket leaves its file behind", || {
        assert_eq!(UnixStream::connect("s").unwrap_err().kind(), ErrorKind::NotFound);
        let listener = UnixListener::bind("s").unwrap();
        let mut client = UnixStream::connect("s").unwrap();
        assert_eq!(client.peer_addr().unwrap().as_pathname().unwrap().to_str(), Some("s"));
        listener.accept().unwrap().0.write_all(b"hello").unwrap();
        assert_eq!(std::io::read_to_string(&mut client).unwrap(), "hello");
        assert_eq!(client.write(b"x").unwrap_err().kind(), ErrorKind::BrokenPipe);
        drop(listener);
        assert_eq!(UnixStream::connect("s").unwrap_err().kind(), ErrorKind::ConnectionRefused);
        assert_eq!(UnixListener::bind("s").unwrap_err().kind(), ErrorKind::AddrInUse);
        let (one, other) = UnixDatagram::pair().unwrap();
        assert_eq!([b"abc", b"def"].map(|bytes| one.send(bytes).unwrap()), [3, 3]);
        assert_eq!([2, 9].map(|len| read(other.as_raw_fd(), len).unwrap()), [&b"ab"[..], b"def"]);
    }),
    ("localhost resolves", || {
        let mut found = "localhost:80".to_socket_addrs().unwrap();
        assert!(found.any(|address| address.to_string() == "127.0.0.1:80"));
    }),
];
