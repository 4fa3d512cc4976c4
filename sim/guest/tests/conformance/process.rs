//! Memory, threads, signals, clocks and the machine.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, Condvar, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use libc::*;

use crate::{Row, error};

const MS: Duration = Duration::from_millis(1);

pub(crate) const ROWS: &[Row] = &[
    ("memory is zeros, keeps what is stored, and is checked by the kernel", || {
        let at =
            call!(SYS_mmap, 0, 8_192, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1i32);
        // SAFETY: the page is mapped and readable in all of this row.
        let first = || unsafe { (at as *const u64).read_volatile() };
        assert_eq!((first(), call!(SYS_getrandom, at, 16, 0)), (0, 16));
        assert_ne!(first(), 0);
        assert_eq!((call!(SYS_madvise, at, 4_096, MADV_DONTNEED), first()), (0, 0));
        assert_eq!([call!(SYS_mlock, at, 1), call!(SYS_munlock, at, 1)], [0, 0]);
        assert_eq!(call!(SYS_mprotect, at, 4_096, PROT_READ), 0);
        assert_eq!(call!(SYS_getrandom, at, 16, 0), error(EFAULT));
        assert_eq!(call!(SYS_munmap, at + 1, 1), error(EINVAL));
        assert_eq!(call!(SYS_munmap, at + 4_096, 4_096), 0);
        assert_eq!(call!(SYS_mprotect, at, 8_192, PROT_READ), error(ENOMEM));
        assert_eq!(call!(SYS_brk, 0), call!(SYS_brk, 1));
        let mut large = vec![7u8; 40 << 20];
        large.resize(90 << 20, 8);
        assert_eq!((large[0], large[large.len() - 1]), (7, 8));
    }),
    ("threads have ids, names and thread-locals, and are joined", || {
        thread_local!(static OWN: AtomicU32 = const { AtomicU32::new(1) });
        OWN.with(|own| own.store(2, SeqCst));
        let run = || {
            let mut name = [0u8; 16];
            assert_eq!(call!(SYS_prctl, PR_GET_NAME, name.as_mut_ptr()), 0);
            assert_eq!(call!(SYS_set_tid_address, 0), call!(SYS_gettid));
            (name, OWN.with(|own| own.load(SeqCst)), call!(SYS_gettid), call!(SYS_getpid))
        };
        let (send, told) = mpsc::channel();
        thread::Builder::new()
            .name("a name that is too long".into())
            .spawn(move || send.send(run()))
            .unwrap();
        let (name, own, id, process) = told.recv().unwrap();
        assert_eq!((&name, own, process), (b"a name that is \0", 1, call!(SYS_getpid)));
        assert_ne!(id, call!(SYS_gettid));
        assert_eq!(thread::spawn(|| 1.5f64.powi(2)).join().unwrap(), 2.25);
        assert_eq!(call!(SYS_arch_prctl, 0x7777, 0), error(EINVAL));
    }),
    ("a futex waits only for its value, until a wake or its time limit", || {
        let (word, limit) = (AtomicU32::new(1), [0u64, 1_000_000]);
        assert_eq!(call!(SYS_futex, word.as_ptr(), FUTEX_WAIT, 0), error(EAGAIN));
        assert_eq!(
            call!(SYS_futex, word.as_ptr(), FUTEX_WAIT, 1, limit.as_ptr()),
            error(ETIMEDOUT)
        );
        assert_eq!(call!(SYS_futex, word.as_ptr(), FUTEX_WAKE, 1), 0);
        let shared = Arc::new((Mutex::new(0), Condvar::new()));
        for _ in 0..3 {
            let shared = Arc::clone(&shared);
            thread::spawn(move || {
                *shared.0.lock().unwrap() += 1;
                shared.1.notify_all();
            });
        }
        let count = shared.1.wait_while(shared.0.lock().unwrap(), |count| *count < 3).unwrap();
        assert!(shared.1.wait_timeout_while(count, MS, |_| true).unwrap().1.timed_out());
    }),
    ("a loop that yields or reads the clock lets others run and time pass", || {
        static FLAG: AtomicU32 = AtomicU32::new(0);
        thread::yield_now();
        thread::spawn(|| FLAG.store(1, SeqCst));
        while FLAG.load(SeqCst) == 0 {
            thread::yield_now();
        }
        let start = Instant::now();
        while start.elapsed() < 50 * MS {}
        // SAFETY: it only reads a counter.
        let counter = || unsafe { std::arch::x86_64::_rdtsc() };
        assert!(counter() < counter());
    }),
    ("a handler runs when its signal is not blocked, and interrupts a wait", || {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        extern "C" fn handler(signal: c_int) {
            COUNT.fetch_add(u32::from(signal == SIGUSR1), SeqCst);
        }
        // SAFETY: the handler only counts.
        unsafe { signal(SIGUSR1, handler as *const () as usize) };
        let (set, process, own) = (1u64 << (SIGUSR1 - 1), call!(SYS_getpid), call!(SYS_gettid));
        let raise = move || assert_eq!(call!(SYS_tgkill, process, own, SIGUSR1), 0);
        call!(SYS_rt_sigprocmask, SIG_BLOCK, &raw const set, 0, 8);
        raise();
        assert_eq!(call!(SYS_rt_sigtimedwait, &raw const set, 0, 0, 8), i64::from(SIGUSR1));
        raise();
        assert_eq!(COUNT.load(SeqCst), 0);
        call!(SYS_rt_sigprocmask, SIG_UNBLOCK, &raw const set, 0, 8);
        assert_eq!(COUNT.load(SeqCst), 1);

        let (mut reader, mut writer) = std::io::pipe().unwrap();
        let (stop, stopped) = mpsc::channel::<()>();
        let sender = thread::spawn(move || {
            while stopped.recv_timeout(MS) == Err(mpsc::RecvTimeoutError::Timeout) {
                raise();
            }
            (0..3).for_each(|_| (raise(), thread::sleep(MS)).0);
            std::io::Write::write_all(&mut writer, b"x").unwrap();
        });
        assert_eq!(call!(SYS_pause), error(EINTR));
        let mut times = [[600u64, 0], [0, 0]];
        assert_eq!(call!(SYS_nanosleep, &raw const times[0], &raw mut times[1]), error(EINTR));
        assert!(times[1][0] > 500);
        drop(stop);
        // `signal` asks for SA_RESTART.
        assert_eq!(std::io::Read::read(&mut reader, &mut [0; 4]).unwrap(), 1);
        sender.join().unwrap();
        assert_eq!(
            [call!(SYS_kill, process, SIGWINCH), call!(SYS_kill, process, 99)],
            [0, error(EINVAL)]
        );
        assert_eq!(call!(SYS_sigaltstack, 0, [0u64; 3].as_mut_ptr()), 0);
    }),
    ("clocks agree, and a sleep lasts at least its time", || {
        let (start, mut time) = (Instant::now(), [0i64; 2]);
        thread::sleep(3 * MS);
        assert!(start.elapsed() >= 3 * MS);
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() as i64;
        call!(SYS_gettimeofday, time.as_mut_ptr());
        assert!(time[0].abs_diff(now) < 60 && call!(SYS_time, 0).abs_diff(now) < 60);
        call!(SYS_clock_gettime, CLOCK_MONOTONIC, time.as_mut_ptr());
        assert_eq!(call!(SYS_clock_nanosleep, CLOCK_MONOTONIC, TIMER_ABSTIME, time.as_ptr()), 0);
        assert_eq!((call!(SYS_clock_getres, CLOCK_MONOTONIC, time.as_mut_ptr()), time[0]), (0, 0));
        assert_eq!(call!(SYS_setitimer, ITIMER_REAL, [0u64; 4].as_ptr()), 0);
        assert_eq!(call!(SYS_clock_gettime, 99, time.as_mut_ptr()), error(EINVAL));
        assert_eq!(call!(SYS_nanosleep, [0u64, 2_000_000_000].as_ptr()), error(EINVAL));
    }),
    ("the machine describes itself", || {
        let mut words = [0u64; 64];
        assert_eq!(call!(SYS_uname, words.as_mut_ptr()), 0);
        assert_eq!(words[0].to_ne_bytes()[..6], *b"Linux\0");
        assert!(call!(SYS_sysinfo, words.as_mut_ptr()) == 0 && words[4] > 1 << 28);
        assert_eq!(call!(SYS_getrusage, RUSAGE_SELF, words.as_mut_ptr()), 0);
        assert!(
            call!(SYS_prlimit64, 0, RLIMIT_NOFILE, 0, words.as_mut_ptr()) == 0 && words[0] >= 256
        );
        let len = call!(SYS_sched_getaffinity, 0, 512, words.as_mut_ptr());
        assert_eq!(call!(SYS_sched_setaffinity, 0, len, words.as_ptr()), 0);
        let mut processor = u32::MAX;
        call!(SYS_getcpu, &raw mut processor);
        assert_eq!(words[processor as usize / 64] >> (processor % 64) & 1, 1);
        assert_eq!(
            [call!(SYS_getuid), call!(SYS_getgid)],
            [call!(SYS_geteuid), call!(SYS_getegid)]
        );
        assert_ne!(call!(SYS_getppid), call!(SYS_getpid));
        assert_eq!(call!(SYS_setpriority, PRIO_PROCESS, 0, 19), 0);
        assert_eq!(call!(SYS_umask, 0o077) & !0o777, 0);
    }),
    (
        "the calls that libc does without fail for bad arguments, as they do when they are missing",
        || {
            let calls = [
                SYS_clone3,
                SYS_rseq,
                SYS_statx,
                SYS_faccessat2,
                SYS_membarrier,
                SYS_io_uring_setup,
            ];
            let more =
                [SYS_copy_file_range, SYS_sendfile, SYS_splice, SYS_epoll_pwait2, SYS_openat2];
            assert!(
                calls
                    .into_iter()
                    .chain(more)
                    .all(|number| crate::call(number, &[usize::MAX; 6]) < 0)
            );
        },
    ),
];
