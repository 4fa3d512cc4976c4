//! Each kind of endless loop ends its run, and is named.
//!
//! It is one test in a program of its own, since limits and the panic hook belong to the process.
#![cfg(madsim)]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::future::{Future, poll_fn};
use std::hint::black_box;
use std::panic;
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll};
use std::time::Duration;

use starling_world::allocator::Allocator;
use starling_world::trace::Keep;
use starling_world::{Config, event, machine, spin, task, time};
use tokio::sync::Notify;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// Runs `program` on the machine n1. Returns why the run has failed, or an empty text.
fn failure_of(program: impl Future<Output = ()> + Send + 'static) -> String {
    let (tell, told) = mpsc::channel();
    panic::set_hook(Box::new(move |info| {
        tell.send(starling_world::failure(info).unwrap_or_else(|| info.to_string())).unwrap();
    }));
    let main = async {
        machine::start(machine::add("n1", [10, 0, 0, 1]), || program);
        time::sleep(Duration::from_secs(60)).await;
    };
    let config = Config { seed: 1, wall_start_ms: 0, keep_trace: Keep::Nothing };
    drop(panic::catch_unwind(panic::AssertUnwindSafe(|| starling_world::run(config, main))));
    drop(panic::take_hook());
    told.try_recv().unwrap_or_default()
}

#[inline(never)]
fn repeat_for_ever(work: &mut dyn FnMut()) {
    loop {
        black_box(&mut *work)();
    }
}

#[inline(never)]
fn yield_for_ever(cx: &mut Context<'_>) -> Poll<()> {
    cx.waker().wake_by_ref();
    black_box(Poll::Pending)
}

async fn sleep_for_ever(each: Duration) {
    loop {
        time::sleep(each).await;
    }
}

async fn wake_each_other() {
    let play = |own: Arc<Notify>, other: Arc<Notify>| async move {
        loop {
            other.notify_one();
            own.notified().await;
        }
    };
    let (first, second) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    task::spawn(play(first.clone(), second.clone()));
    play(second, first).await;
}

#[track_caller]
fn assert_has(failure: &str, parts: [&str; 2]) {
    assert!(parts.iter().all(|part| failure.contains(part)), "{failure}");
}

#[test]
fn a_loop_ends_the_run_unless_it_lets_time_pass() {
    const STEPS: &str = "a task of n1 spins: 10000 steps";
    let mut limits = spin::Limits::default();
    limits.steps = 10_000;
    spin::limit(limits);
    assert_eq!(failure_of(sleep_for_ever(Duration::from_millis(1))), "");
    let noting = async { repeat_for_ever(&mut || event::note("again", 0, 0)) };
    assert_has(&failure_of(noting), [STEPS, "repeat_for_ever"]);
    assert_has(&failure_of(sleep_for_ever(Duration::ZERO)), [STEPS, "Sleep"]);
    assert_has(&failure_of(poll_fn(yield_for_ever)), [STEPS, "yield_for_ever"]);
    assert_has(&failure_of(wake_each_other()), [STEPS, "spawned at sim/world/tests/spin.rs"]);

    limits.memory_bytes = 32 << 20;
    spin::limit(limits);
    for bytes in [100, 10_000] {
        let mut leak = move || std::mem::forget(black_box(vec![1_u8; bytes]));
        let leaking = async move { repeat_for_ever(&mut leak) };
        assert_has(&failure_of(leaking), ["32 MiB of memory", "repeat_for_ever"]);
    }

    limits.cpu = Duration::from_millis(300);
    spin::limit(limits);
    let computing = async { repeat_for_ever(&mut || {}) };
    assert_has(&failure_of(computing), ["300ms of CPU time", "repeat_for_ever"]);
}
