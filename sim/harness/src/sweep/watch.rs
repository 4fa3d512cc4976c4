//! Samples a child's run through shared memory, to tell a slow run from one that is stuck.

use std::collections::BTreeMap;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use crate::output::plain;
use crate::report::{Report, Verdict};

/// As in `starling_world::pulse`: the simulated time, and the name of what runs.
type Pulse = (AtomicU64, [AtomicU64; 8]);
/// The pulse, by how many percent the run is longer than its simulation's others, and its notice.
type Cells = (Pulse, AtomicU64, Notice);

/// What a run wants to tell before its end.
struct Notice {
    len: AtomicUsize,
    bytes: [AtomicU8; 3 << 10],
}

/// The notice of a run that ends sooner is not printed, since its verdict says more.
const NOTICE_AFTER: Duration = Duration::from_secs(3);

/// The longest drawn run takes six times the usual time.
const MORE_PERCENT_MAX: u64 = 500;

/// In a child: its cells.
static OWN: OnceLock<&'static Cells> = OnceLock::new();

/// Lets the limit of real time grow with a run that simulates more than the `usual` time.
#[cfg(any(madsim, test))]
pub(crate) fn note_length(ms: u64, usual_ms: u64) {
    OWN.get().inspect(|cells| cells.1.store(100 * ms.saturating_sub(usual_ms) / usual_ms, Relaxed));
}

/// Shows `text` while the run still goes on. A command prints only the first such text of its runs.
pub fn tell_early(text: &str) {
    let Some((_, _, notice)) = OWN.get() else { return print_once(text) };
    if notice.len.load(Relaxed) == 0 {
        for (cell, byte) in notice.bytes.iter().zip(text.bytes()) {
            cell.store(byte, Relaxed);
        }
        notice.len.store(text.len(), Release);
    }
}

fn print_once(text: &str) {
    static HAS_PRINTED: AtomicBool = AtomicBool::new(false);
    if !HAS_PRINTED.swap(true, Relaxed) {
        let lines = Vec::from_iter(text.lines().map(|line| plain(line.as_bytes())));
        crate::output::notice(&format!("\nnote       {}", lines.join("\n  ")));
    }
}

pub(super) struct Watch {
    started: Instant,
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
            started: Instant::now(),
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
            let cells = unsafe { &*self.cells };
            OWN.get_or_init(|| cells);
            #[cfg(madsim)]
            starling_world::pulse::attach(&cells.0);
            crate::confinement::enter(None);
            job()
        })
    }

    pub(super) fn sample(&mut self) {
        // SAFETY: the mapping lives as long as `self`, and any bits are valid atomics.
        let ((time, words), _, notice) = unsafe { &*self.cells };
        let len = notice.len.load(Acquire);
        if len > 0 && self.started.elapsed() >= NOTICE_AFTER {
            let bytes =
                Vec::from_iter(notice.bytes.iter().take(len).map(|cell| cell.load(Relaxed)));
            print_once(&String::from_utf8_lossy(&bytes));
        }
        if std::mem::replace(&mut self.reached_ns, time.load(Relaxed)) != self.reached_ns {
            self.advanced = Instant::now();
        }
        let bytes = words.iter().flat_map(|word| word.load(Relaxed).to_ne_bytes());
        let name = Vec::from_iter(bytes.take_while(|byte| *byte != 0));
        if !name.is_empty() {
            *self.samples.entry(plain(&name)).or_default() += 1;
        }
    }

    /// The real time that this run gets, where others get `usual`.
    pub(super) fn limit(&self, usual: Duration) -> Duration {
        // SAFETY: as in `sample`.
        let percent = unsafe { &*self.cells }.1.load(Relaxed).min(MORE_PERCENT_MAX);
        usual.saturating_add((usual / 100).saturating_mul(percent as u32))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_run_gets_as_much_more_real_time_up_to_six_times() {
        let watch = Box::leak(Box::new(Watch::new().unwrap()));
        // SAFETY: the mapping is leaked.
        OWN.get_or_init(|| unsafe { &*watch.cells });
        let limit = |ms| {
            note_length(ms, 40);
            watch.limit(Duration::from_secs(10)).as_secs()
        };
        assert_eq!([20, 40, 60, 240, 999].map(limit), [10, 10, 15, 60, 60]);
    }
}
