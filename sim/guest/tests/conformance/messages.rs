//! Control messages, Unix datagrams, buffers and backlogs, on the row's own sockets.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::time::Duration;

use libc::*;

use crate::readiness::{poll, read, write};
use crate::{Row, error};

fn set(fd: i32, level: i32, name: i32, value: i32) -> i64 {
    call!(SYS_setsockopt, fd, level, name, &raw const value, 4)
}

fn get(fd: i32, level: i32, name: i32) -> i32 {
    let (mut value, mut len) = (0, 4);
    assert_eq!(call!(SYS_getsockopt, fd, level, name, &raw mut value, &raw mut len), 0);
    value
}

/// Calls `sendmsg` or `recvmsg`. Returns its result, the length of the control data, and the flags.
fn message(number: i64, fd: i32, bytes: &mut [u8], control: &mut [i32]) -> (i64, usize, i32) {
    let part = [bytes.as_mut_ptr() as usize, bytes.len()];
    let mut header =
        [0, 0, part.as_ptr() as usize, 1, control.as_mut_ptr() as usize, 4 * control.len(), 0];
    let result = crate::call(number, &[fd as usize, header.as_mut_ptr() as usize, 0]);
    (result, header[5], header[6] as i32)
}

/// Makes a TCP socket, and the `sockaddr_in` of `port` on the loopback address.
fn fresh(port: u16, flags: i32) -> (i32, [u16; 8]) {
    let fd = call!(SYS_socket, AF_INET, SOCK_STREAM | flags, 0) as i32;
    (fd, [AF_INET as u16, port.to_be(), 127, 1 << 8, 0, 0, 0, 0])
}

fn port_of(fd: i32) -> u16 {
    let (mut address, mut len) = ([0u16; 8], 16);
    call!(SYS_getsockname, fd, address.as_mut_ptr(), &raw mut len);
    u16::from_be(address[1])
}

pub(crate) const ROWS: &[Row] = &[
    ("descriptors travel with their bytes, and those that do not fit are closed", || {
        let ((one, other), (mut reader, writer)) =
            (UnixStream::pair().unwrap(), std::io::pipe().unwrap());
        let (from, to, sent) = (one.as_raw_fd(), other.as_raw_fd(), writer.as_raw_fd());
        let rights = |fd| [24, 0, SOL_SOCKET, SCM_RIGHTS, fd, fd];
        assert_eq!(message(SYS_sendmsg, from, &mut [1], &mut rights(-1)).0, error(EBADF));
        assert_eq!(message(SYS_sendmsg, from, &mut [1, 2], &mut rights(sent)).0, 2);
        drop(writer);
        write(from, b"later");
        let mut control = [0; 5];
        assert_eq!(message(SYS_recvmsg, to, &mut [0; 9], &mut control), (2, 20, MSG_CTRUNC));
        assert_eq!(control[..4], [20, 0, SOL_SOCKET, SCM_RIGHTS]);
        assert_eq!([write(control[4], b"x"), call!(SYS_close, control[4])], [1, 0]);
        assert_eq!(std::io::read_to_string(&mut reader).unwrap(), "x");
        drop(other);
        assert_eq!(read(from, 1), Err(error(ECONNRESET)));
    }),
    ("Unix datagrams have a sender, with its credentials", || {
        let (server, client) = (UnixDatagram::bind("s").unwrap(), UnixDatagram::bind("c").unwrap());
        assert_eq!(set(server.as_raw_fd(), SOL_SOCKET, SO_PASSCRED, 1), 0);
        assert_eq!(client.send_to(b"x", "none").unwrap_err().kind(), ErrorKind::NotFound);
        assert_eq!([b"ab", b"cd"].map(|bytes| client.send_to(bytes, "s").unwrap()), [2, 2]);
        let (len, from) = server.recv_from(&mut [0; 9]).unwrap();
        assert_eq!((len, from.as_pathname().unwrap().to_str()), (2, Some("c")));
        let mut control = [0; 8];
        let got = message(SYS_recvmsg, server.as_raw_fd(), &mut [0], &mut control);
        assert_eq!(got, (1, 32, MSG_TRUNC));
        assert_eq!(control[3..5], [SCM_CREDENTIALS, call!(SYS_getpid) as i32]);
        client.connect("s").unwrap();
        let mut bytes = [7u8; 3];
        let part = [bytes.as_mut_ptr() as usize, 3];
        let mut list = [[0, 0, part.as_ptr() as usize, 1, 0, 0, 0, 0]; 3];
        assert_eq!(call!(SYS_sendmmsg, client.as_raw_fd(), list.as_mut_ptr(), 2, 0), 2);
        let count =
            call!(SYS_recvmmsg, server.as_raw_fd(), list.as_mut_ptr(), 3, MSG_WAITFORONE, 0);
        assert_eq!((count, list.map(|one| one[7])), (2, [3, 3, 0]));
        drop(server);
        assert_eq!(client.send(b"x").unwrap_err().kind(), ErrorKind::ConnectionRefused);
    }),
    ("shutdown of a listener wakes accept", || {
        let (tcp, unix) =
            (TcpListener::bind("127.0.0.1:0").unwrap(), UnixListener::bind("s").unwrap());
        for fd in [tcp.as_raw_fd(), unix.as_raw_fd()] {
            assert_eq!(get(fd, SOL_SOCKET, SO_ACCEPTCONN), 1);
            let accepting = std::thread::spawn(move || call!(SYS_accept, fd));
            std::thread::sleep(Duration::from_millis(2));
            assert_eq!(call!(SYS_shutdown, fd, SHUT_RDWR), 0);
            assert_eq!(accepting.join().unwrap(), error(EINVAL));
        }
    }),
    (
        "a bound port refuses until it listens, and holds one connection more than its backlog",
        || {
            let (server, any) = fresh(0, 0);
            assert_eq!(call!(SYS_bind, server, any.as_ptr(), 16), 0);
            let (client, address) = fresh(port_of(server), 0);
            assert_eq!(call!(SYS_connect, client, address.as_ptr(), 16), error(ECONNREFUSED));
            assert_eq!(call!(SYS_listen, server, 1), 0);
            for index in 0..3 {
                let (client, _) = fresh(0, SOCK_NONBLOCK);
                call!(SYS_bind, client, any.as_ptr(), 16);
                let bound = port_of(client);
                call!(SYS_connect, client, address.as_ptr(), 16);
                let events = poll(client, POLLOUT, if index < 2 { -1 } else { 20 });
                assert_eq!((events == POLLOUT, port_of(client)), (index < 2, bound));
                std::thread::sleep(Duration::from_millis(5));
            }
        },
    ),
    ("small buffers hold little, and still carry all", || {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        set(listener.as_raw_fd(), SOL_SOCKET, SO_RCVBUF, 8_192);
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut server, fd) = (listener.accept().unwrap().0, client.as_raw_fd());
        set(fd, SOL_SOCKET, SO_SNDBUF, 8_192);
        assert_eq!(get(fd, SOL_SOCKET, SO_SNDBUF), 16_384);
        client.set_nonblocking(true).unwrap();
        let mut held = 0;
        while poll(fd, POLLOUT, 10) != 0 {
            held += write(fd, &[0; 1_000]).max(0);
        }
        assert!((4_000..100_000).contains(&held), "{held}");
        client.set_nonblocking(false).unwrap();
        std::thread::spawn(move || client.write_all(&[0; 100_000]));
        assert_eq!(server.read_to_end(&mut Vec::new()).unwrap() as i64, held + 100_000);
        assert_eq!(set(server.as_raw_fd(), IPPROTO_TCP, TCP_KEEPCNT, 0), error(EINVAL));
    }),
    ("a socket with FIOASYNC sends SIGIO to its owner", || {
        static COUNT: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
        extern "C" fn handler(_: c_int) {
            COUNT.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
        }
        // SAFETY: the handler only counts.
        unsafe { signal(SIGIO, handler as *const () as usize) };
        let (one, other) = UnixStream::pair().unwrap();
        assert_eq!(call!(SYS_ioctl, one.as_raw_fd(), FIOASYNC, [1].as_ptr()), 0);
        assert_eq!(call!(SYS_fcntl, one.as_raw_fd(), F_SETOWN, call!(SYS_getpid)), 0);
        assert_eq!(call!(SYS_fcntl, one.as_raw_fd(), F_GETOWN), call!(SYS_getpid));
        while COUNT.load(std::sync::atomic::Ordering::SeqCst) == 0 {
            write(other.as_raw_fd(), b"x");
            std::thread::sleep(Duration::from_millis(1));
        }
        drop(one);
    }),
];
