//! Flags and options that must not be ignored, and calls that libraries try first.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::time::Instant;

use libc::*;

use crate::{Row, error, in_child};

pub(crate) const ROWS: &[Row] = &[
    ("a file is no persistent memory, and unknown flags are refused", || {
        let file = call!(SYS_open, c"a".as_ptr(), O_CREAT | O_RDWR, 0o600);
        let map =
            |flags: i32| call!(SYS_mmap, 0, 4096, PROT_READ, MAP_SHARED_VALIDATE | flags, file, 0);
        assert_eq!(map(MAP_SYNC), error(EOPNOTSUPP));
        let (mut room, odd) = ([0u64; 32], 1 << 29);
        let room = room.as_mut_ptr();
        let results = [
            call!(SYS_madvise, map(0), 4096, 77),
            call!(SYS_pipe2, room, odd),
            call!(SYS_eventfd2, 0, odd),
            call!(SYS_epoll_create1, odd),
            call!(SYS_timerfd_create, CLOCK_MONOTONIC, odd),
            call!(SYS_getrandom, room, 8, odd),
            call!(SYS_fadvise64, file, 0, 0, 77),
            call!(SYS_sync_file_range, file, 0, 0, odd),
            call!(SYS_newfstatat, AT_FDCWD, c"a".as_ptr(), room, odd),
            call!(SYS_fcntl, file, 777),
        ];
        assert_eq!(results, [error(EINVAL); 10]);
        assert_eq!(
            call!(SYS_pwritev2, file, [room as u64, 1].as_ptr(), 1, 0, 0, odd),
            error(EOPNOTSUPP)
        );
        let socket = call!(SYS_socket, AF_INET, SOCK_STREAM, 0);
        assert_eq!(call!(SYS_setsockopt, socket, IPPROTO_TCP, 777, room, 4), error(ENOPROTOOPT));
    }),
    ("each pipe has its own inode, and has the events for normal data", || {
        let [one, other] = [(); 2].map(|()| {
            let mut ends = [0; 2];
            assert_eq!(call!(SYS_pipe, ends.as_mut_ptr()), 0);
            let mut asked = pollfd { fd: ends[1], events: POLLWRNORM, revents: 0 };
            assert_eq!(call!(SYS_poll, &raw mut asked, 1, 0), 1);
            ends.map(|end| std::fs::metadata(format!("/dev/fd/{end}")).unwrap().ino())
        });
        assert!(one[0] == one[1] && one[0] != other[0]);
    }),
    ("a setting reads as it was set, and the steps of a clock vary", || {
        assert_eq!(
            [PR_SET_TIMERSLACK, PR_GET_TIMERSLACK].map(|command| call!(SYS_prctl, command, 777)),
            [0, 777]
        );
        let steps: BTreeSet<_> = (0..200).map(|_| Instant::now().elapsed()).collect();
        assert!(
            !crate::machine::is_guest()
                || steps.len() > 32 && steps.iter().all(|step| step.as_nanos() >= 32)
        );
    }),
    ("a process may drop its capabilities, and adopt orphans", || {
        assert_eq!(
            in_child(|| call!(SYS_capset, [0x2008_0522, 0].as_mut_ptr(), [0; 6].as_ptr()) == 0),
            0
        );
        let adopts = || {
            call!(SYS_prctl, PR_SET_CHILD_SUBREAPER, 1);
            in_child(|| call!(SYS_fork) >= 0) == 0 && call!(SYS_wait4, -1i32, 0, 0, 0) > 0
        };
        assert_eq!(in_child(adopts), 0);
    }),
    ("the newer forms of calls are there", || {
        assert_ne!(
            call!(SYS_membarrier, MEMBARRIER_CMD_QUERY, 0) as i32
                & MEMBARRIER_CMD_PRIVATE_EXPEDITED,
            0
        );
        let (epoll, mut room) = (call!(SYS_epoll_create1, 0), [0u64; 2]);
        assert_eq!(call!(SYS_epoll_pwait2, epoll, room.as_mut_ptr(), 1, [0u64, 9].as_ptr(), 0), 0);
        assert_eq!(
            [call!(SYS_setfsuid, -1i32), call!(SYS_setfsgid, -1i32)],
            [call!(SYS_geteuid), call!(SYS_getegid)]
        );
    }),
];
