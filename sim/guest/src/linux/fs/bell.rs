//! How a change of readiness gets around.

use std::collections::VecDeque;
use std::sync::Weak;
use std::sync::{Arc, MutexGuard};
use std::task::{Wake, Waker};

use std::sync::Mutex;

use starling_world::sync::lock;

/// Rings when a device may have become ready. It wakes threads, and rings the bells of the epoll
/// instances that watch the device. The world rings it as a [`Waker`].
#[derive(Clone)]
pub(crate) struct Bell {
    listeners: Arc<Listeners>,
    waker: Waker,
}

/// The lock is here because a waker must be `Sync`.
#[derive(Default)]
struct Listeners(Mutex<Lists>);

#[derive(Default)]
struct Lists {
    threads: Vec<Waker>,
    /// Each epoll instance, with the descriptor under which it watches.
    epolls: Vec<(Weak<Listeners>, i32)>,
    /// Of an epoll instance: the descriptors whose bells have rung, oldest first.
    rung: VecDeque<i32>,
}

impl Default for Bell {
    fn default() -> Self {
        let listeners = Arc::<Listeners>::default();
        Self { waker: Arc::clone(&listeners).into(), listeners }
    }
}

impl Bell {
    pub(crate) fn ring(&self) {
        self.waker.wake_by_ref();
    }

    /// For the world, which then rings it.
    pub(crate) fn context(&self) -> std::task::Context<'_> {
        std::task::Context::from_waker(&self.waker)
    }

    /// Wakes `waker` at the next ring.
    pub(crate) fn listen(&self, waker: &Waker) {
        let threads = &mut self.listeners.lock().threads;
        if !threads.iter().any(|known| known.will_wake(waker)) {
            threads.push(waker.clone());
        }
    }

    /// True if the next ring wakes the task of `waker`, also through an epoll instance.
    pub(crate) fn wakes(&self, waker: &Waker) -> bool {
        self.listeners.wakes(waker)
    }

    /// Tells `epoll` of each ring under this `number`, or stops that.
    pub(super) fn set_watched(&self, epoll: &Bell, number: i32, is_watched: bool) {
        let (epolls, epoll) = (&mut self.listeners.lock().epolls, Arc::downgrade(&epoll.listeners));
        epolls.retain(|known| {
            known.0.strong_count() > 0 && !(known.0.ptr_eq(&epoll) && known.1 == number)
        });
        epolls.extend(is_watched.then_some((epoll, number)));
    }

    /// Of an epoll instance: notes that `number` may be ready, and rings.
    pub(super) fn ring_for(&self, number: i32) {
        self.listeners.ring_for(number);
    }

    /// Of an epoll instance: the descriptors that may be ready.
    pub(super) fn rung<T>(&self, change: impl FnOnce(&mut VecDeque<i32>) -> T) -> T {
        change(&mut self.listeners.lock().rung)
    }
}

impl Listeners {
    fn lock(&self) -> MutexGuard<'_, Lists> {
        lock(&self.0)
    }

    fn wakes(&self, waker: &Waker) -> bool {
        let lists = self.lock();
        let mut epolls = lists.epolls.iter().filter_map(|(epoll, _)| epoll.upgrade());
        lists.threads.iter().any(|known| known.data() == waker.data())
            || epolls.any(|epoll| epoll.wakes(waker))
    }

    fn ring(&self) {
        let mut lists = self.lock();
        lists.threads.drain(..).for_each(Waker::wake);
        // No epoll instance watches itself, not through another one either.
        for (epoll, number) in &lists.epolls {
            epoll.upgrade().inspect(|epoll| epoll.ring_for(*number));
        }
    }

    fn ring_for(&self, number: i32) {
        let mut lists = self.lock();
        if !lists.rung.contains(&number) {
            lists.rung.push_back(number);
        }
        drop(lists);
        self.ring();
    }
}

impl Wake for Listeners {
    fn wake(self: Arc<Self>) {
        self.ring();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.ring();
    }
}

/// The events whose conditions hold.
pub(crate) fn events<const N: usize>(all: [(bool, i32); N]) -> i32 {
    all.into_iter().filter(|(holds, _)| *holds).fold(0, |sum, (_, event)| sum | event)
}
