//! Files, folders, locks and mappings.

use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use libc::*;

use crate::readiness::{read, write};
use crate::{Row, error};

fn open(name: &str) -> File {
    File::options().read(true).write(true).create(true).truncate(false).open(name).unwrap()
}

fn kind<T>(result: std::io::Result<T>) -> ErrorKind {
    result.err().unwrap().kind()
}

pub(crate) const ROWS: &[Row] = &[
    ("flags decide what an open may do", || {
        let name = c"f".as_ptr();
        assert_eq!(call!(SYS_open, name, O_RDONLY), error(ENOENT));
        let writer = call!(SYS_open, name, O_WRONLY | O_CREAT | O_EXCL | O_DSYNC, 0o600) as i32;
        assert_eq!((write(writer, b"abc"), read(writer, 1)), (3, Err(error(EBADF))));
        assert_eq!(call!(SYS_open, name, O_CREAT | O_EXCL, 0o600), error(EEXIST));
        assert_eq!(call!(SYS_open, name, O_DIRECTORY), error(ENOTDIR));
        assert_eq!(call!(SYS_open, c".".as_ptr(), O_WRONLY), error(EISDIR));
        assert_eq!(call!(SYS_open, 8, O_RDONLY), error(EFAULT));
        assert_eq!(call!(SYS_newfstatat, 0, 0, [0u64; 18].as_mut_ptr(), 0), error(EFAULT));
        File::options().append(true).open("f").unwrap().write_all(b"d").unwrap();
        assert_eq!(fs::read("f").unwrap(), b"abcd");
        assert_eq!(File::create("f").unwrap().metadata().unwrap().len(), 0);
    }),
    ("positioned calls leave the position, and gaps are zeros", || {
        let (mut file, mut bytes) = (open("f"), [9u8; 8]);
        file.write_all(b"ab").unwrap();
        file.write_all_at(b"z", 4).unwrap();
        assert_eq!((file.stream_position().unwrap(), file.read(&mut bytes).unwrap()), (2, 3));
        assert_eq!((file.read_at(&mut bytes, 1).unwrap(), &bytes[..4]), (4, &b"b\0\0z"[..]));
        let (fd, part) = (file.as_raw_fd(), [bytes.as_mut_ptr() as usize, 1]);
        assert_eq!(call!(SYS_pwritev, fd, part.as_ptr(), 1, 2), 1);
        assert_eq!(call!(SYS_pwritev2, fd, part.as_ptr(), 1, -1i64, 0, RWF_DSYNC), 1);
        assert_eq!((call!(SYS_preadv, fd, part.as_ptr(), 1, 0), bytes[0]), (1, b'a'));
        assert_eq!((call!(SYS_preadv2, fd, part.as_ptr(), 1, 4, 0, 0), bytes[0]), (1, b'z'));
        assert_eq!(fs::read("f").unwrap(), b"abb\0zb");
        assert_eq!(kind(file.seek(SeekFrom::End(-7))), ErrorKind::InvalidInput);
        file.set_len(1).and_then(|()| file.sync_all()).unwrap();
        assert_eq!(call!(SYS_fallocate, fd, 0, 1, 2), 0);
        file.sync_data().unwrap();
        assert_eq!(fs::copy("f", "g").and_then(|_| fs::read("g")).unwrap(), b"a\0\0");
        assert_eq!(
            [call!(SYS_fadvise64, fd, 0, 0, 0), call!(SYS_sync_file_range, fd, 0, 0, 0)],
            [0, 0]
        );
    }),
    ("appends of several threads do not overwrite each other", || {
        let append = || {
            let mut file = File::options().create(true).append(true).open("f").unwrap();
            (0..20).for_each(|_| file.write_all(b"12345").unwrap());
        };
        std::thread::scope(|scope| drop([(); 3].map(|()| scope.spawn(append))));
        assert_eq!(fs::metadata("f").unwrap().len(), 300);
    }),
    ("an open file follows its inode through renames, links and removal", || {
        let mut file = open("a");
        let (inode, [a, b, c]) =
            (file.metadata().unwrap().ino(), [c"a", c"b", c"c"].map(|name| name.as_ptr()));
        fs::rename("a", "b").and_then(|()| fs::hard_link("b", "c")).unwrap();
        assert_eq!(
            fs::metadata("c").map(|found| (found.ino(), found.nlink())).unwrap(),
            (inode, 2)
        );
        assert_eq!(call!(SYS_link, b, c), error(EEXIST));
        assert_eq!(call!(SYS_renameat, AT_FDCWD, b, AT_FDCWD, a), 0);
        assert_eq!(call!(SYS_renameat2, AT_FDCWD, b, AT_FDCWD, a, 0), error(ENOENT));
        fs::remove_file("a").and_then(|()| fs::remove_file("c")).unwrap();
        file.write_all(b"x").unwrap();
        let mut status = [0u64; 18];
        assert_eq!(
            (call!(SYS_fstat, file.as_raw_fd(), status.as_mut_ptr()), status[2], status[6]),
            (0, 0, 1)
        );
        for number in [SYS_stat, SYS_lstat, SYS_statfs, SYS_readlink] {
            assert_eq!(
                crate::call(number, &[a as usize, status.as_mut_ptr() as usize, 8]),
                error(ENOENT)
            );
        }
    }),
    ("folders list their entries, and only an empty one is removed", || {
        fs::create_dir_all("d/e").unwrap();
        assert_eq!(kind(fs::create_dir("d")), ErrorKind::AlreadyExists);
        assert_eq!(kind(fs::create_dir("x/y")), ErrorKind::NotFound);
        let folder = File::open("d").unwrap();
        assert_eq!(call!(SYS_mkdirat, folder.as_raw_fd(), c"f".as_ptr(), 0o700), 0);
        folder.sync_all().unwrap();
        assert_eq!(read(folder.as_raw_fd(), 1), Err(error(EISDIR)));
        (0..300).for_each(|number| drop(open(&format!("d/{number:0200}"))));
        let kinds =
            fs::read_dir("d").unwrap().map(|entry| entry.unwrap().file_type().unwrap().is_dir());
        assert_eq!(
            kinds.fold((0, 0), |(all, dirs), is_dir| (all + 1, dirs + u32::from(is_dir))),
            (302, 2)
        );
        assert_eq!(kind(fs::remove_dir("d")), ErrorKind::DirectoryNotEmpty);
        assert_eq!(
            fs::canonicalize("d/e/../f").unwrap(),
            std::env::current_dir().unwrap().join("d/f")
        );
        assert_eq!(
            call!(SYS_readlinkat, AT_FDCWD, c"d".as_ptr(), [0u8; 8].as_mut_ptr(), 8),
            error(EINVAL)
        );
        fs::remove_dir_all("d").unwrap();
        assert!(!fs::exists("d").unwrap());
    }),
    ("rights and times can be set, and the disk has room", || {
        let (file, name, mut space) = (open("f"), c"f".as_ptr(), [0u64; 15]);
        let fd = file.as_raw_fd();
        assert_eq!([call!(SYS_chmod, name, 0o600), call!(SYS_fchmod, fd, 0o600)], [0, 0]);
        assert_eq!(
            [call!(SYS_fchmodat, AT_FDCWD, name, 0o600), call!(SYS_fchown, fd, -1i32, -1i32)],
            [0, 0]
        );
        assert_eq!([call!(SYS_access, name, W_OK), call!(SYS_utimensat, fd, 0, 0, 0)], [0, 0]);
        assert_eq!(call!(SYS_faccessat, AT_FDCWD, c"g".as_ptr(), F_OK), error(ENOENT));
        assert!(call!(SYS_fstatfs, fd, space.as_mut_ptr()) == 0 && space[4] > 0);
    }),
    ("devices give nothing, zeros and random bytes", || {
        let first = |name| {
            let file = File::open(name).unwrap();
            read(file.as_raw_fd(), 16)
        };
        assert_eq!([first("/dev/null"), first("/dev/zero")], [Ok(vec![]), Ok(vec![0; 16])]);
        assert_ne!(first("/dev/urandom"), first("/dev/urandom"));
        fs::write("/dev/null", "x").unwrap();
    }),
    ("locks of two descriptions conflict, and those of the process do not", || {
        let [one, other] = ["f"; 2].map(open);
        one.lock_shared().and_then(|()| other.lock_shared()).and_then(|()| other.unlock()).unwrap();
        assert!(matches!(other.try_lock(), Err(TryLockError::WouldBlock)));
        let lock = |file: &File, command: i32, kind: i32, start: i64, len: i64| {
            let mut lock = [i64::from(kind), start, len, 0];
            (
                call!(SYS_fcntl, file.as_raw_fd(), command, lock.as_mut_ptr()),
                lock[0] as i32,
                lock[1],
            )
        };
        assert_eq!([&one, &other].map(|file| lock(file, F_SETLK, F_WRLCK, 100, 1).0), [0, 0]);
        assert_eq!(lock(&one, F_GETLK, F_WRLCK, 100, 1).1, F_UNLCK);
        lock(&one, F_OFD_SETLK, F_WRLCK, 0, 10);
        lock(&one, F_OFD_SETLK, F_UNLCK, 3, 2);
        assert_eq!(
            [2, 3].map(|at| lock(&other, F_OFD_SETLK, F_RDLCK, at, 1).0),
            [error(EAGAIN), 0]
        );
        assert_eq!(lock(&other, F_OFD_GETLK, F_RDLCK, 6, 1), (0, F_WRLCK, 5));
        std::thread::spawn(move || drop(one));
        other.lock().unwrap();
    }),
    ("a shared mapping and its file see each other, and a private one is a copy", || {
        let file = open("f");
        file.set_len(8_192).unwrap();
        let map = |flags: i32| {
            call!(SYS_mmap, 0, 8_192, PROT_READ | PROT_WRITE, flags, file.as_raw_fd(), 0)
        };
        let (shared, private) = (map(MAP_SHARED), map(MAP_PRIVATE));
        // SAFETY: all addresses below are within the mappings.
        let store = |at: i64, byte| unsafe { (at as *mut u8).write_volatile(byte) };
        // SAFETY: as above.
        let load = |at: i64| unsafe { (at as *const u8).read_volatile() };
        store(shared + 1, b'm');
        store(private + 2, b'p');
        file.write_all_at(b"w", 0).unwrap();
        assert_eq!((load(shared), &fs::read("f").unwrap()[..3]), (b'w', &b"wm\0"[..]));
        assert_eq!(
            [call!(SYS_msync, shared, 8_192, MS_SYNC), call!(SYS_munmap, shared, 4_096)],
            [0, 0]
        );
        store(shared + 4_096, b'e');
        assert_eq!(call!(SYS_munmap, shared + 4_096, 4_096), 0);
        assert_eq!(fs::read("f").unwrap()[4_096], b'e');
        let reader = File::open("f").unwrap();
        assert_eq!(
            call!(SYS_mmap, 0, 1, PROT_WRITE, MAP_SHARED, reader.as_raw_fd(), 0),
            error(EACCES)
        );
    }),
];
