//! Rare paths of a server that a run takes more often.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt as _;
use starling_events::Packed;

use crate::process::ProcessId;
use crate::rng::{self, Rng};
use crate::{time, world};

thread_local! {
    /// Those that this run has switched on, each with its generator. Each run has a thread of its
    /// own, so this ends with the run.
    static ON: RefCell<BTreeMap<&'static str, Rng>> = const { RefCell::new(BTreeMap::new()) };
    /// The same as knobs. A reseed does not change them.
    static KNOBS: RefCell<Vec<Knob>> = const { RefCell::new(Vec::new()) };
}

struct Knob {
    name: &'static str,
    number: u32,
    is_used: bool,
}

/// Switches on the path `name` until the run ends. For the harness, before it starts a node.
pub fn switch_on(name: &'static str) {
    switch_on_without_world(name, world::with(|w| w.seed));
}

/// Like [`switch_on`], on a thread that has no world. Only knobs work there.
pub fn switch_on_without_world(name: &'static str, seed: u64) {
    let number = rng::stream(seed, name, &[]).random();
    KNOBS.with_borrow_mut(|knobs| knobs.push(Knob { name, number, is_used: false }));
    ON.with_borrow_mut(|on| on.insert(name, rng::stream(seed, name, &[])));
}

/// While it lives, no path is taken. Knobs stay as they are.
#[doc(hidden)]
#[derive(Debug)]
pub struct Suspension(BTreeMap<&'static str, Rng>);

/// Switches all paths off for a while, as for a measurement.
#[doc(hidden)]
pub fn suspend() -> Suspension {
    Suspension(ON.take())
}

impl Drop for Suspension {
    fn drop(&mut self) {
        ON.set(std::mem::take(&mut self.0));
    }
}

pub(crate) fn reseed(seed: u64) {
    ON.with_borrow_mut(|on| {
        on.iter_mut().for_each(|(name, own)| *own = rng::stream(seed, name, &[]))
    });
}

/// True if this run takes the path `name` although nothing asks for it: in a run that has switched
/// it on, one time of four. Always false in tasks of the harness.
pub fn path(name: &'static str) -> bool {
    draw(name).is_some()
}

/// Waits a moment if this run does so at the place `name`: up to 30 milliseconds.
pub async fn pause(name: &'static str) {
    if let Some(number) = draw(name) {
        let most_us = 1 << (number % 16);
        time::sleep(Duration::from_micros(most_us)).await;
    }
}

/// A random number that is the same throughout a run, if the run has switched `name` on.
pub fn knob(name: &'static str) -> Option<u32> {
    let (number, was_used) = KNOBS.with_borrow_mut(|knobs| {
        let knob = knobs.iter_mut().find(|knob| knob.name == name)?;
        Some((knob.number, std::mem::replace(&mut knob.is_used, true)))
    })?;
    if !was_used {
        crate::event::note(name, 0, 0);
    }
    Some(number)
}

/// A random number if the path is taken.
fn draw(name: &'static str) -> Option<u32> {
    let number: u32 = ON.with_borrow_mut(|on| on.get_mut(name).map(|rng| rng.random()))?;
    let taken = number.is_multiple_of(4);
    let is_node = world::try_with(|w| {
        let process = w.current_alive().filter(|process| *process != ProcessId::HARNESS);
        if let Some(process) = process.filter(|_| taken) {
            w.emit(process, Packed { name, numbers: [0, 0] });
        }
        process.is_some()
    });
    (taken && is_node == Some(true)).then_some(number / 4)
}
