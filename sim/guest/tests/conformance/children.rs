//! Several processes: their start and end, what they inherit, and what they share.

use std::ffi::CString;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use libc::*;

use crate::{Row, error};

/// Runs `work` in a forked child, which exits with 0, or with 1 if `work` returns false.
fn fork(work: impl FnOnce() -> bool) -> i64 {
    // SAFETY: the child runs only `work`, which takes no lock that another thread may hold.
    let child = i64::from(unsafe { libc::fork() });
    if child == 0 {
        call!(SYS_exit_group, !work());
    }
    child
}

/// Waits for `child`, and returns its status.
fn wait(child: i64) -> i32 {
    let mut status = -1;
    assert_eq!(call!(SYS_wait4, child, &raw mut status, 0, 0), child);
    status
}

fn sleeper() -> i64 {
    fork(|| call!(SYS_pause) == 0)
}

fn end(child: i64) {
    assert_eq!((call!(SYS_kill, child, SIGKILL), wait(child)), (0, SIGKILL));
}

fn until(holds: impl Fn() -> bool) {
    while !holds() {
        thread::sleep(Duration::from_millis(1));
    }
}

/// The first word of the page at `at`.
fn word(at: i64) -> &'static AtomicU32 {
    // SAFETY: the rows use it only while the page is mapped and writable.
    unsafe { AtomicU32::from_ptr(at as *mut u32) }
}

fn page(flags: c_int) -> &'static AtomicU32 {
    word(call!(SYS_mmap, 0, 4_096, PROT_READ | PROT_WRITE, flags | MAP_ANONYMOUS, -1i32))
}

fn shell(script: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script]);
    command
}

fn output(command: &mut Command) -> String {
    String::from_utf8(command.output().unwrap().stdout).unwrap()
}

/// Does `command` of `fcntl` for one byte. Returns the result, and the kind and holder of the lock.
fn lock(file: &File, command: c_int, kind: c_int, byte: i64) -> (i64, c_int, i64) {
    let mut lock = flock { l_type: kind as i16, l_whence: 0, l_start: byte, l_len: 1, l_pid: 0 };
    let result = call!(SYS_fcntl, file.as_raw_fd(), command, &raw mut lock);
    (result, lock.l_type.into(), lock.l_pid.into())
}

pub(crate) const ROWS: &[Row] = &[
    ("a forked child has a copy of private memory, and the same shared memory", || {
        static GLOBAL: AtomicU32 = AtomicU32::new(1);
        let (local, heap) = (AtomicU32::new(1), Box::new(AtomicU32::new(1)));
        let (private, shared) = ([&GLOBAL, &local, &*heap, page(MAP_PRIVATE)], page(MAP_SHARED));
        let all_are = |value| private.iter().all(|word| word.load(SeqCst) == value);
        let set = |value| private.iter().for_each(|word| word.store(value, SeqCst));
        set(1);
        let parent = call!(SYS_getpid);
        let child = fork(|| {
            until(|| shared.load(SeqCst) == 1);
            let was_copied = all_are(1);
            set(3);
            shared.store(2, SeqCst);
            until(|| shared.load(SeqCst) == 3);
            was_copied && all_are(3) && call!(SYS_getppid) == parent
        });
        set(2);
        shared.store(1, SeqCst);
        until(|| shared.load(SeqCst) == 2);
        assert!(all_are(2));
        shared.store(3, SeqCst);
        assert_eq!(wait(child), 0);
    }),
    ("the kernel's store to the memory of a child does not reach its parent", || {
        let own = page(MAP_PRIVATE);
        let child = call!(SYS_fork);
        if child == 0 {
            call!(SYS_exit_group, call!(SYS_getcwd, own.as_ptr(), 4_096) < 0);
        }
        assert_eq!((wait(child), own.load(SeqCst)), (0, 0));
    }),
    ("a subreaper gets each orphan, also one that ends together with its parent", || {
        let adopts = |_| {
            let leader = fork(|| {
                let started = page(MAP_SHARED);
                call!(SYS_setpgid, 0, 0);
                for _ in 0..3 {
                    fork(|| started.fetch_add(1, SeqCst) < 3 && call!(SYS_pause) == 0);
                }
                until(|| started.load(SeqCst) == 3);
                call!(SYS_kill, 0, SIGKILL) == 0
            });
            wait(leader) == SIGKILL && (0..3).all(|_| call!(SYS_wait4, -1i32, 0, 0, 0) > 0)
        };
        let reaper =
            fork(|| call!(SYS_prctl, PR_SET_CHILD_SUBREAPER, 1) == 0 && (0..2).all(adopts));
        assert_eq!(wait(reaper), 0);
    }),
    ("a process exists until its parent has waited for it", || {
        let (child, mut info) = (sleeper(), [0, 0, SI_QUEUE, 0].repeat(8));
        let read = |name| std::fs::read_to_string(format!("/proc/{child}/{name}"));
        let (name, queued) = (read("comm").unwrap(), info.clone());
        assert_eq!(call!(SYS_prlimit64, child, RLIMIT_NOFILE, [77u64, 88].as_ptr(), 0), 0);
        let assert_exists = |exists: bool| {
            let mut limit = [0u64; 2];
            let results = [
                call!(SYS_tgkill, child, child, 0),
                call!(SYS_rt_sigqueueinfo, child, SIGUSR1, queued.as_ptr()),
                call!(SYS_prlimit64, child, RLIMIT_NOFILE, 0, limit.as_mut_ptr()),
            ];
            assert_eq!(results, [if exists { 0 } else { error(ESRCH) }; 3]);
            let mut all = std::fs::read_dir("/proc").unwrap();
            let is_listed = all.any(|one| one.unwrap().file_name() == *child.to_string());
            let has_name = read("comm").is_ok_and(|now| now == name);
            assert_eq!([limit == [77, 88], is_listed, has_name], [exists; 3]);
        };
        call!(SYS_kill, child, SIGKILL);
        assert_exists(true);
        assert_eq!(call!(SYS_waitid, P_PID, child, info.as_mut_ptr(), WEXITED | WNOWAIT, 0), 0);
        assert_exists(true);
        assert!(read("stat").unwrap().contains(&format!(") Z {} ", call!(SYS_getpid))));
        assert!(read("status").unwrap().contains("State:\tZ (zombie)\n"));
        assert_eq!((read("cmdline").unwrap(), wait(child)), (String::new(), SIGKILL));
        assert_exists(false);
    }),
    ("a parent waits for one child, for any, or for a group", || {
        let mut info = [0i32; 32];
        assert_eq!(call!(SYS_wait4, -1i32, 0, 0, 0), error(ECHILD));
        let (slow, quick) = (sleeper(), fork(|| call!(SYS_exit_group, 0x107) == 0));
        assert_eq!(call!(SYS_waitid, P_ALL, 0, info.as_mut_ptr(), WEXITED | WNOWAIT, 0), 0);
        assert_eq!([info[0], info[2], info[4], info[6]], [SIGCHLD, CLD_EXITED, quick as i32, 7]);
        assert_eq!([call!(SYS_kill, quick, 0), call!(SYS_wait4, slow, 0, WNOHANG, 0)], [0, 0]);
        assert_eq!((wait(quick), call!(SYS_kill, quick, 0)), (7 << 8, error(ESRCH)));
        assert_eq!(call!(SYS_waitid, P_PID, slow, info.as_mut_ptr(), WEXITED | WNOHANG, 0), 0);
        assert_eq!((info[4], call!(SYS_waitid, P_ALL, 0, 0, 0, 0)), (0, error(EINVAL)));
        assert_eq!(call!(SYS_setpgid, slow, 0), 0);
        assert_eq!(call!(SYS_wait4, 0, 0, WNOHANG, 0), error(ECHILD));
        assert_eq!(call!(SYS_kill, -slow, SIGTERM), 0);
        assert_eq!(call!(SYS_waitid, P_PGID, slow, info.as_mut_ptr(), WEXITED, 0), 0);
        assert_eq!([info[2], info[4], info[6]], [CLD_KILLED, slow as i32, SIGTERM]);
    }),
    ("a parent can wait until a child stops, and until it goes on", || {
        let (child, mut status) = (sleeper(), 0);
        for (signal, option, told) in
            [(SIGSTOP, WSTOPPED, SIGSTOP << 8 | 0x7f), (SIGCONT, WCONTINUED, 0xffff)]
        {
            call!(SYS_kill, child, signal);
            assert_eq!(
                (call!(SYS_wait4, child, &raw mut status, option, 0), status),
                (child, told)
            );
            assert_eq!(call!(SYS_wait4, child, 0, option | WNOHANG, 0), 0);
        }
        end(child);
    }),
    ("a robust mutex tells that its holder was killed", || {
        let (mutex, is_held) = (page(MAP_SHARED).as_ptr().cast(), page(MAP_SHARED));
        // SAFETY: the mutex has a page of its own, and zeros are valid attributes.
        let lock = unsafe {
            let mut attributes = std::mem::zeroed();
            pthread_mutexattr_setpshared(&raw mut attributes, PTHREAD_PROCESS_SHARED);
            pthread_mutexattr_setrobust(&raw mut attributes, PTHREAD_MUTEX_ROBUST);
            pthread_mutex_init(mutex, &raw const attributes);
            || pthread_mutex_lock(mutex)
        };
        let child = fork(|| {
            is_held.store(1 + lock() as u32, SeqCst);
            thread::sleep(Duration::from_millis(5));
            call!(SYS_kill, call!(SYS_getpid), SIGKILL) == 0
        });
        until(|| is_held.load(SeqCst) == 1);
        assert_eq!((lock(), wait(child)), (EOWNERDEAD, SIGKILL));
    }),
    ("SIGCHLD tells of a child, and one who ignores it has no zombies", || {
        let works = || {
            let (set, mut info) = (1u64 << (SIGCHLD - 1), [0i32; 32]);
            call!(SYS_rt_sigprocmask, SIG_BLOCK, &raw const set, 0, 8);
            let child = fork(|| false);
            let signal = call!(SYS_rt_sigtimedwait, &raw const set, info.as_mut_ptr(), 0, 8);
            let is_told = (signal, [info[2], info[4], info[6]])
                == (SIGCHLD.into(), [CLD_EXITED, child as i32, 1])
                && wait(child) == 1 << 8;
            call!(SYS_rt_sigaction, SIGCHLD, [SIG_IGN, 0, 0, 0].as_ptr(), 0, 8);
            is_told && call!(SYS_wait4, fork(|| true), 0, 0, 0) == error(ECHILD)
        };
        assert_eq!(wait(fork(works)), 0);
    }),
    (
        "a session begins with a process that leads no group, and an orphan gets a new parent",
        || {
            let (group, session, done) =
                (call!(SYS_getpgrp), call!(SYS_getsid, 0), page(MAP_SHARED));
            let child = fork(|| {
                let own = call!(SYS_getpid);
                let has_inherited =
                    [call!(SYS_getpgid, 0), call!(SYS_getsid, own)] == [group, session];
                let leads =
                    [call!(SYS_setsid), call!(SYS_getpgrp), call!(SYS_getsid, 0)] == [own; 3];
                fork(|| {
                    until(|| call!(SYS_getppid) != own);
                    done.store(1 + u32::from(call!(SYS_setpgid, 0, group) == error(EPERM)), SeqCst);
                    true
                });
                has_inherited && leads && call!(SYS_setsid) == error(EPERM)
            });
            assert_eq!(wait(child), 0);
            until(|| done.load(SeqCst) > 0);
            assert_eq!((done.load(SeqCst), call!(SYS_getpgid, child)), (2, error(ESRCH)));
        },
    ),
    ("a child can ask for a signal at the end of its parent", || {
        let ((mut reader, _writer), is_set) = (std::io::pipe().unwrap(), page(MAP_SHARED));
        let child = fork(|| {
            fork(|| {
                is_set.store(1 + call!(SYS_prctl, PR_SET_PDEATHSIG, SIGKILL) as u32, SeqCst);
                call!(SYS_pause) == 0
            });
            until(|| is_set.load(SeqCst) == 1);
            true
        });
        drop(_writer);
        assert_eq!((wait(child), reader.read(&mut [0]).unwrap()), (0, 0));
    }),
    ("vfork holds the parent, and lends its memory", || {
        let mut seen = 0u64;
        let child: i64;
        // SAFETY: the child stores to `seen` and exits, without a use of the stack.
        unsafe {
            std::arch::asm!(
                "syscall; test rax, rax; jnz 2f",
                "mov qword ptr [{seen}], 5; mov eax, {exit}; mov edi, 3; syscall; 2:",
                seen = in(reg) &raw mut seen, exit = const SYS_exit_group,
                inout("rax") SYS_vfork => child, out("rcx") _, out("r11") _, out("rdi") _,
            );
        }
        assert_eq!((seen, wait(child)), (5, 3 << 8));
    }),
    ("a program gets arguments, variables, a folder and pipes", || {
        std::fs::create_dir("below").unwrap();
        let mut command = shell(r#"read a; echo "$0 $1 $a $B ${PWD##*/}" | tr a-z A-Z; exit 4"#);
        command.args(["zero", "one"]).env("B", "bee").current_dir("below");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(b"in\n").unwrap();
        let ended = child.wait_with_output().unwrap();
        assert_eq!(
            (ended.status.code(), &*ended.stdout),
            (Some(4), &b"ZERO ONE IN BEE BELOW\n"[..])
        );
        assert_eq!(shell("kill -9 $$").status().unwrap().signal(), Some(SIGKILL));
        let long = "x".repeat(100_000);
        assert_eq!(output(shell("echo ${#3}").args([&long; 4])), "100000\n");
    }),
    ("execve keeps the id, ignored signals and open descriptors, and ends other threads", || {
        let (kept, closed) = (File::create("kept").unwrap(), File::create("closed").unwrap());
        let (kept, closed) = (kept.as_raw_fd(), closed.as_raw_fd());
        let script = "kill -USR2 $$; echo $$ >&7; echo a 2>&- >&8 || exit 5";
        let child = fork(|| {
            call!(SYS_dup2, kept, 7);
            call!(SYS_ioctl, 7, FIONCLEX);
            call!(SYS_dup2, closed, 8);
            call!(SYS_close_range, 8, 8, CLOSE_RANGE_CLOEXEC);
            call!(SYS_rt_sigaction, SIGUSR2, [SIG_IGN, 0, 0, 0].as_ptr(), 0, 8);
            thread::spawn(move || shell(script).exec()).join().is_ok()
        });
        assert_eq!(wait(child), 5 << 8);
        assert_eq!(std::fs::read_to_string("kept").unwrap(), format!("{child}\n"));
    }),
    ("execve that fails changes nothing", || {
        let execute = |path: &str, arguments: &[*const c_char]| {
            let path = CString::new(path).unwrap();
            call!(SYS_execve, path.as_ptr(), arguments.as_ptr(), 0)
        };
        let (none, long) = (std::ptr::null(), CString::new("x".repeat(200_000)).unwrap());
        assert_eq!(execute("/usr/bin/no-such-program", &[none]), error(ENOENT));
        assert_eq!(execute("/bin/sh", &[long.as_ptr(), none]), error(E2BIG));
        assert_eq!(execute("/bin/sh", &[8 as _, none]), error(EFAULT));
    }),
    ("processes share the position of a file, and a pipe ends with its last writer", || {
        let (mut file, (mut reader, mut writer)) =
            (File::create("file").unwrap(), std::io::pipe().unwrap());
        let child = fork(|| file.write_all(b"a").and(writer.write_all(&[1; 200_000])).is_ok());
        drop(writer);
        assert_eq!((reader.read_to_end(&mut Vec::new()).unwrap(), wait(child)), (200_000, 0));
        file.write_all(b"b").unwrap();
        assert_eq!(std::fs::read("file").unwrap(), b"ab");
    }),
    ("a pipe holds as much as it is told to", || {
        let (_reader, mut writer) = std::io::pipe().unwrap();
        let number = writer.as_raw_fd();
        assert_eq!(call!(SYS_fcntl, number, F_SETPIPE_SZ, 5_000), 8_192);
        call!(SYS_fcntl, number, F_SETFL, O_NONBLOCK);
        assert_eq!(writer.write(&[0; 10_000]).unwrap(), 8_192);
        assert_eq!(call!(SYS_fcntl, number, F_SETPIPE_SZ, 1), error(EBUSY));
        assert_eq!(call!(SYS_fcntl, number, F_GETPIPE_SZ), 8_192);
        assert_eq!(call!(SYS_fcntl, number, F_GET_SEALS), error(EINVAL));
    }),
    ("a lock of a process is not inherited, and ends with any descriptor of its file", || {
        let file = File::options().read(true).write(true).create_new(true).open("file").unwrap();
        let own = call!(SYS_getpid);
        let is_held = || {
            let sees = || {
                lock(&file, F_GETLK, F_RDLCK, 0) == (0, F_WRLCK, own)
                    && lock(&file, F_SETLK, F_RDLCK, 0).0 == error(EAGAIN)
            };
            wait(fork(sees)) == 0
        };
        assert_eq!(lock(&file, F_SETLK, F_WRLCK, 0).0, 0);
        assert_eq!(lock(&file, F_GETLK, F_WRLCK, 0).1, F_UNLCK);
        call!(SYS_fcntl, file.as_raw_fd(), F_SETFD, 0);
        assert!(is_held());
        assert_eq!(lock(&File::open("file").unwrap(), F_SETLK, F_WRLCK, 0).0, error(EBADF));
        assert!(!is_held());
        let holder = fork(|| lock(&file, F_SETLK, F_WRLCK, 0).0 == call!(SYS_pause));
        until(|| lock(&file, F_GETLK, F_RDLCK, 0).2 == holder);
        call!(SYS_kill, holder, SIGKILL);
        assert_eq!((lock(&file, F_SETLKW, F_WRLCK, 0).0, wait(holder)), (0, SIGKILL));
    }),
    ("of two processes that wait for each other's lock, one gets EDEADLK", || {
        let (file, holders) = (File::create("file").unwrap(), page(MAP_SHARED));
        let children = [0, 1].map(|own| {
            fork(|| {
                lock(&file, F_SETLK, F_WRLCK, own);
                holders.fetch_add(1, SeqCst);
                until(|| holders.load(SeqCst) == 2);
                lock(&file, F_SETLKW, F_WRLCK, 1 - own).0 == error(EDEADLK)
            })
        });
        assert_eq!(children.map(wait).iter().sum::<i32>(), 1 << 8);
    }),
    ("a child keeps the flock of its parent's descriptor", || {
        File::create("file").unwrap();
        for name in ["file", "."] {
            let [file, other] = [name; 2].map(|name| File::open(name).unwrap());
            let take = |file: &File| call!(SYS_flock, file.as_raw_fd(), LOCK_EX | LOCK_NB);
            assert_eq!(take(&file), 0);
            let child = sleeper();
            drop(file);
            assert_eq!(take(&other), error(EAGAIN));
            end(child);
            assert_eq!(take(&other), 0);
        }
    }),
    ("a futex in shared memory wakes another process, and one in private memory does not", || {
        for flags in [MAP_SHARED, MAP_PRIVATE] {
            let (word, limit) = (page(flags).as_ptr(), [0u64, 30_000_000]);
            let limit = if flags == MAP_SHARED { std::ptr::null() } else { limit.as_ptr() };
            let child = fork(|| call!(SYS_futex, word, FUTEX_WAIT, 0, limit) == 0);
            let mut info = [0i32; 32];
            while info[4] == 0 {
                call!(SYS_futex, word, FUTEX_WAKE, 1);
                thread::sleep(Duration::from_millis(1));
                call!(SYS_waitid, P_PID, child, info.as_mut_ptr(), WEXITED | WNOHANG, 0);
            }
            assert_eq!(info[6] == 0, flags == MAP_SHARED);
        }
    }),
    ("a System V segment is found by its key, and stays while it is attached", || {
        let (key, mut status) = (0x5354_0000 + call!(SYS_getpid), [0i64; 14]);
        assert_eq!(call!(SYS_shmget, key, 100, 0), error(ENOENT));
        let id = call!(SYS_shmget, key, 100, IPC_CREAT | 0o600);
        assert_eq!(call!(SYS_shmget, key, 100, IPC_CREAT | IPC_EXCL), error(EEXIST));
        assert_eq!(
            [call!(SYS_shmget, key, 0, 0), call!(SYS_shmget, key, 101, 0)],
            [id, error(EINVAL)]
        );
        let at = call!(SYS_shmat, id, 0, 0);
        assert_eq!(
            [call!(SYS_shmctl, id, IPC_RMID, 0), call!(SYS_shmget, key, 0, 0)],
            [0, error(ENOENT)]
        );
        assert_eq!(wait(fork(|| word(call!(SYS_shmat, id, 0, 0)).swap(9, SeqCst) == 0)), 0);
        let child = sleeper();
        assert_eq!(call!(SYS_shmctl, id, IPC_STAT, status.as_mut_ptr()), 0);
        assert_eq!((word(at).load(SeqCst), status[6], status[11]), (9, 100, 2));
        end(child);
        assert_eq!([call!(SYS_shmdt, at), call!(SYS_shmdt, at)], [0, error(EINVAL)]);
        assert_eq!(call!(SYS_shmat, id, 0, 0), error(EINVAL));
    }),
    ("System V semaphores change all or not at all, wait, and are undone at an exit", || {
        let id = call!(SYS_semget, IPC_PRIVATE, 2, 0o600);
        let operate = |all: &[[i16; 3]]| call!(SYS_semop, id, all.as_ptr(), all.len());
        let get = |number: u8, what: c_int| call!(SYS_semctl, id, number, what, 0);
        assert_eq!(call!(SYS_semctl, id, 0, SETALL, [1u16, 0].as_ptr()), 0);
        assert_eq!(operate(&[[0, -1, 0], [1, -1, IPC_NOWAIT as i16]]), error(EAGAIN));
        assert_eq!([get(0, GETVAL), operate(&[[2, 1, 0]])], [1, error(EFBIG)]);
        let (zero, limit) = ([0i16; 3], [0u64, 1_000_000]);
        assert_eq!(call!(SYS_semtimedop, id, zero.as_ptr(), 1, limit.as_ptr()), error(EAGAIN));
        let child = fork(|| operate(&[[0, -1, SEM_UNDO as i16], [1, -1, 0]]) == 0);
        until(|| get(1, GETNCNT) == 1);
        assert_eq!((call!(SYS_semctl, id, 1, SETVAL, 3), wait(child)), (0, 0));
        assert_eq!([get(0, GETVAL), get(1, GETVAL), get(1, GETPID)], [1, 2, child]);
        let child = fork(|| operate(&[zero]) == error(EIDRM));
        until(|| get(0, GETZCNT) == 1);
        assert_eq!((get(0, IPC_RMID), wait(child)), (0, 0));
    }),
    ("the limit of descriptors holds, and is inherited", || {
        let works = || {
            let mut old = [0u64; 2];
            call!(SYS_close_range, 3, u32::MAX, 0);
            let results = [
                call!(SYS_setrlimit, RLIMIT_NOFILE, [5u64, 4].as_ptr()),
                call!(SYS_setrlimit, RLIMIT_NOFILE, [4u64, 20].as_ptr()),
                call!(SYS_dup, 1),
                call!(SYS_dup, 1),
                call!(SYS_dup2, 1, 4),
                call!(SYS_fcntl, 1, F_DUPFD, 4),
            ];
            let inherits =
                || call!(SYS_getrlimit, RLIMIT_NOFILE, old.as_mut_ptr()) == 0 && old == [4, 20];
            results == [error(EINVAL), 0, 3, error(EMFILE), error(EBADF), error(EINVAL)]
                && wait(fork(inherits)) == 0
        };
        assert_eq!(wait(fork(works)), 0);
    }),
    ("/proc tells the parent, the arguments and the stack of a process", || {
        let mut child = shell("read line").arg("zero").stdin(Stdio::piped()).spawn().unwrap();
        let read = |name| std::fs::read_to_string(format!("/proc/{}/{name}", child.id())).unwrap();
        until(|| read("cmdline") == "/bin/sh\0-c\0read line\0zero\0");
        let mut listed = std::fs::read_dir("/proc").unwrap().flatten();
        assert!(listed.any(|entry| entry.file_name() == *child.id().to_string()));
        let ids = format!(" {} {} ", call!(SYS_getpid), call!(SYS_getpgrp));
        assert!(read("stat").contains(&ids), "{}", read("stat"));
        assert_eq!(read("maps").matches(" [stack]\n").count(), 1);
        child.wait().unwrap();
    }),
    ("a user can stay who it is", || {
        let (user, group, mut ids) = (call!(SYS_getuid), call!(SYS_getgid), [0u32; 3]);
        let [a, b, c] = ids.each_mut().map(std::ptr::from_mut);
        assert_eq!((call!(SYS_getresuid, a, b, c), ids), (0, [user as u32; 3]));
        assert_eq!((call!(SYS_getresgid, a, b, c), ids), (0, [group as u32; 3]));
        assert!(call!(SYS_getgroups, 0, 0) >= 0 && call!(SYS_setgroups, -1i32, 0) < 0);
        let results = [
            [call!(SYS_setuid, user), call!(SYS_setgid, group)],
            [call!(SYS_setreuid, -1i32, user), call!(SYS_setregid, group, -1i32)],
            [call!(SYS_setresuid, -1i32, user, user), call!(SYS_setresgid, group, group, -1i32)],
        ];
        assert_eq!(results, [[0; 2]; 3]);
        assert!(user == 0 || call!(SYS_setuid, 0) == error(EPERM));
        assert_eq!(call!(SYS_chroot, c"/none".as_ptr()), error(libc::ENOENT));
    }),
];
