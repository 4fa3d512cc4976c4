//! Writes the log of a node from a thread of its own.
//!
//! Whatever reads stderr may stall, and a write to its full pipe blocks. So other threads only put
//! their lines into a queue. When that is full, lines are dropped and counted.

use std::io::{self, Write};
use std::sync::atomic::Ordering;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::config::Log;
use crate::logging;
use crate::runtime::sync;

/// Several thousand lines. The thread may hold as much again.
const QUEUE_BYTES_MAX: usize = 1 << 20;
/// How long a process that ends waits for stderr.
const FLUSH_WITHIN: Duration = Duration::from_secs(1);

static QUEUE: Mutex<Queue> = Mutex::new(Queue { lines: Vec::new(), is_writing: false });
static CHANGED: Condvar = Condvar::new();

struct Queue {
    lines: Vec<u8>,
    is_writing: bool,
}

/// Takes one whole line in each call.
struct QueueWriter;

impl Write for QueueWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut queue = lock();
        if queue.lines.len() < QUEUE_BYTES_MAX {
            queue.lines.extend_from_slice(line);
            CHANGED.notify_all();
        } else {
            logging::DROPPED_LINES.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts logging. Call [`flush`] before the process ends.
pub(super) fn start(log: &Log) -> io::Result<()> {
    std::thread::Builder::new().name("log".to_owned()).spawn(write_lines)?;
    logging::init_with(log, || QueueWriter).map_err(io::Error::other)
}

/// Waits a short time until all lines are written. False: stderr is stalled.
pub(super) fn flush() -> bool {
    let is_busy = |queue: &mut Queue| queue.is_writing || !queue.lines.is_empty();
    let waited = CHANGED.wait_timeout_while(lock(), FLUSH_WITHIN, is_busy);
    waited.is_ok_and(|(_, result)| !result.timed_out())
}

fn write_lines() {
    let mut reported = 0;
    loop {
        let lines = take_lines();
        let dropped = logging::dropped_lines();
        if dropped > reported {
            // The queue is empty now, so this line stands where the others are missing.
            tracing::warn!(
                lines = dropped - reported,
                "dropped log lines: stderr did not take them"
            );
            reported = dropped;
        }
        // One at a time, so that they do not mix with those of other processes on the same pipe.
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            if io::stderr().write_all(line).is_err() {
                logging::DROPPED_LINES.fetch_add(1, Ordering::Relaxed);
                // A line about this one would fail too.
                reported += 1;
            }
        }
    }
}

/// Waits for lines, and takes all of them.
fn take_lines() -> Vec<u8> {
    let mut queue = lock();
    queue.is_writing = false;
    CHANGED.notify_all();
    while queue.lines.is_empty() {
        queue = CHANGED.wait(queue).unwrap_or_else(PoisonError::into_inner);
    }
    queue.is_writing = true;
    std::mem::take(&mut queue.lines)
}

fn lock() -> MutexGuard<'static, Queue> {
    sync::lock(&QUEUE)
}
