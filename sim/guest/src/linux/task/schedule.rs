//! Preemption: where a thread lets others run although it need not wait, and for how long.
//!
//! Each start of a machine draws a [`Style`], as rr's chaos mode does. Before and after each call a
//! thread may be *switched* out while others can run, or *stalled* for up to half a second. With
//! priorities, as in PCT, some threads lag behind the others at every call.
//!
//! Between calls there is no counter of instructions to rely on. So after some calls a thread runs
//! a *window* of single steps, and may be stalled there before it stores to shared memory. An
//! instruction such as `inc [x]` is stalled between its load and its store. A call after which a
//! window has met an *update*, a store to an address that it has read, gets more windows.
//!
//! Frequent places are chosen less often, so that idle loops do not use up the [`Budgets`]. These
//! bound the processor time for steps, and keep a machine at nine tenths of its speed or more.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use rand::RngExt as _;
use starling_events::world as events;
use starling_world::process::{self, MachineId};
use starling_world::{event, rng, system, task, time};

use super::thread::Thread;
use super::{output, signals, timers};
use crate::linux::cpu::{Access, Kind, Pace, Stop};

pub(super) const STALL_MAX: Duration = Duration::from_millis(512);

/// The probability of a stall at the first visit to a place: a call, an update, an atomic
/// instruction, and another store. The C library counts as correct, so its updates are others.
const STALL_AT_CALL: f64 = 0.125;
const STALL_AT_UPDATE: f64 = 0.7;
const STALL_AT_ATOMIC: f64 = 0.5;
const STALL_AT_STORE: f64 = 0.02;

/// The longest window. Others are shorter by a power of two.
const STEPS_MAX: u64 = 8_192;

/// A thread gets a new priority at one of this many calls.
const CALLS_OF_PRIORITY: u32 = 256;

/// The counts of places share this many counters.
const PLACES: u64 = 4_093;

/// How the threads of a machine are disturbed.
struct Style {
    /// The probability of a switch at each call.
    switches: f64,
    has_priorities: bool,
    /// Stalls last from an eighth of this up to all of it. Zero: there are none.
    stall_us: u64,
    /// With windows, only stores get stalls.
    has_windows: bool,
}

/// What is known about a call or a store.
#[derive(Clone, Copy, Default)]
struct Place {
    visits: u32,
    /// The most steps after this call at which a window has met an update. 0: none has.
    update_steps: u64,
}

/// A token bucket that may go into debt, so that large amounts get their turn too.
struct Budget {
    per_second: i64,
    most: i64,
    /// The balance, at this time of the run.
    left: Cell<(i64, u64)>,
}

impl Budget {
    const fn new(per_second: i64, most: i64) -> Self {
        Self { per_second, most, left: Cell::new((most, 0)) }
    }

    /// Takes `amount`, unless nothing is left.
    fn take(&self, amount: u64) -> bool {
        let (now_ms, (left, then_ms)) = (starling_world::now() / 1_000_000, self.left.get());
        let earned = |ms: u64| ms as i64 * self.per_second / 1_000;
        let left = (left + earned(now_ms) - earned(then_ms)).min(self.most);
        self.left.set((left - if left > 0 { amount as i64 } else { 0 }, now_ms));
        left > 0
    }

    fn give_back(&self, amount: u64) {
        let (left, then_ms) = self.left.get();
        self.left.set((left + amount as i64, then_ms));
    }
}

/// What a machine may spend. A restart does not renew it.
struct Budgets {
    stall_us: Budget,
    steps: Budget,
}

/// What the threads of one machine share.
pub(crate) struct Scheduler {
    rng: RefCell<rng::Rng>,
    style: Style,
    budgets: Rc<Budgets>,
    places: RefCell<Vec<Place>>,
    /// The number of calls so far.
    calls: Cell<u64>,
    /// Each thread holds a clone.
    threads: Rc<()>,
}

impl Scheduler {
    pub(crate) fn new() -> Self {
        thread_local! {
            static BUDGETS: RefCell<BTreeMap<MachineId, Rc<Budgets>>> = RefCell::default();
        }
        let fresh = || Budgets {
            stall_us: Budget::new(100_000, 300_000),
            // A step costs about 7 µs of real time.
            steps: Budget::new(400, 4_000),
        };
        let budgets = BUDGETS.with_borrow_mut(|all| {
            Rc::clone(all.entry(process::current().machine).or_insert_with(|| fresh().into()))
        });
        let mut rng = rng::fork("preemption");
        let (longest, has_windows) = (STALL_MAX.as_micros() as u64, rng.random());
        let stalls = [0, longest / 128, longest / 8, longest, longest];
        let style = Style {
            switches: [0.0, 1.0 / 64.0, 0.125, 0.5][rng.random_range(0..4)],
            has_priorities: rng.random_ratio(1, 3),
            stall_us: stalls[rng.random_range(if has_windows { 2..5 } else { 0..4 })],
            has_windows,
        };
        Self {
            rng: rng.into(),
            style,
            budgets,
            places: vec![Place::default(); PLACES as usize].into(),
            calls: Cell::new(0),
            threads: Rc::default(),
        }
    }

    /// The state for a new thread.
    pub(crate) fn admit(&self) -> OfThread {
        let _counted = Rc::clone(&self.threads);
        OfThread { lag: self.lag().into(), window: Cell::new(None), _counted }
    }

    /// True if the machine has more than one thread.
    fn has_rivals(&self) -> bool {
        Rc::strong_count(&self.threads) > 2
    }

    fn happens(&self, probability: f64) -> bool {
        probability > 0.0 && self.rng.borrow_mut().random_bool(probability.min(1.0))
    }

    /// A number from `most >> doublings` to `most`, each doubling as likely as the others.
    fn spread(&self, most: u64, doublings: u32) -> u64 {
        let rng = &mut *self.rng.borrow_mut();
        let high = most >> rng.random_range(0..doublings);
        rng.random_range(high / 2..=high)
    }

    fn lag(&self) -> u64 {
        if self.style.has_priorities { 8 * self.rng.borrow_mut().random_range(0..4) } else { 0 }
    }

    fn place<T>(&self, key: u64, change: impl FnOnce(&mut Place) -> T) -> T {
        change(&mut self.places.borrow_mut()[(key % PLACES) as usize])
    }

    /// Counts a visit to a place. Returns 1 for the first, and ever less for later ones.
    fn novelty(&self, key: u64) -> f64 {
        self.place(key, |place| {
            place.visits = place.visits.saturating_add(1);
            f64::from(place.visits).sqrt().recip()
        })
    }

    /// A window that explores what follows the call `key`, or one that reaches a known update.
    fn window(&self, key: u64, novelty: f64) -> Option<Window> {
        let known = self.place(key, |place| place.update_steps);
        let steps = if self.happens(novelty * novelty) {
            self.spread(STEPS_MAX, 5)
        } else {
            (known > 0 && self.happens(2.0 * novelty)).then_some(known)?
        };
        self.budgets.steps.take(steps).then_some(Window { key, steps })
    }

    /// The length of a stall, if the style has them and the budget allows one.
    fn stall(&self, t: &Thread) -> Option<Preemption> {
        let length_us = (self.style.stall_us > 0).then(|| self.spread(self.style.stall_us, 3))?;
        self.budgets.stall_us.take(length_us).then(|| {
            let stalled =
                events::ThreadStalled { thread: t.id.cast_unsigned(), us: length_us }.pack();
            event::note(stalled.name, stalled.numbers[0], stalled.numbers[1]);
            Preemption::Stall(Duration::from_micros(length_us))
        })
    }
}

/// How a thread lets others run.
#[derive(Clone, Copy)]
pub(crate) enum Preemption {
    /// For up to this many turns of the executor, while other threads of the machine make calls.
    Switch(u64),
    Stall(Duration),
}

impl Preemption {
    pub(crate) async fn of(self, t: &Thread) {
        let turns = match self {
            Self::Stall(length) => return t.stand_aside(time::sleep(length)).await,
            Self::Switch(turns) => turns,
        };
        let (calls, mut idle) = (&t.process.machine.scheduler.calls, 0);
        for _ in 0..turns {
            let before = calls.get();
            t.stand_aside(task::yield_now()).await;
            // The executor picks at random, so one turn may miss a thread that can run.
            idle = if calls.get() == before { idle + 1 } else { 0 };
            if idle == 2 {
                break;
            }
        }
    }
}

/// Single steps after the call `key`. The next call ends them.
#[derive(Clone, Copy)]
struct Window {
    key: u64,
    steps: u64,
}

pub(crate) struct OfThread {
    /// Its priority: the turns for which others may run after each of its calls.
    lag: Cell<u64>,
    window: Cell<Option<Window>>,
    _counted: Rc<()>,
}

/// True if another thread, or the handler of a signal, could run while `t` stands still.
pub(super) fn can_be_overtaken(t: &Thread) -> bool {
    let process = &t.process;
    process.machine.scheduler.has_rivals()
        || timers::is_any_set(process)
        || signals::has_handler(process, process.stop_signal())
}

/// The scheduler of `t`, if it may preempt it now.
fn scheduler(t: &Thread) -> Option<&Scheduler> {
    let scheduler = &t.process.machine.scheduler;
    let is_exempt = !t.process.program.is_preempted || output::is_panicking(&t.process);
    (can_be_overtaken(t) && !is_exempt && !t.has_ended.get()).then_some(scheduler)
}

/// How `t` is preempted at the call `number`: before it, or after it has ended with
/// `result`. It may also get a window.
pub(crate) fn at_call(t: &Thread, number: u64, result: Option<u64>) -> Option<Preemption> {
    let scheduler = scheduler(t)?;
    scheduler.calls.set(scheduler.calls.get() + 1);
    let (style, own) = (&scheduler.style, &t.schedule);
    // The depth of the stack tells the callers of one function of libc apart.
    let [at, stack, _] = t.context.borrow().pointers();
    let outcome = result.map_or(0, |result| result.cast_signed().signum() + 2).cast_unsigned();
    let key = at ^ (stack & 0xfff) << 48 ^ number << 36 ^ outcome << 60;
    let novelty = scheduler.novelty(key);
    let mut turns = if scheduler.happens(style.switches) { scheduler.spread(32, 5) } else { 0 };
    if result.is_some() {
        if style.has_priorities && scheduler.happens(f64::from(CALLS_OF_PRIORITY).recip()) {
            own.lag.set(scheduler.lag());
        }
        turns += own.lag.get();
        // The steps of the dynamic linker depend on all libraries of the host.
        let has_window = style.has_windows && !t.is_in_linker();
        own.window.set(has_window.then(|| scheduler.window(key, novelty)).flatten());
    }
    // malloc may hold a spin lock while it maps memory, and finding a spin costs real time.
    if maps_memory(number) && !unmaps_shared_pages(t, number) {
        return None;
    }
    let may_stall = !style.has_windows && scheduler.happens(STALL_AT_CALL * novelty);
    let stall = may_stall.then(|| scheduler.stall(t)).flatten();
    stall.or_else(|| (turns > 0).then_some(Preemption::Switch(turns)))
}

/// Runs the window of `t`, if it has one. Returns why it stopped, unless the window is over.
pub(crate) async fn run_window(t: &Thread) -> Option<Stop> {
    let Window { key, steps } = t.schedule.window.take()?;
    let (scheduler, mut read) = (&t.process.machine.scheduler, BTreeSet::new());
    for step in 1..=steps {
        let access = t.context.borrow().access(&t.process.memory).filter(|one| !one.is_private);
        let probability = access.map_or(0.0, |access| probability(t, access, &mut read));
        if probability > STALL_AT_STORE {
            scheduler.place(key, |place| place.update_steps = place.update_steps.max(step));
        }
        let chosen = preemption(t, probability);
        let stop = match (access.map(|access| (access.address, access.kind)), chosen) {
            (Some((address, Kind::Update(len))), Some(preemption)) => {
                split(t, address, len, preemption).await
            }
            (_, Some(preemption)) => {
                preemption.of(t).await;
                t.may_run().then(|| t.enter(Pace::Step))?
            }
            (_, None) => t.enter(Pace::Step),
        };
        if stop == Stop::Step && chosen.is_some() {
            signals::deliver(t);
        }
        if stop != Stop::Step || !t.may_run() {
            scheduler.budgets.steps.give_back(steps - step);
            return Some(stop);
        }
    }
    None
}

/// The probability of a stall at the first visit to this access. `read` has the loads before it.
fn probability(t: &Thread, access: Access, read: &mut BTreeSet<u64>) -> f64 {
    let is_in_libc = || {
        let (at, images) = (t.context.borrow().pointers()[0], t.process.images.borrow());
        let image = images.iter().rfind(|image| image.addresses.contains(&at));
        let name = image.and_then(|image| image.path.file_name()?.to_str()).unwrap_or_default();
        name.starts_with("libc.so") || name.starts_with("ld-linux") || name == super::loader::MUSL
    };
    match access.kind {
        Kind::Load => {
            read.insert(access.address);
            0.0
        }
        Kind::Store if !read.contains(&access.address) => STALL_AT_STORE,
        Kind::Atomic => STALL_AT_ATOMIC / if is_in_libc() { 4.0 } else { 1.0 },
        Kind::Store | Kind::Update(_) if is_in_libc() => STALL_AT_STORE,
        Kind::Store | Kind::Update(_) => STALL_AT_UPDATE,
    }
}

/// How `t` is preempted at its next instruction.
fn preemption(t: &Thread, probability: f64) -> Option<Preemption> {
    let scheduler = scheduler(t).filter(|_| probability > 0.0)?;
    let novelty = scheduler.novelty(t.context.borrow().pointers()[0]);
    scheduler.happens(probability * novelty).then_some(())?;
    system::count("thread_preempted");
    scheduler.stall(t).or_else(|| Some(Preemption::Switch(scheduler.spread(32, 5))))
}

/// Runs an instruction that updates `len` bytes, and holds its store back meanwhile.
async fn split(t: &Thread, address: u64, len: usize, preemption: Preemption) -> Stop {
    let memory = &t.process.memory;
    let (before, stop) = (memory.bytes(address, len), t.enter(Pace::Step));
    if let (Ok(before), Stop::Step, Ok(after)) = (before, stop, memory.bytes(address, len))
        && memory.write_bytes(address, &before).is_ok()
    {
        preemption.of(t).await;
        // Another thread may have unmapped it.
        memory.write_bytes(address, &after).ok();
    }
    stop
}

/// No allocator does that.
fn unmaps_shared_pages(t: &Thread, number: u64) -> bool {
    let at = t.context.borrow().call().1[0];
    number as i64 == libc::SYS_munmap
        && t.process.memory.regions(at..at.saturating_add(1)).iter().any(|one| one.is_shared)
}

pub(crate) fn maps_memory(number: u64) -> bool {
    use libc::{SYS_brk, SYS_madvise, SYS_mmap, SYS_mprotect, SYS_mremap, SYS_munmap};
    [SYS_mmap, SYS_munmap, SYS_mprotect, SYS_madvise, SYS_mremap, SYS_brk]
        .contains(&(number as i64))
}
