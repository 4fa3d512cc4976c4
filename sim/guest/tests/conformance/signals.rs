//! Signal frames, faults, timers and `select`.

use std::arch::asm;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use libc::*;

use crate::readiness::{poll, read, write};
use crate::{Row, error};

/// What the last handler saw: the signal, its code, the first two words of its cause, and an
/// address on the handler's stack.
static SEEN: [AtomicI64; 5] = [const { AtomicI64::new(0) }; 5];

type Handler = extern "C" fn(c_int, &[i64; 4], &mut ucontext_t);

extern "C" fn note(signal: c_int, info: &[i64; 4], _: &mut ucontext_t) {
    let seen = [signal.into(), (info[1] as i32).into(), info[2], info[3], &raw const signal as i64];
    SEEN.iter().zip(seen).for_each(|(to, value)| to.store(value, SeqCst));
}

fn seen() -> [i64; 5] {
    SEEN.each_ref().map(|value| value.swap(0, SeqCst))
}

fn handle(signal: c_int, handler: Handler, flags: c_int) {
    // SAFETY: zeros are a valid `sigaction`, and the handlers only store numbers.
    unsafe {
        let mut action: sigaction = std::mem::zeroed();
        (action.sa_sigaction, action.sa_flags) = (handler as usize, flags | SA_SIGINFO);
        assert_eq!(sigaction(signal, &raw const action, std::ptr::null_mut()), 0);
    }
}

fn set_disposition(signal: c_int, disposition: usize) {
    assert_eq!(call!(SYS_rt_sigaction, signal, [disposition, 0, 0, 0].as_ptr(), 0, 8), 0);
}

/// Changes the mask for `signal`, and returns the set of it.
fn mask(how: c_int, signal: c_int) -> u64 {
    let set = 1u64 << (signal - 1);
    assert_eq!(call!(SYS_rt_sigprocmask, how, &raw const set, 0, 8), 0);
    set
}

fn raise(signal: c_int) {
    assert_eq!(call!(SYS_tkill, call!(SYS_gettid), signal), 0);
}

/// Waits for a handler, which may run on another thread.
fn next_seen() -> [i64; 5] {
    while SEEN[4].load(SeqCst) == 0 {
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    seen()
}

fn pipe() -> [i32; 2] {
    let mut ends = [0; 2];
    assert_eq!(call!(SYS_pipe, ends.as_mut_ptr()), 0);
    ends
}

pub(crate) const ROWS: &[Row] = &[
    ("a handler learns the sender, and runs on the alternate stack if it asks for it", || {
        let stack = vec![0u8; 64 << 10].leak().as_ptr_range();
        let (start, end) = (stack.start as i64, stack.end as i64);
        assert_eq!(call!(SYS_sigaltstack, [start, 0, 100].as_ptr(), 0), error(ENOMEM));
        assert_eq!(call!(SYS_sigaltstack, [start, 0, end - start].as_ptr(), 0), 0);
        let sender = call!(SYS_getpid) | call!(SYS_getuid) << 32;
        for flags in [0, SA_ONSTACK] {
            handle(SIGUSR2, note, flags);
            raise(SIGUSR2);
            let [signal, code, from, _, place] = seen();
            assert_eq!([signal, code, from], [SIGUSR2.into(), SI_TKILL.into(), sender]);
            assert_eq!((start..end).contains(&place), flags != 0);
        }
        let info = [0, i64::from(SI_QUEUE as u32), sender, 77, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(call!(SYS_rt_sigqueueinfo, call!(SYS_getpid), SIGUSR2, info.as_ptr()), 0);
        assert_eq!(next_seen()[1..4], [SI_QUEUE.into(), sender, 77]);
    }),
    ("the handler of a fault changes registers, and the others keep their values", || {
        extern "C" fn skip(signal: c_int, info: &[i64; 4], context: &mut ucontext_t) {
            note(signal, info, context);
            let registers = &mut context.uc_mcontext.gregs;
            registers[REG_RIP as usize] = registers[REG_RCX as usize];
            registers[REG_RAX as usize] = 42;
            // SAFETY: the frame has vector registers, and a function may change xmm5.
            unsafe {
                (*context.uc_mcontext.fpregs)._xmm[6].element[0] += 1;
                asm!("pxor xmm5, xmm5", out("xmm5") _);
            }
        }
        handle(SIGSEGV, skip, SA_RESETHAND);
        let (loaded, mut kept, mut changed): (i64, i64, i64);
        (kept, changed) = (5, 6);
        // SAFETY: the handler goes on behind the load.
        unsafe {
            asm!("lea rcx, [rip + 2f]", "mov rax, [24]", "2:", out("rcx") _, out("rax") loaded,
                inout("xmm5") kept, inout("xmm6") changed);
        }
        assert_eq!([loaded, kept, changed], [42, 5, 7]);
        assert_eq!(seen()[..3], [SIGSEGV.into(), 1, 24]);
        let mut action = [9usize; 4];
        call!(SYS_rt_sigaction, SIGSEGV, 0, action.as_mut_ptr(), 8);
        assert_eq!(action[0], SIG_DFL);
    }),
    ("a call that waits with another mask is interrupted, and the mask comes back", || {
        handle(SIGUSR2, note, SA_RESTART);
        let (set, none, epoll) = (mask(SIG_BLOCK, SIGUSR2), &0u64, call!(SYS_epoll_create1, 0));
        let none = std::ptr::from_ref(none);
        let waits: [&dyn Fn() -> i64; 4] = [
            &|| call!(SYS_rt_sigsuspend, none, 8),
            &|| call!(SYS_ppoll, 0, 0, 0, none, 8),
            &|| call!(SYS_pselect6, 0, 0, 0, 0, 0, [none as usize, 8].as_ptr()),
            &|| call!(SYS_epoll_pwait, epoll, [0u64; 2].as_mut_ptr(), 1, -1i32, none, 8),
        ];
        for wait in waits {
            raise(SIGUSR2);
            let mut pending = 0u64;
            call!(SYS_rt_sigpending, &raw mut pending, 8);
            assert_eq!((pending, seen()[0]), (set, 0));
            assert_eq!([wait(), seen()[0]], [error(EINTR), SIGUSR2.into()]);
        }
        raise(SIGUSR2);
        set_disposition(SIGUSR2, SIG_IGN);
        handle(SIGUSR2, note, 0);
        mask(SIG_UNBLOCK, SIGUSR2);
        assert_eq!(seen()[0], 0);
    }),
    ("a signalfd reads blocked signals, and only real-time ones are queued", || {
        let set = mask(SIG_BLOCK, SIGUSR2) | mask(SIG_BLOCK, 40);
        let signals = call!(SYS_signalfd4, -1i32, &raw const set, 8, SFD_NONBLOCK) as i32;
        assert_eq!(read(signals, 128), Err(error(EAGAIN)));
        let (process, own) = (call!(SYS_getpid), call!(SYS_gettid));
        let send = move |signal: i32| {
            let mut info = [0; 32];
            info[2] = SI_QUEUE;
            assert_eq!(call!(SYS_rt_tgsigqueueinfo, process, own, signal, info.as_ptr()), 0);
        };
        let sender = std::thread::spawn(move || [40, SIGUSR2, 40, SIGUSR2].map(send));
        assert_eq!(poll(signals, POLLIN, -1), POLLIN);
        sender.join().unwrap();
        let numbers: Vec<u8> = read(signals, 1_024).unwrap().into_iter().step_by(128).collect();
        assert_eq!(numbers, [SIGUSR2 as u8, 40, 40]);
        mask(SIG_UNBLOCK, SIGUSR2);
    }),
    ("a write to a broken pipe or socket raises SIGPIPE, unless it asks for none", || {
        let ([reader, writer], mut pair) = (pipe(), [0; 2]);
        call!(SYS_socketpair, AF_UNIX, SOCK_STREAM, 0, pair.as_mut_ptr());
        assert_eq!([reader, pair[0]].map(|fd| call!(SYS_close, fd)), [0, 0]);
        handle(SIGPIPE, note, 0);
        for fd in [writer, pair[1]] {
            assert_eq!([write(fd, b"x"), seen()[0]], [error(EPIPE), SIGPIPE.into()]);
        }
        let sent = call!(SYS_sendto, pair[1], c"x".as_ptr(), 1, MSG_NOSIGNAL);
        assert_eq!([sent, seen()[0]], [error(EPIPE), 0]);
        set_disposition(SIGPIPE, SIG_IGN);
    }),
    ("alarm and setitimer are one timer, which sends SIGALRM", || {
        handle(SIGALRM, note, SA_RESTART);
        let mut setting = [0i64; 4];
        assert_eq!(call!(SYS_alarm, 1_000), 0);
        assert_eq!(call!(SYS_getitimer, ITIMER_REAL, setting.as_mut_ptr()), 0);
        assert!((900..=1_000).contains(&setting[2]) && call!(SYS_alarm, 0) > 900);
        assert_eq!(call!(SYS_setitimer, ITIMER_REAL, [0i64, 0, 0, 2_000].as_ptr(), 0), 0);
        assert_eq!(next_seen()[..2], [SIGALRM, SI_KERNEL].map(i64::from));
        assert_eq!(call!(SYS_alarm, 0), 0);
        assert_eq!(call!(SYS_setitimer, 7, setting.as_ptr(), 0), error(EINVAL));
    }),
    ("a POSIX timer has one signal pending at most, and counts the others", || {
        let (set, mut id, mut info) = (mask(SIG_BLOCK, 41), 0i32, [0i32; 32]);
        let mut event = [0; 16];
        event[..5].copy_from_slice(&[55, 0, 41, SIGEV_THREAD_ID, call!(SYS_gettid) as i32]);
        assert_eq!(call!(SYS_timer_create, CLOCK_MONOTONIC, event.as_ptr(), &raw mut id), 0);
        let mut setting = [0i64, 1_000_000, 0, 1_000_000];
        assert_eq!(call!(SYS_timer_settime, id, 0, setting.as_ptr(), 0), 0);
        std::thread::sleep(std::time::Duration::from_millis(10));
        assert_eq!(call!(SYS_rt_sigtimedwait, &raw const set, info.as_mut_ptr(), 0, 8), 41);
        assert_eq!([info[2], info[4], info[6]], [SI_TIMER, id, 55]);
        assert!(info[5] >= 5 && call!(SYS_timer_getoverrun, id) >= 0, "{info:?}");
        assert_eq!(
            (call!(SYS_timer_gettime, id, setting.as_mut_ptr()), setting[1]),
            (0, 1_000_000)
        );
        assert_eq!([(); 2].map(|()| call!(SYS_timer_delete, id)), [0, error(EINVAL)]);
        let timer = call!(SYS_timerfd_create, CLOCK_REALTIME, 0);
        call!(SYS_timerfd_settime, timer, 0, [0i64, 0, 1_000, 0].as_ptr(), 0);
        assert!(call!(SYS_timerfd_gettime, timer, setting.as_mut_ptr()) == 0 && setting[2] > 900);
    }),
    ("select leaves the ready descriptors, and the time that is left", || {
        let [reader, writer] = pipe();
        let bits = |fds: &[i32]| {
            let mut set = [0u64; 16];
            fds.iter().for_each(|fd| set[*fd as usize / 64] |= 1 << (fd % 64));
            set
        };
        let select = |reads: &[i32], writes: &[i32], mut limit: [i64; 2]| {
            let (mut reads, mut writes) = (bits(reads), bits(writes));
            let sets = [reads.as_mut_ptr(), writes.as_mut_ptr()];
            let count = call!(SYS_select, 1_024, sets[0], sets[1], 0, limit.as_mut_ptr());
            (count, reads, writes, limit[0] / 500)
        };
        assert_eq!(select(&[reader], &[], [0, 2_000]), (0, bits(&[]), bits(&[]), 0));
        assert_eq!(select(&[reader], &[writer], [900, 0]), (1, bits(&[]), bits(&[writer]), 1));
        let writing = std::thread::spawn(move || write(writer, b"x"));
        assert_eq!(select(&[reader], &[], [900, 0]), (1, bits(&[reader]), bits(&[]), 1));
        writing.join().unwrap();
        call!(SYS_close, reader);
        assert_eq!(select(&[reader], &[], [0, 0]).0, error(EBADF));
    }),
];
