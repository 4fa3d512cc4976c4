//! Addresses, reservations, and what a fork passes on.

use libc::*;

use crate::{Row, error, in_child};

const WRITABLE: i32 = PROT_READ | PROT_WRITE;

fn map(at: i64, len: i64, protection: i32, flags: i32) -> i64 {
    call!(
        SYS_mmap,
        at,
        len,
        protection,
        flags | MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE,
        -1i64,
        0
    )
}

/// Stores a byte, and returns the one from before.
fn swap(at: i64, byte: u8) -> u8 {
    // SAFETY: the rows pass what they have mapped.
    unsafe { (std::hint::black_box(at) as *mut u8).replace(byte) }
}

pub(crate) const ROWS: &[Row] = &[
    ("terabytes can be reserved, used in places, and forked", || {
        let [closed, open] = [PROT_NONE, WRITABLE].map(|rights| map(0, 8 << 40, rights, 0));
        assert_eq!(call!(SYS_mprotect, closed + (5 << 40), 4096, WRITABLE), 0);
        assert_eq!(call!(SYS_getrandom, closed, 1, 0), error(EFAULT));
        assert_eq!(call!(SYS_getrandom, open + (1 << 40), 8, 0), 8);
        let places = [closed + (5 << 40), open, open + (8 << 40) - 1];
        assert_eq!(places.map(|at| swap(at, 1)), [0; 3]);
        assert_eq!(in_child(|| places.map(|at| swap(at, 2)) == [1; 3]), 0);
        assert_eq!(places.map(|at| swap(at, 3)), [1; 3]);
        assert_eq!([closed, open].map(|at| call!(SYS_munmap, at, 8i64 << 40)), [0; 2]);
    }),
    ("a hint is followed while its addresses are free", || {
        for hint in [0x2000_0000, 0xc0_0000_0000, 0x2000_0000_0000, 0x4000_0000_0000] {
            assert_eq!((map(hint, 4096, WRITABLE, 0), swap(hint, 7)), (hint, 0));
            assert_ne!(map(hint, 4096, WRITABLE, 0), hint);
            assert_eq!(map(hint, 4096, WRITABLE, MAP_FIXED_NOREPLACE), error(EEXIST));
            assert_eq!((swap(hint, 0), call!(SYS_munmap, hint, 4096)), (7, 0));
        }
        assert_eq!(map(0x5000_0000, 4096, WRITABLE, MAP_32BIT), 0x5000_0000);
        assert!((1..1 << 31).contains(&map(0, 4096, WRITABLE, MAP_32BIT)));
    }),
    ("what a child maps is unknown to its parent, who can use the same addresses", || {
        use std::io::{Read as _, Write as _};
        let (mut own, mut other) = std::os::unix::net::UnixStream::pair().unwrap();
        let (child, mut word, mut status) = (call!(SYS_fork), [0; 8], -1);
        if child == 0 {
            let at = map(0, 4096, WRITABLE, 0);
            swap(at, 7);
            let met = other.write_all(&at.to_le_bytes()).and_then(|()| other.read_exact(&mut word));
            call!(SYS_exit_group, i32::from(met.is_err() || swap(at, 0) != 7));
        }
        own.read_exact(&mut word).unwrap();
        let at = i64::from_le_bytes(word);
        assert_eq!(call!(SYS_getrandom, at, 1, 0), error(EFAULT));
        assert_eq!((map(at, 4096, WRITABLE, MAP_FIXED_NOREPLACE), swap(at, 9)), (at, 0));
        own.write_all(&word).unwrap();
        assert_eq!(
            (call!(SYS_wait4, child, &raw mut status, 0, 0), status, swap(at, 0)),
            (child, 0, 9)
        );
    }),
    ("the vDSO has each of its functions", || {
        for name in ["clock_gettime", "clock_getres", "gettimeofday", "time", "getcpu"] {
            let (symbol, mut words) = (format!("__vdso_{name}\0"), [u64::MAX; 2]);
            let to = words.as_mut_ptr() as usize;
            let [first, second] = if name.starts_with("clock") { [0, to] } else { [to, 0] };
            // SAFETY: each takes up to three words, and writes up to two.
            unsafe {
                let vdso = dlopen(c"linux-vdso.so.1".as_ptr(), RTLD_LAZY | RTLD_NOLOAD);
                let found = dlvsym(vdso, symbol.as_ptr().cast(), c"LINUX_2.6".as_ptr());
                let function: Option<extern "C" fn(usize, usize, usize)> =
                    std::mem::transmute(found);
                function.expect(name)(first, second, 0);
            }
            assert_ne!(words[0], u64::MAX, "{name}");
        }
    }),
    ("a child gets zeros or nothing, as advised", || {
        let [wiped, omitted] = [MADV_WIPEONFORK, MADV_DONTFORK].map(|advice| {
            let at = map(0, 4096, WRITABLE, 0);
            assert_eq!((swap(at, 5), call!(SYS_madvise, at, 4096, advice)), (0, 0));
            at
        });
        let is_gone = || call!(SYS_madvise, omitted, 4096, MADV_NORMAL) == error(ENOMEM);
        assert_eq!(in_child(|| swap(wiped, 6) == 0 && is_gone()), 0);
        assert_eq!([swap(wiped, 0), swap(omitted, 0)], [5; 2]);
    }),
    ("a heap that a child has shared can be freed and grown", || {
        let at = map(0, 1 << 20, WRITABLE, 0);
        (0..256).for_each(|page| assert_eq!(swap(at + page * 4096, 1), 0));
        assert_eq!(in_child(|| swap(at, 2) == 1), 0);
        assert_eq!(call!(SYS_madvise, at + 4096, 4096, MADV_DONTNEED), 0);
        assert_eq!(call!(SYS_mremap, at, 1 << 20, 1 << 19, 0), at);
        let at = call!(SYS_mremap, at, 1 << 19, 4 << 20, MREMAP_MAYMOVE);
        assert_eq!([0, 4096, 8192, 1 << 19].map(|offset| swap(at + offset, 0)), [1, 0, 1, 0]);
    }),
    ("each store to a large file is seen between syncs, whoever makes it", || {
        let (file, len) = (call!(SYS_open, c"a".as_ptr(), O_CREAT | O_RDWR, 0o600), 1 << 20);
        assert_eq!(call!(SYS_ftruncate, file, 4096 + len), 0);
        let at = call!(SYS_mmap, 0, len, WRITABLE, MAP_SHARED, file, 4096);
        let ways: [fn(i64, u8); 4] = [
            |at, byte| assert_ne!(swap(at, byte), byte),
            |at, byte| assert_eq!(in_child(|| swap(at, byte) != byte), 0),
            |at, byte| {
                std::fs::write("b", [byte]).unwrap();
                assert_eq!(call!(SYS_read, call!(SYS_open, c"b".as_ptr(), O_RDONLY), at, 1), 1);
            },
            |at, byte| {
                assert_eq!(call!(SYS_mprotect, at & !4095, 4096, WRITABLE), 0);
                assert_ne!(swap(at, byte), byte);
            },
        ];
        for (byte, store) in (1..6).zip(ways.iter().cycle()) {
            for offset in [0, 124 << 10, len - 1] {
                store(at + offset, byte);
                assert_eq!(call!(SYS_msync, at, 4096, MS_SYNC), 0);
                let mut found = 0;
                assert_eq!(
                    (call!(SYS_pread64, file, &raw mut found, 1, 4096 + offset), found),
                    (1, byte)
                );
            }
        }
    }),
    ("limits on addresses and on files act", || {
        let limit = |kind: u32, most: u64| call!(SYS_setrlimit, kind, [most; 2].as_ptr()) == 0;
        let is_refused = |rights| map(0, 9 << 30, rights, 0) == error(ENOMEM);
        assert_eq!(in_child(|| limit(RLIMIT_AS, 8 << 30) && is_refused(PROT_NONE)), 0);
        assert_eq!(
            in_child(|| limit(RLIMIT_DATA, 8 << 30)
                && is_refused(WRITABLE)
                && !is_refused(PROT_NONE)),
            0
        );
        let file = call!(SYS_creat, c"a".as_ptr(), 0o600);
        let write = || call!(SYS_write, file, b"12345".as_ptr(), 5);
        let status = in_child(|| {
            limit(RLIMIT_CORE, 0) && limit(RLIMIT_FSIZE, 3) && write() == 3 && write() > 0
        });
        assert_eq!(WTERMSIG(status), SIGXFSZ);
    }),
];
