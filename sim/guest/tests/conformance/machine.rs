//! Rare futex calls, priorities, the processor, and the calls that programs only probe.

use std::arch::x86_64::__cpuid_count;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::SystemTime;

use libc::*;

use crate::{Row, error};

pub(crate) fn is_guest() -> bool {
    std::env::var("HOSTNAME").is_ok_and(|name| name == "rows-1")
}

pub(crate) const ROWS: &[Row] = &[
    ("a thread has the usual policy, and may lower its priority", || {
        let (mut priority, mut times) = (9, [0u64; 4]);
        assert_eq!((call!(SYS_sched_getparam, 0, &raw mut priority), priority), (0, 0));
        assert_eq!(call!(SYS_sched_setparam, 0, [5].as_ptr()), error(EINVAL));
        assert_eq!(call!(SYS_sched_setscheduler, 0, SCHED_BATCH, [0].as_ptr()), 0);
        assert_eq!(call!(SYS_sched_getscheduler, 0), i64::from(SCHED_BATCH));
        assert_eq!(call!(SYS_sched_get_priority_min, SCHED_FIFO), 1);
        assert_eq!(call!(SYS_sched_get_priority_max, SCHED_FIFO), 99);
        assert_eq!(call!(SYS_sched_get_priority_max, 77), error(EINVAL));
        assert_eq!(call!(SYS_sched_rr_get_interval, 0, times.as_mut_ptr()), 0);
        assert_eq!(call!(SYS_setpriority, PRIO_PROCESS, 0, 19), 0);
        assert_eq!(call!(SYS_getpriority, PRIO_PROCESS, 0), 1);
        assert_eq!(call!(SYS_ioprio_set, 1, 0, 2 << 13 | 7), 0);
        assert!(call!(SYS_ioprio_get, 1, 0) >= 0 && call!(SYS_times, times.as_mut_ptr()) > 0);
        assert!(call!(SYS_personality, u32::MAX) >= 0);
        assert_eq!([call!(SYS_munlockall), call!(SYS_mlockall, 0)], [0, error(EINVAL)]);
    }),
    ("waiters move to another futex, and one call changes a word and wakes them", || {
        static WORDS: [AtomicU32; 2] = [const { AtomicU32::new(0) }; 2];
        let [first, second] = WORDS.each_ref().map(|word| word.as_ptr() as usize);
        let waiter = std::thread::spawn(move || call!(SYS_futex, first, FUTEX_WAIT, 0, 0));
        let requeue =
            |expected: u32| call!(SYS_futex, first, FUTEX_CMP_REQUEUE, 0, 1, second, expected);
        assert_eq!(requeue(1), error(EAGAIN));
        while requeue(0) == 0 {
            std::thread::yield_now();
        }
        assert_eq!(call!(SYS_futex, first, FUTEX_WAKE, 1), 0);
        let add_five = FUTEX_OP(FUTEX_OP_ADD, 5, FUTEX_OP_CMP_EQ, 0);
        assert_eq!(call!(SYS_futex, first, FUTEX_WAKE_OP, 1, 1, second, add_five), 1);
        assert_eq!((waiter.join().unwrap(), WORDS[1].load(Ordering::SeqCst)), (0, 5));
    }),
    ("processor time stands still in a sleep, and an empty set of processors is refused", || {
        let computed_ns = || {
            let mut time = [0u64; 2];
            call!(SYS_clock_gettime, CLOCK_THREAD_CPUTIME_ID, time.as_mut_ptr());
            time[0] * 1_000_000_000 + time[1]
        };
        let before = computed_ns();
        std::thread::sleep(std::time::Duration::from_millis(50));
        assert!((1..40_000_000).contains(&(computed_ns() - before)));
        assert_eq!(call!(SYS_sched_setaffinity, 0, 8, [0u64].as_ptr()), error(EINVAL));
        assert_eq!(call!(SYS_sched_getaffinity, -1i32, 512, [0u64; 64].as_mut_ptr()), error(ESRCH));
    }),
    ("capget names its version", || {
        let (mut header, mut sets) = ([0u32; 2], [7u32; 6]);
        assert_eq!((call!(SYS_capget, header.as_mut_ptr(), 0), header[0]), (0, 0x2008_0522));
        assert_eq!(call!(SYS_capget, header.as_mut_ptr(), sets.as_mut_ptr()), 0);
        assert!(!is_guest() || sets == [0; 6]);
    }),
    ("a guest learns nothing of the host's processor or clock", || {
        if !is_guest() {
            return;
        }
        assert_eq!(call!(SYS_get_mempolicy, 0, 0, 0, 0, 0), error(ENOSYS));
        assert_eq!(call!(SYS_acct, 0), error(EPERM));
        // SAFETY: it only reads numbers.
        assert_eq!(unsafe { getauxval(AT_HWCAP2) }, 0);
        // Only newer versions of Rust declare it safe.
        let cpuid: unsafe fn(u32, u32) -> _ = __cpuid_count;
        // SAFETY: each x86-64 processor has this instruction.
        assert_eq!(unsafe { cpuid(0x8000_0002, 0) }.eax, u32::from_le_bytes(*b"Star"));
        assert!(!is_x86_feature_detected!("rdrand") && !is_x86_feature_detected!("rdseed"));
        if std::env::var("HAS_VSYSCALL").unwrap() == "true" {
            // SAFETY: the kernel has `time` at this address.
            let time: extern "C" fn(usize) -> u64 =
                unsafe { std::mem::transmute(0xffff_ffff_ff60_0400usize) };
            assert!(time(0).abs_diff(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()) < 5);
        }
    }),
];

/// For the simulator: true if the kernel has the vsyscall page.
pub(crate) fn has_vsyscall() -> bool {
    std::fs::read_to_string("/proc/self/maps").unwrap().contains("[vsyscall]")
}

#[test]
fn the_summary_lists_the_probed_calls() {
    let (text, _) = crate::common::command("rows_pass_in_the_world", "sweep -v --seeds 1..2");
    let list = text.split_once("\nprobed ").expect(&text).1;
    assert!(list.contains("acct") && list.contains("get_mempolicy"), "{text}");
}
