//! Tasks on madsim's executor, which picks the next ready task at random. A panic in any task ends
//! the run.

use std::future::Future;
use std::panic::Location;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use rand::RngExt as _;

pub use madsim::task::yield_now;

use crate::spin;
use crate::time;
use crate::world;

/// Does nothing: in production it only changes the order of tasks, which is random here.
pub async fn requeue_if_busy() {}

/// The task was aborted, or its process is ending.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("task was aborted")]
pub struct Aborted;

impl From<Aborted> for std::io::Error {
    fn from(aborted: Aborted) -> Self {
        Self::other(aborted)
    }
}

/// Aborts a task, but cannot wait for it.
#[derive(Clone, Debug)]
pub struct AbortHandle(madsim::task::AbortHandle);

impl AbortHandle {
    /// Asks the task to stop at its next await. Its values are dropped.
    pub fn abort(&self) {
        self.0.abort();
    }
}

/// Waits for a task's result. Dropping it detaches the task.
#[derive(Debug)]
pub struct JoinHandle<T>(madsim::task::JoinHandle<T>);

impl<T> JoinHandle<T> {
    /// Asks the task to stop at its next await. Its values are dropped.
    pub fn abort(&self) {
        self.0.abort();
    }

    /// Returns a handle with which another task can abort this one.
    pub fn abort_handle(&self) -> AbortHandle {
        AbortHandle(self.0.abort_handle())
    }

    /// True if the task has finished or was aborted.
    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, Aborted>;
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map(|joined| joined.map_err(|_| Aborted))
    }
}

/// Starts `future` as a new task.
#[track_caller]
pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    // Boxed, so that the executor's code is compiled once for each output, not for each future.
    let future: Pin<Box<dyn Future<Output = F::Output> + Send>> = Box::pin(future);
    JoinHandle(madsim::task::spawn(spin::counting_polls(future, Location::caller())))
}

/// Starts `future` as a detached task, unless the process is ending. Unlike [`spawn`], it may be
/// called in a destructor, which can run after the runtime is gone.
pub fn spawn_if_running(future: impl Future<Output = ()> + Send + 'static) {
    if crate::world::try_with(|w| w.current_alive()).flatten().is_some() {
        spawn(future);
    }
}

/// Simulated time of one call of [`run_blocking`], in microseconds.
const BLOCKING_WORK_US: std::ops::Range<u64> = 20..200;

/// Runs `work`, which may block, on another thread. In simulation it takes a fraction of a
/// millisecond. It is done even if the caller drops the future, as in the real world.
///
/// # Errors
/// [`Aborted`] if the process is ending.
pub async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Aborted> {
    spawn_blocking(work).await
}

/// Starts `work`, which may block, on another thread. Unlike [`run_blocking`], it needs no await.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let delay_us = world::with(|w| {
        let process = w.current();
        w.machines[process.machine.0 as usize].rng.random_range(BLOCKING_WORK_US)
    });
    spawn(async move {
        time::sleep(Duration::from_micros(delay_us)).await;
        work()
    })
}

/// Runs `work`, which may block. In simulation it is the same as [`run_blocking`].
///
/// # Errors
/// [`Aborted`] if the process is ending.
pub async fn run_in_place<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Aborted> {
    run_blocking(work).await
}
