//! Mutants: bugs that are planted in the node, of which a run may switch on some.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use starling_events::world as events;

use crate::process::ProcessId;
use crate::world;

/// The event of a node that came to the mutant.
pub const REACHED: &str = events::MutantReached::NAME;

/// What a run does with mutants.
#[derive(Clone, Copy)]
enum Mode {
    /// All are off.
    Off,
    /// All are off, and their names are noted.
    Noting,
    /// These are on.
    On(&'static [&'static str]),
    /// The same for code that runs without a world. Those that it comes to are noted.
    OnWithoutWorld(&'static [&'static str]),
}

thread_local! {
    /// Of this run. Each run has a thread of its own, so this ends with the run.
    static MODE: Cell<Mode> = const { Cell::new(Mode::Off) };
    static NOTED: RefCell<BTreeSet<&'static str>> = const { RefCell::new(BTreeSet::new()) };
}

/// Switches on the mutant `name` until the run ends. For the harness, before it starts a node.
/// Commas separate several names, and one name may have commas too.
pub fn switch_on(name: &'static str) {
    MODE.set(Mode::On(names_in(name)));
}

/// Like [`switch_on`], for all code on this thread, which has no world.
pub fn switch_on_without_world(name: &'static str) {
    MODE.set(Mode::OnWithoutWorld(names_in(name)));
}

fn names_in(list: &'static str) -> &'static [&'static str] {
    list.split(',').chain([list]).collect::<Vec<_>>().leak()
}

/// Notes from now on which mutants the run comes to. For the harness.
pub fn note_all() {
    MODE.set(Mode::Noting);
}

/// The mutants that were noted. With another one switched on, the run would be the same.
pub fn noted() -> BTreeSet<&'static str> {
    NOTED.take()
}

/// True if this run has switched on the mutant `name`. Always false in tasks of the harness, which
/// uses the node's code too.
pub fn mutant(name: &'static str) -> bool {
    match MODE.get() {
        Mode::Off => return false,
        Mode::Noting => {
            NOTED.with_borrow_mut(|noted| noted.insert(name));
            return false;
        }
        Mode::On(on) | Mode::OnWithoutWorld(on) if !on.contains(&name) => return false,
        Mode::OnWithoutWorld(_) => {
            NOTED.with_borrow_mut(|noted| noted.insert(name));
            return true;
        }
        Mode::On(_) => {}
    }
    let reached = world::try_with(|w| {
        let process = w.current_alive().filter(|process| *process != ProcessId::HARNESS);
        if let Some(process) = process {
            w.emit(process, events::MutantReached.pack());
        }
        process.is_some()
    });
    reached == Some(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_with_a_comma_is_a_list_or_one_name() {
        switch_on("a,b");
        assert!(matches!(MODE.replace(Mode::Off), Mode::On(["a", "b", "a,b"])));
    }
}
