//! What the processes of one machine share, from a start of its program to the end of it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::{Rc, Weak};

use starling_world::process::MachineId;

use super::calls;
use super::process::Process;
use super::schedule::Scheduler;

/// The ids of processes and threads. Linux has the same upper end.
const IDS: Range<i32> = 1_000..1 << 22;

pub(super) struct Machine {
    pub(super) calls: calls::Shared,
    pub(super) scheduler: Scheduler,
    processes: RefCell<BTreeMap<i32, Weak<Process>>>,
    /// It goes on after a restart, so the id in a stale pid file is no living process.
    last_id: Rc<Cell<i32>>,
}

impl Machine {
    pub(super) fn new() -> Rc<Self> {
        thread_local! {
            static LAST_IDS: RefCell<BTreeMap<MachineId, Rc<Cell<i32>>>> = RefCell::default();
        }
        let own = starling_world::process::current().machine;
        let last_id = LAST_IDS.with_borrow_mut(|all| Rc::clone(all.entry(own).or_default()));
        Rc::new(Self {
            calls: calls::Shared::default(),
            scheduler: Scheduler::new(),
            processes: RefCell::default(),
            last_id,
        })
    }

    /// An id for a new process or thread.
    pub(super) fn next_id(&self) -> i32 {
        let id = Some(self.last_id.get() + 1).filter(|id| IDS.contains(id));
        self.last_id.set(id.unwrap_or(IDS.start));
        self.last_id.get()
    }

    pub(super) fn add(&self, process: &Rc<Process>) {
        self.processes.borrow_mut().insert(process.id, Rc::downgrade(process));
    }

    /// The living process with this id.
    pub(super) fn process(&self, id: i32) -> Option<Rc<Process>> {
        self.processes.borrow().get(&id).and_then(Weak::upgrade)
    }
}
