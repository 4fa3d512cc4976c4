//! The way into the kernel and back: runs a thread, and answers its calls and its faults.

use std::future::poll_fn;
use std::task::Poll;

use rand::Rng as _;
use starling_world::system;

use super::table;
use crate::linux::cpu::{Fault, Stop};
use crate::linux::task::stopwatch;
use crate::linux::task::thread::Thread;
use crate::linux::task::{budget, output, refusals, schedule, signals, spin, tally};
use crate::linux::time::clocks;
use crate::linux::{Error, NOT_SIMULATED};

/// Calls without a wait after which a thread pauses, so that time passes for one that polls.
const CALLS_BEFORE_PAUSE: u32 = 256;

/// A patch costs as much as a few signals, so only a call that has trapped this often gets one.
const TRAPS_BEFORE_PATCH: u8 = 8;

pub(super) async fn run(t: &Thread) {
    let process = &*t.process;
    while !t.has_ended.get() && !process.has_ended() {
        if signals::stopped_by(process).is_some() {
            let is_over = || signals::stopped_by(process).is_none() || process.has_ended();
            poll_fn(|_| if is_over() { Poll::Ready(()) } else { Poll::Pending }).await;
            signals::deliver(t);
            continue;
        }
        let stop = match schedule::run_window(t).await {
            None => spin::run(t).await,
            stop => stop,
        };
        t.calls.set(t.calls.get() + 1);
        match stop {
            Some(Stop::Call(has_trapped)) => call(t, has_trapped).await,
            Some(Stop::Fault(fault)) => handle_fault(t, fault).await,
            Some(Stop::Step | Stop::Tick) | None => {}
        }
    }
}

async fn call(t: &Thread, has_trapped: bool) {
    let (number, arguments) = t.context.borrow().call();
    if has_trapped && t.process.state.count_trap(number) >= TRAPS_BEFORE_PATCH {
        t.context.borrow().patch(&t.process.memory, &t.process.stubs.borrow());
    }
    output::end_panic(t, number);
    budget::at_call(t, number);
    // malloc may hold a spin lock while it maps memory.
    let limit = CALLS_BEFORE_PAUSE * if schedule::maps_memory(number) { 256 } else { 1 };
    if t.calls.get() > limit {
        t.pause().await;
    }
    if stopwatch::is_reading(t, number) {
        stopwatch::before_reading(t).await;
    }
    if let Some(preemption) = schedule::at_call(t, number, None) {
        preemption.of(t).await;
        // The signal has come before the call, so it does not interrupt it.
        if signals::is_pending(t) && t.context.borrow().follows_call(&t.process.memory) {
            t.context.borrow_mut().repeat(number);
            return signals::deliver(t);
        }
    }
    if t.process.has_ended() || t.has_ended.get() {
        return;
    }
    t.charge();
    refusals::expire(&t.process);
    t.is_in_call.set(true);
    let is_of_task = t.process.program.extras.task.is_some();
    if is_of_task {
        tally::count(t, number, arguments);
    }
    let answer = table::answer(t, number, arguments).await;
    if is_of_task {
        tally::end_call(t, &answer);
    }
    t.is_in_call.set(false);
    if !system::is_alive() {
        return t.has_ended.set(true);
    }
    if t.process.program.prints_calls {
        let line = table::line(t, number, arguments, &answer);
        system::print("stderr", || line);
    }
    let result = match answer {
        Ok(result) => result,
        Err(Error::Errno(number)) => i64::from(-number).cast_unsigned(),
        Err(Error::Withheld(number, feature)) => {
            refusals::note(&t.process, feature);
            i64::from(-number).cast_unsigned()
        }
        Err(Error::Unsupported(form)) => {
            system::count(NOT_SIMULATED);
            t.fail(&format!(
                "made a system call that is not simulated: {}{form}. Turn off the feature that \
                 needs it, or add the call to starling-guest (see sim/docs/guest-kernel.md).",
                table::name(number)
            ))
        }
    };
    t.context.borrow_mut().set_result(result);
    signals::after_call(t, number, arguments, result);
    if let Some(preemption) = schedule::at_call(t, number, Some(result)) {
        preemption.of(t).await;
        signals::deliver(t);
    }
}

async fn handle_fault(t: &Thread, fault: Fault) {
    if t.context.borrow().is_at_time_stamp(&t.process.memory) {
        stopwatch::before_reading(t).await;
    }
    let (memory, now) = (&t.process.memory, || clocks::reading(libc::CLOCK_MONOTONIC));
    let random = || t.process.rng.borrow_mut().next_u64();
    let is_emulated = [libc::SIGSEGV, libc::SIGILL].contains(&fault.signal)
        && t.context.borrow_mut().emulate(memory, || now().as_nanos() as u64, random);
    if !is_emulated {
        signals::fault(t, fault);
    }
    // A loop may wait for the time stamp counter.
    if t.calls.get() > CALLS_BEFORE_PAUSE {
        t.pause().await;
        signals::deliver(t);
    }
}
