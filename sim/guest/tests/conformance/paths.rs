//! Symbolic links, attributes, real files, and the files of the kernel.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{
    DirEntryExt as _, FileTypeExt as _, MetadataExt as _, PermissionsExt as _, symlink,
};
use std::path::Path;

use libc::*;

use crate::{Row, error};

fn mode(name: &str) -> u32 {
    fs::symlink_metadata(name).unwrap().mode()
}

fn number<T>(result: std::io::Result<T>) -> i32 {
    result.err().unwrap().raw_os_error().unwrap()
}

pub(crate) const ROWS: &[Row] = &[
    ("symbolic links lead on, also to nothing and in circles", || {
        fs::create_dir_all("d/e").and_then(|()| symlink("d/e", "l")).unwrap();
        assert_eq!(call!(SYS_symlinkat, c"../f".as_ptr(), AT_FDCWD, c"l/m".as_ptr()), 0);
        assert_eq!((number(fs::read("l/m")), mode("l/m")), (ENOENT, S_IFLNK | 0o777));
        assert_eq!(number(File::create_new("l/m")), EEXIST);
        fs::write("l/m", "x").unwrap();
        assert_eq!([fs::read("d/f").unwrap(), fs::read("l/../f").unwrap()], [b"x"; 2]);
        assert_eq!(fs::read_link("l/m").unwrap(), Path::new("../f"));
        assert_eq!(fs::symlink_metadata("l").unwrap().len(), 3);
        assert_eq!(call!(SYS_open, c"l/m".as_ptr(), O_NOFOLLOW), error(ELOOP));
        assert_eq!([number(fs::read("d/f/")), number(fs::read("d/f/.."))], [ENOTDIR; 2]);
        assert_eq!(number(fs::read("x/../d/f")), ENOENT);
        symlink("o", "o").and_then(|()| fs::hard_link("o", "p")).unwrap();
        assert_eq!((number(fs::read("o")), mode("p") & S_IFMT), (ELOOP, S_IFLNK));
        assert_eq!(number(fs::remove_dir("l")), ENOTDIR);
        fs::rename("l", "k").and_then(|()| fs::remove_file("k")).unwrap();
        assert!(fs::exists("d/e").unwrap());
        let [from, to] = [c"o", c"p"].map(|name| name.as_ptr());
        let renamed = call!(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE);
        assert_eq!(renamed, error(EEXIST));
    }),
    ("an open folder and the working folder follow a rename", || {
        let start = std::env::current_dir().unwrap();
        fs::create_dir_all("a/b").unwrap();
        let folder = File::open("a/b").unwrap();
        assert_eq!(call!(SYS_fchdir, folder.as_raw_fd()), 0);
        fs::rename(start.join("a"), start.join("c")).unwrap();
        assert_eq!(std::env::current_dir().unwrap(), start.join("c/b"));
        assert_eq!(call!(SYS_mknodat, folder.as_raw_fd(), c"f".as_ptr(), S_IFREG | 0o600, 0), 0);
        assert_eq!(call!(SYS_mknod, c"f".as_ptr(), 0o600, 0), error(EEXIST));
        fs::remove_dir_all(start.join("c")).unwrap();
        assert_eq!([number(std::env::current_dir()), number(File::create("g"))], [ENOENT; 2]);
    }),
    ("a listing has the inodes and types of any names", || {
        let odd = OsStr::from_bytes(b"\xff\x01");
        fs::write(odd, "").and_then(|()| symlink("x", "l")).unwrap();
        drop(std::os::unix::net::UnixListener::bind("s").unwrap());
        let mut names = Vec::new();
        for entry in fs::read_dir(".").unwrap().map(Result::unwrap) {
            let found = entry.metadata().unwrap();
            assert_eq!((entry.ino(), entry.file_type().unwrap()), (found.ino(), found.file_type()));
            names.push((entry.file_name(), found.file_type().is_socket()));
        }
        names.sort();
        assert_eq!(names, [("l".into(), false), ("s".into(), true), (odd.into(), false)]);
        assert_eq!(number(fs::metadata("n".repeat(256))), ENAMETOOLONG);
    }),
    ("a named pipe joins its readers and writers", || {
        let name = c"p".as_ptr();
        assert_eq!(call!(SYS_mknod, name, S_IFIFO | 0o600, 0), 0);
        assert_eq!(call!(SYS_open, name, O_WRONLY | O_NONBLOCK), error(ENXIO));
        let writer = std::thread::spawn(|| fs::write("p", "abc").unwrap());
        assert_eq!((fs::read("p").unwrap(), writer.join().unwrap()), (b"abc".into(), ()));
        let reader = call!(SYS_open, name, O_RDONLY | O_NONBLOCK) as i32;
        let events = || {
            let mut entry = pollfd { fd: reader, events: POLLIN, revents: 0 };
            call!(SYS_poll, &raw mut entry, 1, 0);
            entry.revents
        };
        assert_eq!(events(), 0);
        drop(File::create("p").unwrap());
        assert_eq!((events(), call!(SYS_close, reader)), (POLLHUP, 0));
    }),
    ("modes follow the umask, and hold for all but root", || {
        let before = call!(SYS_umask, 0o027);
        fs::write("f", "").and_then(|()| fs::create_dir("d")).unwrap();
        assert_eq!(call!(SYS_umask, before), 0o027);
        assert_eq!([mode("f"), mode("d")], [S_IFREG | 0o640, S_IFDIR | 0o750]);
        let (name, user) = (c"f".as_ptr(), call!(SYS_getuid));
        assert_eq!(call!(SYS_faccessat2, AT_FDCWD, name, X_OK, AT_EACCESS), error(EACCES));
        assert_eq!(
            [call!(SYS_chown, name, user, -1i32), call!(SYS_lchown, name, user, -1i32)],
            [0; 2]
        );
        assert_eq!(call!(SYS_fchownat, AT_FDCWD, name, -1i32, -1i32, 0), 0);
        assert_eq!(i64::from(fs::metadata("f").unwrap().uid()), user);
        for name in ["f", "d"] {
            fs::set_permissions(name, Permissions::from_mode(0o400)).unwrap();
        }
        assert_eq!(mode("f"), S_IFREG | 0o400);
        if user != 0 {
            assert_eq!([number(File::create("f")), number(File::create("d/f"))], [EACCES; 2]);
            assert_eq!(call!(SYS_chown, name, 0, 0), error(EPERM));
        }
    }),
    ("times can be set, and a change moves them", || {
        fs::write("f", "").unwrap();
        let times =
            |name| fs::metadata(name).map(|m| (m.atime(), m.mtime(), m.mtime_nsec())).unwrap();
        let name = c"f".as_ptr();
        assert_eq!((call!(SYS_utime, name, [1i64, 2].as_ptr()), times("f")), (0, (1, 2, 0)));
        assert_eq!(
            (call!(SYS_utimes, name, [3i64, 0, 4, 5].as_ptr()), times("f")),
            (0, (3, 4, 5_000))
        );
        assert_eq!(call!(SYS_futimesat, AT_FDCWD, c".".as_ptr(), [6i64, 0, 7, 0].as_ptr()), 0);
        assert_eq!(call!(SYS_utimensat, AT_FDCWD, name, [0, UTIME_OMIT, 8, 9].as_ptr(), 0), 0);
        assert_eq!([times("f"), times(".")], [(3, 8, 9), (6, 7, 0)]);
        assert_eq!(call!(SYS_utimes, name, [0i64, 0, 0, -1].as_ptr()), error(EINVAL));
        fs::write("f", "x").and_then(|()| fs::write("g", "")).unwrap();
        let now = call!(SYS_time, 0);
        assert!(["f", "."].iter().all(|name| times(name).1.abs_diff(now) < 60));
    }),
    ("extended attributes are kept, where the file system has them", || {
        let (file, mut bytes) = (File::create("f").unwrap(), [0u8; 256]);
        let (name, key, to) =
            (c"f".as_ptr() as usize, c"user.a".as_ptr() as usize, bytes.as_mut_ptr() as usize);
        for (subject, [set, get, list, remove]) in [
            (name, [SYS_setxattr, SYS_getxattr, SYS_listxattr, SYS_removexattr]),
            (name, [SYS_lsetxattr, SYS_lgetxattr, SYS_llistxattr, SYS_lremovexattr]),
            (
                file.as_raw_fd() as usize,
                [SYS_fsetxattr, SYS_fgetxattr, SYS_flistxattr, SYS_fremovexattr],
            ),
        ] {
            let set = |flags: i32| crate::call(set, &[subject, key, key, 4, flags as usize]);
            if set(XATTR_REPLACE) == error(EOPNOTSUPP) {
                return;
            }
            assert_eq!(
                [XATTR_REPLACE, 0, XATTR_CREATE].map(set),
                [error(ENODATA), 0, error(EEXIST)]
            );
            let get = |room| crate::call(get, &[subject, key, to, room]);
            assert_eq!(([0, 3, 9].map(get), &bytes[..4]), ([4, error(ERANGE), 4], &b"user"[..]));
            let len = crate::call(list, &[subject, to, 256]) as usize;
            assert!(bytes[..len].split(|byte| *byte == 0).any(|name| name == b"user.a"));
            assert_eq!([(); 2].map(|()| crate::call(remove, &[subject, key])), [0, error(ENODATA)]);
        }
    }),
    ("real folders can be listed, and the way to the executable is there", || {
        let program = std::env::current_exe().unwrap();
        for path in program.ancestors() {
            let (Some(folder), Some(name)) = (path.parent(), path.file_name()) else { break };
            let mut entries = fs::read_dir(folder).unwrap().map(Result::unwrap);
            assert!(entries.any(|entry| entry.file_name() == name), "{path:?}");
        }
        assert_eq!(fs::canonicalize(&program).unwrap(), program);
        let inodes =
            ["/bin/sh", "/bin/../bin/sh", "/bin/ls"].map(|path| fs::metadata(path).unwrap().ino());
        assert!(inodes[0] == inodes[1] && inodes[1] != inodes[2]);
        assert!(fs::read_dir("/usr/bin").unwrap().count() > 10);
    }),
    ("a program runs from the disk, and by its descriptor", || {
        fs::copy("/bin/sh", "sh").unwrap();
        let exits = |path: &str| {
            std::process::Command::new(path).args(["-c", "exit 3"]).status().map(|end| end.code())
        };
        let files = ["sh", "/bin/sh"].map(|path| File::open(path).unwrap());
        assert_eq!(exits("./sh").unwrap(), Some(3));
        assert_eq!(mode("sh"), S_IFREG | 0o755);
        fs::remove_file("sh").unwrap();
        for file in &files {
            assert_eq!(exits(&format!("/proc/self/fd/{}", file.as_raw_fd())).unwrap(), Some(3));
        }
        fs::write("plain", "#!/bin/sh").unwrap();
        assert_eq!(number(exits("./plain")), EACCES);
    }),
    ("the kernel tells of the process", || {
        let file = File::create("f").unwrap();
        let link = format!("/proc/self/fd/{}", file.as_raw_fd());
        assert_eq!(fs::read_link(&link).unwrap(), fs::canonicalize("/proc/self/cwd/f").unwrap());
        fs::remove_file("f").and_then(|()| fs::write(&link, "abc")).unwrap();
        assert_eq!(file.metadata().unwrap().len(), 3);
        assert!(
            fs::read_dir("/dev/fd")
                .unwrap()
                .any(|entry| link.ends_with(entry.unwrap().file_name().to_str().unwrap()))
        );
        let status = fs::read_to_string("/proc/self/stat").unwrap();
        assert!(
            status.starts_with(&format!("{} (", std::process::id()))
                && status.split(' ').count() >= 52
        );
        let holds_the_stack = |line: &str| {
            let mut ends =
                line.split(['-', ' ']).map(|end| usize::from_str_radix(end, 16).unwrap());
            (ends.next().unwrap()..ends.next().unwrap()).contains(&(&raw const link as usize))
        };
        assert!(fs::read_to_string("/proc/self/maps").unwrap().lines().any(holds_the_stack));
        let arguments: String = std::env::args().map(|argument| argument + "\0").collect();
        assert_eq!(fs::read_to_string("/proc/self/cmdline").unwrap(), arguments);
        assert_eq!(status.split(' ').nth(3).unwrap(), call!(SYS_getppid).to_string());
        assert!(fs::read_to_string("/proc/meminfo").unwrap().starts_with("MemTotal:"));
        assert_eq!(number(fs::write("/dev/full", "x")), ENOSPC);
    }),
];
