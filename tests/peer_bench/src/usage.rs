//! What processes use, as Linux counts it in `/proc`. On other systems all counts are zero.

use std::fmt;
use std::fs::{self, File};
use std::path::Path;

/// `/proc` gives CPU time in hundredths of a second.
const TICK_US: f64 = 10_000.0;

/// Counters of some processes together.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    /// CPU time, in user and kernel mode.
    pub cpu_us: f64,
    /// Calls of `read` and its kin. A block that misses the block cache takes one.
    pub reads: f64,
    /// Bytes that were read and were not in the page cache.
    pub disk_bytes: f64,
    /// Bytes of the page cache that were made dirty. With large pages, the disk gets fewer.
    pub written_bytes: f64,
}

impl Usage {
    /// Reads the counters of these processes, since their start.
    pub fn of(processes: &[u32]) -> Self {
        let sum = |name| processes.iter().map(|id| field(*id, "io", name)).sum();
        Self {
            cpu_us: processes.iter().map(|id| ticks(*id) * TICK_US).sum(),
            reads: sum("syscr:"),
            disk_bytes: sum("read_bytes:"),
            written_bytes: sum("write_bytes:"),
        }
    }

    /// What each of `requests` has added since `before`.
    pub fn each(self, before: Self, requests: f64) -> Self {
        Self {
            cpu_us: (self.cpu_us - before.cpu_us) / requests,
            reads: (self.reads - before.reads) / requests,
            disk_bytes: (self.disk_bytes - before.disk_bytes) / requests,
            written_bytes: (self.written_bytes - before.written_bytes) / requests,
        }
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cpu_us, reads, disk_bytes, written_bytes } = self;
        write!(f, "each {cpu_us:.1} us of CPU, {reads:.2} reads, ")?;
        write!(f, "{disk_bytes:.0} bytes from disk, {written_bytes:.0} written")
    }
}

/// The most resident memory that any of these processes has had, in MB.
pub fn peak_mb(processes: &[u32]) -> u64 {
    let peaks = processes.iter().map(|id| field(*id, "status", "VmHWM:") as u64 * 1024);
    peaks.max().unwrap_or(0) / 1_000_000
}

/// The resident memory of these processes together, in MB.
pub fn resident_mb(processes: &[u32]) -> f64 {
    processes.iter().map(|id| field(*id, "status", "VmRSS:") * 1024.0 / 1e6).sum()
}

/// The size of all files below `folder`, in MB.
pub fn disk_mb(folder: &Path) -> f64 {
    let mut total = 0.0;
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(found) if found.is_dir() => total += disk_mb(&entry.path()),
            Ok(found) => total += found.len() as f64 / 1e6,
            Err(_removed_meanwhile) => {}
        }
    }
    total
}

/// Reads all files below `folder`. Some virtual machines evict idle pages although memory is free.
pub fn fill_page_cache(folder: &Path) {
    for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            fill_page_cache(&path);
        } else if let Ok(mut file) = File::open(path) {
            let _removed_meanwhile = std::io::copy(&mut file, &mut std::io::sink());
        }
    }
}

fn field(process: u32, file: &str, name: &str) -> f64 {
    let text = fs::read_to_string(format!("/proc/{process}/{file}")).unwrap_or_default();
    let mut words = text.split_whitespace().skip_while(|word| *word != name);
    words.nth(1).and_then(|word| word.parse().ok()).unwrap_or(0.0)
}

/// Adds `utime`, `stime`, `cutime` and `cstime`: fields 14 to 17 of proc_pid_stat(5).
fn ticks(process: u32) -> f64 {
    let text = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let from_third = text.rsplit(')').next().unwrap_or_default().split_whitespace();
    from_third.skip(11).take(4).filter_map(|word| word.parse::<f64>().ok()).sum()
}
