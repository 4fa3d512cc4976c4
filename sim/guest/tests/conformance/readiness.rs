//! Descriptors, pipes, counters, timers, `poll` and epoll.

use libc::*;

use crate::{Row, error};

fn pipe(flags: i32) -> [i32; 2] {
    let mut ends = [0; 2];
    assert_eq!(call!(SYS_pipe2, ends.as_mut_ptr(), flags), 0);
    ends
}

pub(crate) fn write(to: i32, bytes: &[u8]) -> i64 {
    call!(SYS_write, to, bytes.as_ptr(), bytes.len())
}

pub(crate) fn read(from: i32, len: usize) -> Result<Vec<u8>, i64> {
    let mut bytes = vec![0; len];
    let result = call!(SYS_read, from, bytes.as_mut_ptr(), len);
    bytes.truncate(usize::try_from(result).map_err(|_| result)?);
    Ok(bytes)
}

/// The events of `fd` once it has one of `events`, or after `limit_ms`.
pub(crate) fn poll(fd: i32, events: i16, limit_ms: i32) -> i16 {
    let mut one = pollfd { fd, events, revents: 0 };
    let count = call!(SYS_poll, &raw mut one, 1, limit_ms);
    assert_eq!(count, i64::from(one.revents != 0));
    one.revents
}

pub(crate) fn watch(epoll: i64, operation: i32, fd: i32, events: i32) -> i64 {
    let event = epoll_event { events: events as u32, u64: fd as u64 };
    call!(SYS_epoll_ctl, epoll, operation, fd, &raw const event)
}

pub(crate) fn events(epoll: i64, limit_ms: i32) -> Vec<(i32, i32)> {
    let mut events = [epoll_event { events: 0, u64: 0 }; 4];
    let count = call!(SYS_epoll_wait, epoll, events.as_mut_ptr(), 4, limit_ms);
    events[..count as usize].iter().map(|event| (event.u64 as i32, event.events as i32)).collect()
}

pub(crate) const ROWS: &[Row] = &[
    ("stdout and stderr are pipes that can be written", || {
        for pipe in [1, 2] {
            let (epoll, mut event) = (call!(SYS_epoll_create1, 0), [EPOLLIN | EPOLLOUT, 0, 0]);
            assert_eq!(call!(SYS_epoll_ctl, epoll, EPOLL_CTL_ADD, pipe, &raw mut event), 0);
            assert_eq!(
                (call!(SYS_epoll_wait, epoll, &raw mut event, 1, 5_000), event[0]),
                (1, EPOLLOUT)
            );
            call!(SYS_close, epoll);
        }
    }),
    ("duplicates share flags but not FD_CLOEXEC, and the last one closes the pipe", || {
        let [reader, writer] = pipe(O_CLOEXEC);
        let copy = call!(SYS_dup, writer) as i32;
        assert_eq!([call!(SYS_fcntl, writer, F_GETFD), call!(SYS_fcntl, copy, F_GETFD)], [1, 0]);
        assert_eq!([call!(SYS_dup2, copy, 200), call!(SYS_dup3, copy, 201, O_CLOEXEC)], [200, 201]);
        assert_eq!(call!(SYS_fcntl, copy, F_DUPFD, 200), 202);
        assert_eq!(call!(SYS_ioctl, 200, FIONBIO, [1i32].as_ptr()), 0);
        assert_eq!(call!(SYS_fcntl, writer, F_GETFL), i64::from(O_WRONLY | O_NONBLOCK));
        assert_eq!(call!(SYS_ioctl, writer, TCGETS, [0u64; 16].as_mut_ptr()), error(ENOTTY));
        for fd in [writer, copy, 200, 201, 202] {
            assert_eq!((poll(reader, POLLIN, 0), call!(SYS_close, fd)), (0, 0));
        }
        assert_eq!((poll(reader, POLLIN, 0), read(reader, 1)), (POLLHUP, Ok(Vec::new())));
        assert_eq!((call!(SYS_close, 202), poll(202, POLLIN, 0)), (error(EBADF), POLLNVAL));
    }),
    ("a pipe holds 64 KiB, and a blocking write waits for the reader", || {
        let [reader, writer] = pipe(O_NONBLOCK);
        assert_eq!((read(reader, 1), write(reader, b"x")), (Err(error(EAGAIN)), error(EBADF)));
        assert_eq!([write(writer, &[1; 70_000]), write(writer, b"x")], [65_536, error(EAGAIN)]);
        let mut unread = 0;
        call!(SYS_ioctl, reader, FIONREAD, &raw mut unread);
        assert_eq!((unread, poll(writer, POLLOUT, 1)), (65_536, 0));
        let mut ends = [0; 2];
        call!(SYS_pipe, ends.as_mut_ptr());
        let writing = std::thread::spawn(move || write(ends[1], &[2; 300_000]));
        let mut total = 0;
        while total < 300_000 {
            total += read(ends[0], 50_000).unwrap().len();
        }
        assert_eq!(writing.join().unwrap(), 300_000);
        assert_eq!(call!(SYS_lseek, reader, 0, SEEK_SET), error(ESPIPE));
    }),
    ("vectors of buffers are filled in order", || {
        let ([reader, writer], mut got) = (pipe(0), [0u8; 6]);
        let parts = [[c"ab".as_ptr() as usize, 2], [0, 0], [c"cde".as_ptr() as usize, 3]];
        assert_eq!(call!(SYS_writev, writer, parts.as_ptr(), 3), 5);
        let parts = [[&raw mut got[4] as usize, 2], [got.as_mut_ptr() as usize, 4]];
        assert_eq!((call!(SYS_readv, reader, parts.as_ptr(), 2), &got), (5, b"cde\0ab"));
    }),
    ("a counter adds up, and a semaphore counts down", || {
        for (flags, first) in [(0, 5u64), (EFD_SEMAPHORE, 1)] {
            let counter = call!(SYS_eventfd2, 2, flags | EFD_NONBLOCK) as i32;
            assert_eq!(
                [write(counter, &3u64.to_ne_bytes()), write(counter, b"x")],
                [8, error(EINVAL)]
            );
            assert_eq!(read(counter, 8).unwrap(), first.to_ne_bytes());
            assert_eq!(read(counter, 8).is_ok(), flags != 0);
        }
    }),
    (
        "a timer becomes readable at its time, again after its interval, and not when it is off",
        || {
            let timer = call!(SYS_timerfd_create, CLOCK_MONOTONIC, TFD_NONBLOCK) as i32;
            let set = |times: [u64; 4]| {
                assert_eq!(call!(SYS_timerfd_settime, timer, 0, times.as_ptr()), 0)
            };
            set([0, 0, 600, 0]);
            assert_eq!(read(timer, 8), Err(error(EAGAIN)));
            set([0, 1_000_000, 0, 1_000_000]);
            for _ in 0..2 {
                assert_eq!(poll(timer, POLLIN, -1), POLLIN);
                assert_ne!(read(timer, 8).unwrap(), [0; 8]);
            }
            set([0; 4]);
            let mut one = pollfd { fd: timer, events: POLLIN, revents: 0 };
            assert_eq!(call!(SYS_ppoll, &raw mut one, 1, [0u64, 3_000_000].as_mut_ptr()), 0);
        },
    ),
    ("epoll reports a level again, an edge once, and a one-shot until it is armed", || {
        for (mode, again, after_write) in [(0, 1, 1), (EPOLLET, 0, 1), (EPOLLONESHOT, 0, 0)] {
            let (epoll, [reader, writer]) = (call!(SYS_epoll_create1, 0), pipe(0));
            assert_eq!(watch(epoll, EPOLL_CTL_ADD, reader, EPOLLIN | mode), 0);
            assert_eq!(events(epoll, 1), []);
            write(writer, b"x");
            assert_eq!(events(epoll, -1), [(reader, EPOLLIN)]);
            assert_eq!(events(epoll, 0).len(), again);
            write(writer, b"y");
            assert_eq!(events(epoll, 0).len(), after_write);
            assert_eq!(watch(epoll, EPOLL_CTL_MOD, reader, EPOLLIN | mode), 0);
            assert_eq!(events(epoll, 0).len(), 1);
            call!(SYS_close, reader);
            assert_eq!(events(epoll, 0), []);
        }
    }),
    ("epoll refuses what makes no sense, and can watch another one", || {
        let (outer, inner, [reader, writer]) =
            (call!(SYS_epoll_create, 1), call!(SYS_epoll_create1, 0), pipe(0));
        assert_eq!(watch(inner, EPOLL_CTL_DEL, reader, 0), error(ENOENT));
        assert_eq!(
            [(); 2].map(|()| watch(inner, EPOLL_CTL_ADD, reader, EPOLLIN)),
            [0, error(EEXIST)]
        );
        let file = call!(SYS_creat, c"file".as_ptr(), 0o600) as i32;
        assert_eq!(watch(inner, EPOLL_CTL_ADD, file, EPOLLIN), error(EPERM));
        assert_eq!(watch(outer, EPOLL_CTL_ADD, inner as i32, EPOLLIN), 0);
        assert_eq!(watch(inner, EPOLL_CTL_ADD, outer as i32, EPOLLIN), error(ELOOP));
        std::thread::spawn(move || write(writer, b"x"));
        assert_eq!(events(outer, -1), [(inner as i32, EPOLLIN)]);
        assert_eq!(watch(inner, EPOLL_CTL_DEL, reader, 0), 0);
        assert_eq!(call!(SYS_epoll_pwait, outer, [0u64; 2].as_mut_ptr(), 1, 0, 0, 8), 0);
    }),
];
