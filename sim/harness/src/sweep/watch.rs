//! Samples a child's run through shared memory, to tell a slow run from one that is stuck.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use crate::output::plain;
use crate::report::{Report, Verdict};

/// As in `starling_world::pulse`: the simulated time, and the name of what runs.
type Cells = (AtomicU64, [AtomicU64; 8]);

pub(super) struct Watch {
    cells: *mut Cells,
    reached_ns: u64,
    advanced: Instant,
    /// How often each thread was found running.
    samples: BTreeMap<String, u64>,
}

impl Watch {
    pub(super) fn new() -> io::Result<Self> {
        let (rights, flags) =
            (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED | libc::MAP_ANONYMOUS);
        // SAFETY: the kernel chooses free addresses.
        let cells =
            unsafe { libc::mmap(std::ptr::null_mut(), size_of::<Cells>(), rights, flags, -1, 0) };
        if cells == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        Ok(Self {
            cells: cells.cast(),
            reached_ns: 0,
            advanced: Instant::now(),
            samples: BTreeMap::new(),
        })
    }

    /// Starts a child whose runs this watches.
    pub(super) fn fork(&self, job: impl FnOnce() -> Vec<u8>) -> io::Result<super::Child> {
        super::process::fork(|| {
            // SAFETY: a child never returns from here, so its copy of the mapping stays.
            #[cfg(madsim)]
            starling_world::pulse::attach(unsafe { &*self.cells });
            crate::confinement::enter(None);
            job()
        })
    }

    pub(super) fn sample(&mut self) {
        // SAFETY: the mapping lives as long as `self`, and any bits are valid atomics.
        let (time, words) = unsafe { &*self.cells };
        if std::mem::replace(&mut self.reached_ns, time.load(Relaxed)) != self.reached_ns {
            self.advanced = Instant::now();
        }
        let bytes = words.iter().flat_map(|word| word.load(Relaxed).to_ne_bytes());
        let name = Vec::from_iter(bytes.take_while(|byte| *byte != 0));
        if !name.is_empty() {
            *self.samples.entry(plain(&name)).or_default() += 1;
        }
    }

    pub(super) const fn reached(&self) -> Duration {
        Duration::from_nanos(self.reached_ns)
    }

    /// The report of a run that was stopped after it `took` too long. A guest is never stuck here,
    /// since it has a spin limit of its own.
    pub(super) fn overdue(&self, took: Duration) -> Report {
        let (real, reached) = (took.as_secs_f64(), self.reached().as_secs_f64());
        let report = if self.samples.is_empty() && self.advanced.elapsed() > took / 2 {
            Report::broken(
                Verdict::Crash,
                format!("the run was stuck: it had not ended after {real:.0} s and was stopped"),
            )
        } else {
            let all: u64 = self.samples.values().sum();
            let busiest = self.samples.iter().max_by_key(|(_, count)| **count);
            let busiest = busiest.map(|(name, count)| {
                format!("\nThe busiest thread, with {} % of that time: {name}", 100 * count / all)
            });
            Report::broken(
                Verdict::Harness,
                format!(
                    "the run is slow: it was stopped at {reached:.1} simulated seconds, after {real:.0} \
                 real ones.{}\nGive it more time, as with `--seed-limit {}m`, or shorten the run.",
                    busiest.unwrap_or_default(),
                    (took.as_secs() / 12).max(2)
                ),
            )
        };
        Report { simulated_ms: self.reached_ns / 1_000_000, ..report }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        // SAFETY: `new` has mapped it, and no reference outlives `self` in this process.
        unsafe { libc::munmap(self.cells.cast(), size_of::<Cells>()) };
    }
}
