//! Tasks on tokio's scheduler.

use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

pub use tokio::task::yield_now;

use tokio::runtime::{Handle, RuntimeFlavor};

/// A thread is busy if two tasks call [`requeue_if_busy`] within this time.
const BUSY_WITHIN: Duration = Duration::from_micros(50);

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
pub struct AbortHandle(tokio::task::AbortHandle);

impl AbortHandle {
    /// Asks the task to stop at its next await. Its values are dropped.
    pub fn abort(&self) {
        self.0.abort();
    }
}

/// Waits for a task's result. Dropping it detaches the task.
#[derive(Debug)]
pub struct JoinHandle<T>(tokio::task::JoinHandle<T>);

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
pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    // Boxed, so that the scheduler's code is compiled once for each output, not for each future.
    let future: Pin<Box<dyn Future<Output = F::Output> + Send>> = Box::pin(future);
    JoinHandle(tokio::task::spawn(future))
}

/// Starts `future` as a detached task, unless the process is ending. Unlike [`spawn`], it may be
/// called in a destructor, which can run after the runtime is gone.
pub fn spawn_if_running(future: impl Future<Output = ()> + Send + 'static) {
    if tokio::runtime::Handle::try_current().is_ok() {
        spawn(future);
    }
}

/// Lets the tasks that are ready run first, if another task has just called this on this thread.
/// Tasks then take the steps before and after the call in batches.
///
/// Unlike [`yield_now`], it waits for no poll of the sockets. A task that is alone goes straight
/// on: to queue it would wake another thread.
#[doc(hidden)]
pub async fn requeue_if_busy() {
    thread_local! {
        static LAST: Cell<Option<(Option<tokio::task::Id>, Instant)>> = const { Cell::new(None) };
    }
    let (task, now) = (tokio::task::try_id(), Instant::now());
    let last = LAST.replace(Some((task, now)));
    let mut waits = last.is_some_and(|(other, at)| other != task && now - at < BUSY_WITHIN);
    std::future::poll_fn(|cx| {
        if !std::mem::take(&mut waits) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Runs `work`, which may block, on another thread.
///
/// # Errors
/// [`Aborted`] if the process is ending.
pub async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Aborted> {
    // Boxed for the same reason as in `spawn`.
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work).await.map_err(|_| Aborted)
}

/// Starts `work`, which may block, on another thread. Unlike [`run_blocking`], it needs no await.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    JoinHandle(tokio::task::spawn_blocking(work))
}

/// Runs `work`, which may block, on the calling thread. Another thread takes over its other tasks.
///
/// The caller gets the result two thread switches sooner than from [`run_blocking`]. But other
/// futures of the same task (in `select!` or `join!`) have to wait.
///
/// # Errors
/// [`Aborted`] if the process is ending.
pub async fn run_in_place<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Aborted> {
    if Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
        return Ok(tokio::task::block_in_place(work));
    }
    // There is only one thread for all tasks.
    run_blocking(work).await
}

/// Runs `main` to its end on `threads` worker threads (0: one a core; 1: the calling thread alone).
///
/// # Errors
/// If the operating system refuses threads or an event queue.
pub fn block_on<F: Future>(threads: usize, main: F) -> std::io::Result<F::Output> {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let threads = if threads == 0 { cores } else { threads };
    let mut builder = if threads == 1 {
        tokio::runtime::Builder::new_current_thread()
    } else {
        tokio::runtime::Builder::new_multi_thread()
    };
    if threads > 1 {
        builder.worker_threads(threads);
    }
    let runtime = builder.enable_all().build()?;
    let output = runtime.block_on(main);
    runtime.shutdown_background();
    Ok(output)
}
