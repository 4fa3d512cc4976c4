//! Lets others run while a thread spins, so that the run still replays.
//!
//! A real timer interrupts a thread that computes for long, at a point that differs from run to
//! run. That alone must have no effect. The thread is then single-stepped for a while. If its
//! registers and operands repeat, it is in a cycle that only another thread can end, and it makes
//! no difference how often it has gone round. It is preempted at a fixed point of that cycle.
//!
//! A loop that counts its rounds never repeats. It is preempted if it has the instruction `pause`
//! and watches memory, or once at the spin limit. Its count then differs from run to run, which the
//! summary says. If a signal then interrupts it, as Go does to a goroutine, it holds nobody up.
//! From then on that loop is preempted at once.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use starling_world::{system, time};

use super::schedule::{self, STALL_MAX};
use super::thread::Thread;
use super::{budget, signals};
use crate::linux::cpu::{self, Pace, Stop};

/// Steps for each tick of computing, which makes that a tenth slower. Both double, up to a limit.
const STEPS_PER_TICK: usize = 64;
const TICKS_MAX: u64 = 512;

/// A loop of at most this many instructions with a `pause` spins, if it has run for that long.
const LOOP_MAX: usize = 64;
const COUNTING_AFTER: Duration = Duration::from_millis(200);

/// The address of the next instruction, and a hash of the registers and its operand.
type State = (u64, u64);

/// The time for which others run beside such a loop, for each 10 ms of real time that it gets.
const TURN: Duration = Duration::from_millis(200);

thread_local! {
    /// The instructions of those loops.
    static INTERRUPTIBLE: RefCell<BTreeSet<Instruction>> = RefCell::default();
}

/// An executable, and an address without what differs between its starts.
type Instruction = (PathBuf, u64);

enum Found {
    /// It computes with these instructions.
    Work(BTreeSet<Instruction>),
    /// The thread is at the fixed point of a cycle with this many instructions.
    Cycle(usize),
    /// It is in a short loop, at a `pause` with this address.
    Pause(u64),
}

/// Runs `t` up to its next call or fault. `None`: it may not run any more.
pub(crate) async fn run(t: &Thread) -> Option<Stop> {
    let mut began = None;
    let stop = run_timed(t, &mut began).await;
    began.inspect(|began| t.stopwatch.add_work(cpu::time().saturating_sub(*began)));
    stop
}

/// Sets `began` to the real time at the first tick since others have last run.
async fn run_timed(t: &Thread, began: &mut Option<Duration>) -> Option<Stop> {
    let limit = t.process.program.spin_limit;
    let (mut ticks, mut waited) = (2, Duration::ZERO);
    let (mut known_pause, mut has_had_chance) = (None, false);
    while t.may_run() {
        match t.enter(Pace::Ticks(ticks)) {
            Stop::Tick => budget::check(t),
            // The guest has restored flags that it saved during a step.
            Stop::Step => continue,
            stop @ (Stop::Call(_) | Stop::Fault(_)) => return Some(stop),
        }
        let computed = cpu::time().saturating_sub(*began.get_or_insert_with(cpu::time));
        match search(t, STEPS_PER_TICK * ticks as usize) {
            Err(stop) => return Some(stop),
            Ok(Found::Cycle(len)) => loop {
                *began = None;
                let before = state(t);
                wait(t, &mut waited, Duration::from_millis(1)).await;
                match t.may_run().then(|| steps(t, len))? {
                    Err(stop) => return Some(stop),
                    Ok(()) if state(t) != before => break waited = Duration::ZERO,
                    Ok(()) => {}
                }
            },
            // If others have not ended it by the limit, it may have a bound of its own.
            Ok(Found::Pause(at))
                if (computed > COUNTING_AFTER || known_pause == Some(at)) && waited <= limit =>
            {
                system::count("leaked_spin_count");
                known_pause = Some(at);
                waited = waited.max(Duration::from_millis(1));
                wait(t, &mut waited, STALL_MAX).await;
            }
            Ok(Found::Work(seen))
                if INTERRUPTIBLE.with_borrow(|known| !known.is_disjoint(&seen)) =>
            {
                waited = waited.max(TURN);
                wait(t, &mut waited, TURN).await;
            }
            Ok(_) if computed < limit => {
                ticks = (2 * ticks).min(TICKS_MAX).min(cpu::ticks(limit - computed));
                continue;
            }
            Ok(found) if !has_had_chance && schedule::can_be_overtaken(t) => {
                system::count("leaked_spin_count");
                has_had_chance = true;
                t.stand_aside(time::sleep(2 * STALL_MAX)).await;
                if let (Found::Work(seen), true) = (found, signals::is_pending(t)) {
                    INTERRUPTIBLE.with_borrow_mut(|known| known.extend(seen));
                }
                signals::deliver(t);
            }
            Ok(_) => fail(t, "computed"),
        }
        (ticks, *began) = (2, None);
    }
    None
}

/// Waits as long again as `waited`, but `most` at most.
async fn wait(t: &Thread, waited: &mut Duration, most: Duration) {
    if *waited > t.process.program.spin_limit + 2 * STALL_MAX {
        fail(t, "waited in a loop");
    }
    system::count("thread_spun");
    let length = (*waited).clamp(Duration::from_micros(4), most);
    *waited += length;
    t.stand_aside(time::sleep(length)).await;
    signals::deliver(t);
}

fn fail(t: &Thread, verb: &str) -> ! {
    t.fail(&format!(
        "spins: a thread has {verb} for {:?} without a system call. If that is no bug, raise \
         {}.",
        t.process.program.spin_limit,
        t.process.program.extras.setting("spin_limit")
    ))
}

fn state(t: &Thread) -> State {
    let (context, memory) = (t.context.borrow(), &t.process.memory);
    let operand = |at| memory.bytes(at, memory.readable(at, 8)).ok();
    let operand = context.access(memory).and_then(|access| operand(access.address));
    (context.pointers()[0], context.hash_with(&operand))
}

/// Runs `count` instructions. The error is a call or a fault.
fn steps(t: &Thread, count: usize) -> Result<(), Stop> {
    (0..count).map(|_| t.enter(Pace::Step)).find(|stop| *stop != Stop::Step).map_or(Ok(()), Err)
}

/// Steps up to `most` times in search of a cycle. The error is a call or a fault.
fn search(t: &Thread, most: usize) -> Result<Found, Stop> {
    let (mut trace, mut last) = (Vec::new(), BTreeMap::new());
    let (mut period, mut matched, mut pauses) = (0, 0, BTreeSet::new());
    // For each address, whether only another thread can change what the loop sees there.
    let mut is_watched = BTreeMap::new();
    for index in 0..most {
        let now = state(t);
        let before = last.insert(now, index);
        if period > 0 && trace[index - period] == now {
            matched += 1;
        } else {
            (period, matched) = (before.map_or(0, |before| index - before), 0);
        }
        // Two equal rounds have stored the same, so memory has stopped changing too.
        if period > 0 && matched == period {
            steps(t, fixed_point(&trace[index - period..]))?;
            return Ok(Found::Cycle(period));
        }
        trace.push(now);
        if let Some(access) = t.context.borrow().access(&t.process.memory) {
            *is_watched.entry(access.address).or_insert(true) &=
                matches!(access.kind, cpu::Kind::Load | cpu::Kind::Atomic);
        }

        pauses.extend(t.context.borrow().is_at_pause(&t.process.memory).then_some(now.0));
        steps(t, 1)?;
    }
    let seen: BTreeSet<u64> = trace.iter().map(|state| state.0).collect();
    let work = || Ok(Found::Work(seen.iter().map(|at| instruction(t, *at)).collect()));
    let may_wait = is_watched.values().any(|is| *is) && schedule::can_be_overtaken(t);
    let Some(pause) = pauses.first().filter(|_| may_wait && seen.len() <= LOOP_MAX) else {
        return work();
    };
    for _ in 0..most {
        if t.context.borrow().pointers()[0] == *pause {
            return Ok(Found::Pause(*pause));
        }
        steps(t, 1)?;
    }
    work()
}

fn instruction(t: &Thread, at: u64) -> Instruction {
    let images = t.process.images.borrow();
    let image = images.iter().rfind(|image| image.addresses.contains(&at));
    (t.process.executable.clone(), at - image.map_or(0, |image| image.shift()))
}

/// The place of the state in `cycle` that is chosen wherever the cycle begins: the least of those
/// that it has least often.
fn fixed_point(cycle: &[State]) -> usize {
    let mut counts = BTreeMap::<State, usize>::new();
    cycle.iter().for_each(|state| *counts.entry(*state).or_default() += 1);
    (0..cycle.len()).min_by_key(|at| (counts[&cycle[*at]], cycle[*at])).unwrap_or(0)
}
