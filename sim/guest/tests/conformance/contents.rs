//! Copies between files, holes, direct I/O, and mappings that share a page cache.

use std::fs::{self, File};
use std::io::{Read as _, Seek as _};
use std::os::fd::{AsRawFd as _, FromRawFd as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};

use libc::*;

use crate::{Row, error};

const PAGE: i64 = 4_096;

fn holding(name: &str, bytes: &[u8]) -> File {
    fs::write(name, bytes).unwrap();
    File::options().read(true).write(true).open(name).unwrap()
}

fn map(file: &File, pages: i64, flags: i32) -> i64 {
    let at = call!(SYS_mmap, 0, pages * PAGE, PROT_READ | PROT_WRITE, flags, file.as_raw_fd(), 0);
    assert!(at > 0, "{at}");
    at
}

fn store(at: i64, byte: u8) {
    // SAFETY: the rows pass addresses within their mappings.
    unsafe { (at as *mut u8).write_volatile(byte) }
}

fn load(at: i64) -> u8 {
    // SAFETY: as above.
    unsafe { (at as *const u8).read_volatile() }
}

pub(crate) const ROWS: &[Row] = &[
    ("a sparse file may be larger than the memory", || {
        let (file, mut bytes) = (std::fs::File::create_new("sparse").unwrap(), [1u8; 3]);
        let (fd, far) = (std::os::fd::AsRawFd::as_raw_fd(&file), 100u64 << 30);
        file.set_len(2 << 30).unwrap();
        assert_eq!(call!(SYS_pwrite64, fd, b"a".as_ptr(), 1, far), 1);
        file.set_len(2 * far).unwrap();
        let mapped = call!(SYS_mmap, 0, 4u64 << 30, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
        assert_eq!(call!(SYS_pread64, fd, mapped + (3 << 30), 1, far), 1);
        file.sync_all().unwrap();
        call!(SYS_munmap, mapped, 4u64 << 30);
        assert_eq!(call!(SYS_pread64, fd, &raw mut bytes, 3, (3u64 << 30) - 1), 3);
        assert_eq!(&bytes, b"\0a\0");
        assert!(std::os::unix::fs::MetadataExt::blocks(&file.metadata().unwrap()) < 10_000);
    }),
    ("files are copied to files and to sockets", || {
        let (mut from, to) = (holding("a", b"abcdef"), holding("b", b""));
        let (source, target, mut at) = (from.as_raw_fd(), to.as_raw_fd(), 4u64);
        assert_eq!((call!(SYS_sendfile, target, source, &raw mut at, 9), at), (2, 6));
        assert_eq!(call!(SYS_copy_file_range, source, 0, target, 0, 3, 0), 3);
        assert_eq!((fs::read("b").unwrap(), from.stream_position().unwrap()), (b"efabc".into(), 3));
        at = 4;
        assert_eq!(call!(SYS_copy_file_range, source, 0, source, &raw mut at, 2, 0), error(EINVAL));
        let (near, mut far) = std::os::unix::net::UnixStream::pair().unwrap();
        assert_eq!([(); 2].map(|()| call!(SYS_sendfile, near.as_raw_fd(), source, 0, 9)), [3, 0]);
        let mut bytes = [0; 3];
        assert_eq!((far.read(&mut bytes).unwrap(), &bytes), (3, b"def"));
        assert_eq!([call!(SYS_readahead, source, 0, 1), call!(SYS_syncfs, source)], [0, 0]);
        // On the real kernel it would wait for the writes of all other programs.
        if std::env::var_os("HOSTNAME").is_some_and(|name| name == "rows-1") {
            assert_eq!(call!(SYS_sync), 0);
        }
    }),
    ("bytes are spliced through a pipe", || {
        let (file, (reader, writer)) = (holding("f", b"abcd"), std::io::pipe().unwrap());
        let (near, far) = std::os::unix::net::UnixStream::pair().unwrap();
        let [file, reader, writer, near, far] = [
            file.as_raw_fd(),
            reader.as_raw_fd(),
            writer.as_raw_fd(),
            near.as_raw_fd(),
            far.as_raw_fd(),
        ];
        let splice = |from: i32, to: i32| call!(SYS_splice, from, 0, to, 0, 3, SPLICE_F_NONBLOCK);
        assert_eq!([splice(file, near), splice(reader, near)], [error(EINVAL), error(EAGAIN)]);
        let steps = [(file, writer), (reader, near), (far, writer), (reader, file)];
        assert_eq!(steps.map(|(from, to)| splice(from, to)), [3; 4]);
        assert_eq!(fs::read("f").unwrap(), b"abcabc");
    }),
    ("a hole takes no space until it is filled", || {
        let file = holding("f", b"");
        let kib = || file.metadata().unwrap().blocks() / 2;
        assert_eq!(call!(SYS_truncate, c"f".as_ptr(), 1 << 20), 0);
        file.write_all_at(b"x", 2 << 20).unwrap();
        assert!(kib() < 64);
        assert_eq!(call!(SYS_fallocate, file.as_raw_fd(), 0, 0, 1 << 19), 0);
        assert!((512..600).contains(&kib()));
        assert_eq!(call!(SYS_truncate, c".".as_ptr(), 0), error(EISDIR));
    }),
    ("direct I/O on ext4 moves whole sectors", || {
        let (mut space, file) = ([0i64; 15], holding("f", &[7; 8_192]));
        if call!(SYS_fstatfs, file.as_raw_fd(), space.as_mut_ptr()) != 0
            || space[0] != EXT4_SUPER_MAGIC
        {
            return;
        }
        let direct =
            File::options().read(true).write(true).custom_flags(O_DIRECT).open("f").unwrap();
        let (fd, buffer) = (direct.as_raw_fd(), map(&file, 2, MAP_PRIVATE));
        for number in [SYS_pread64, SYS_pwrite64] {
            let moved = |[len, at]: [i64; 2]| {
                crate::call(number, &[fd.into(), buffer, len, at].map(|a| a as usize))
            };
            assert_eq!(
                [[PAGE, 0], [100, 0], [PAGE, 100]].map(moved),
                [PAGE, error(EINVAL), error(EINVAL)]
            );
        }
    }),
    ("two mappings of a file agree without a call, and outlast its name", || {
        let file = holding("f", &[1; 5_000]);
        let [one, other] = [(); 2].map(|()| {
            map(&File::options().read(true).write(true).open("f").unwrap(), 3, MAP_SHARED)
        });
        store(one + 1, 2);
        store(other + 4_999, 3);
        assert_eq!([load(other + 1), load(one + 4_999), load(one + 5_000)], [2, 3, 0]);
        assert_eq!(
            call!(SYS_write, holding("g", b"").as_raw_fd(), one + 2 * PAGE, 1),
            error(EFAULT)
        );
        file.write_all_at(&[4], 2 * PAGE as u64).and_then(|()| fs::remove_file("f")).unwrap();
        assert_eq!(load(one + 2 * PAGE), 4);
        file.set_len(2).and_then(|()| file.set_len(5_000)).unwrap();
        drop(file);
        assert_eq!([load(one + 1), load(one + 2), load(other + 4_999)], [2, 0, 0]);
        assert_eq!(
            [call!(SYS_madvise, one, PAGE, MADV_DONTNEED), call!(SYS_msync, one, PAGE, MS_ASYNC)],
            [0, 0]
        );
        assert_eq!(load(one + 1), 2);
    }),
    ("a child shares the mappings of a file, and its stores outlast it", || {
        let file = holding("f", &[0; 3]);
        let (shared, private) = (map(&file, 1, MAP_SHARED), map(&file, 1, MAP_PRIVATE));
        store(private, 1);
        // SAFETY: the child only makes system calls and stores.
        let child = unsafe { fork() };
        if child == 0 {
            store(shared, 2);
            store(private + 1, 3);
            store(map(&file, 1, MAP_SHARED) + 2, 4);
            call!(SYS_kill, call!(SYS_getpid), SIGKILL);
        }
        assert_eq!(call!(SYS_wait4, child, 0, 0, 0), i64::from(child));
        assert_eq!([shared, shared + 2, private, private + 1].map(load), [2, 4, 1, 0]);
        assert_eq!(fs::read("f").unwrap(), [2, 0, 4]);
    }),
    ("a private mapping shows its file until it is changed, and again once it is freed", || {
        let file = holding("f", b"ab");
        let private = map(&file, 1, MAP_PRIVATE);
        file.write_all_at(b"c", 1).unwrap();
        store(private, b'p');
        assert_eq!([load(private), load(private + 1)], *b"pc");
        assert_eq!((call!(SYS_madvise, private, PAGE, MADV_DONTNEED), load(private)), (0, b'a'));
    }),
    ("a mapping becomes writable only if its descriptor was", || {
        let (writer, reader) = (holding("f", b"a"), File::open("f").unwrap());
        let [yes, no] = [writer, reader]
            .map(|file| call!(SYS_mmap, 0, 1, PROT_READ, MAP_SHARED, file.as_raw_fd(), 0));
        assert_eq!(
            [yes, no].map(|at| call!(SYS_mprotect, at, 1, PROT_READ | PROT_WRITE)),
            [0, error(EACCES)]
        );
        store(yes, b'b');
        assert_eq!((load(no), fs::read("f").unwrap()), (b'b', b"b".into()));
    }),
    ("mappings grow, shrink and move with their bytes", || {
        let file = holding("f", &[1; 3 * PAGE as usize]);
        for flags in [MAP_PRIVATE | MAP_ANONYMOUS, MAP_SHARED] {
            let first = map(&file, 2, flags);
            store(first, 5);
            assert_eq!(call!(SYS_mremap, first, PAGE, 2 * PAGE, 0), error(ENOMEM));
            let moved = call!(SYS_mremap, first, PAGE, 3 * PAGE, MREMAP_MAYMOVE);
            store(moved + 2 * PAGE, 6);
            assert_eq!((load(moved), call!(SYS_mremap, moved, 3 * PAGE, PAGE, 0)), (5, moved));
            assert_eq!(call!(SYS_msync, moved, 2 * PAGE, MS_SYNC), error(ENOMEM));
            let mut resident = 0u8;
            assert_eq!((call!(SYS_mincore, moved, 1, &raw mut resident), resident & 1), (0, 1));
            let claim = |at: i64| {
                call!(
                    SYS_mmap,
                    at,
                    PAGE,
                    0,
                    MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE,
                    -1i32,
                    0
                )
            };
            assert_eq!([moved, moved + PAGE].map(claim), [error(EEXIST), moved + PAGE]);
        }
        assert_eq!(fs::read("f").unwrap()[2 * PAGE as usize], 6);
    }),
    ("files in memory are mapped like those on the disk", || {
        let name = format!("/dev/shm/starling-test-{}", std::process::id());
        let named = holding(&name, b"");
        assert_eq!(fs::rename(&name, "f").unwrap_err().raw_os_error(), Some(EXDEV));
        fs::remove_file(name).unwrap();
        // SAFETY: the descriptor is new.
        let unnamed = unsafe {
            File::from_raw_fd(call!(SYS_memfd_create, c"m".as_ptr(), MFD_CLOEXEC) as i32)
        };
        for file in [named, unnamed] {
            assert_eq!(call!(SYS_fallocate, file.as_raw_fd(), 0, 0, PAGE), 0);
            let ([one, other], mut byte) = ([(); 2].map(|()| map(&file, 1, MAP_SHARED)), [0]);
            store(one, 9);
            file.read_exact_at(&mut byte, 0).and_then(|()| file.sync_all()).unwrap();
            assert_eq!((load(other), byte, file.metadata().unwrap().nlink()), (9, [9], 0));
        }
    }),
];
