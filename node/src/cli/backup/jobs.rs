//! Runs the tasks of a backup or restore on several threads, and reports their progress.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use crate::cli::progress::Progress;
use crate::cli::{Failure, note};

/// Time between two updates of the progress line on a terminal.
const TERMINAL_PERIOD: Duration = Duration::from_millis(250);
/// Time between two progress lines in a log.
const LOG_PERIOD: Duration = Duration::from_secs(10);

/// The state that all tasks share.
#[derive(Default)]
pub(in crate::cli) struct Jobs {
    begun: AtomicUsize,
    done: AtomicUsize,
    keys: AtomicU64,
    bytes: AtomicU64,
    failure: OnceLock<Failure>,
}

impl Jobs {
    /// Runs `work` for each task, and stops at the first failure. `what` names the finished tasks
    /// in the progress line, such as "files verified".
    pub(in crate::cli) fn run<T: Sync>(
        threads: u8,
        what: &str,
        tasks: &[T],
        work: impl Fn(&T, &Self) -> Result<(), Failure> + Sync,
    ) -> Result<(), Failure> {
        let jobs = Self::default();
        thread::scope(|scope| {
            // Nothing is sent: the channel closes when the last thread ends.
            let (running, ended) = mpsc::channel::<()>();
            for running in vec![running; threads.into()] {
                scope.spawn(|| {
                    jobs.work_off(tasks, &work);
                    drop(running);
                });
            }
            jobs.report_until(&ended, tasks.len(), what);
        });
        jobs.failure.into_inner().map_or(Ok(()), Err)
    }

    /// Counts a line of a data file. Fails if another task has failed, so that this one stops.
    pub(in crate::cli) fn count(&self, line: &[u8]) -> Result<(), Failure> {
        self.keys.fetch_add(1, Relaxed);
        self.bytes.fetch_add(line.len() as u64, Relaxed);
        self.failure.get().map_or(Ok(()), |_| Err(Failure::unavailable("another task failed")))
    }

    fn work_off<T>(&self, tasks: &[T], work: impl Fn(&T, &Self) -> Result<(), Failure>) {
        while self.failure.get().is_none()
            && let Some(task) = tasks.get(self.begun.fetch_add(1, Relaxed))
        {
            if let Err(failure) = work(task, self) {
                self.failure.get_or_init(|| failure);
                return;
            }
            self.done.fetch_add(1, Relaxed);
        }
    }

    fn report_until(&self, ended: &mpsc::Receiver<()>, total: usize, what: &str) {
        let began = Instant::now();
        let progress = Progress::new();
        let period = if progress.is_shown() { TERMINAL_PERIOD } else { LOG_PERIOD };
        while ended.recv_timeout(period) == Err(RecvTimeoutError::Timeout) {
            let (done, keys) = (self.done.load(Relaxed), self.keys.load(Relaxed));
            let size = self.bytes.load(Relaxed) as f64 / 1e6;
            let rate = size / began.elapsed().as_secs_f64();
            let line =
                format!("{done} of {total} {what}: {keys} keys, {size:.0} MB, {rate:.1} MB/s");
            if progress.is_shown() { progress.show(&line) } else { note(&line) }
        }
    }
}
