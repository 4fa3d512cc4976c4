//! The latency of a disk. The numbers are those of a good local SSD with a journaling filesystem. A
//! slow disk takes a multiple of them; a stalled disk answers only after a given time.

use std::time::Duration;

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::Disk;

/// An operation of the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Reads this many bytes from the page cache.
    CachedRead(usize),
    /// Reads this many bytes from the device.
    DeviceRead(usize),
    /// Writes this many bytes into the page cache.
    Write(usize),
    /// Syncs a file or folder.
    Sync,
    /// Opens, renames or lists files.
    Name,
}

#[derive(Clone, Debug)]
pub(super) struct Timing {
    rng: ChaCha8Rng,
    factor: f64,
    stalled_until_ns: u64,
}

impl Timing {
    /// A write to the device that began before the returned time has ended by `now_ns`.
    pub(super) fn done_until(&self, now_ns: u64) -> u64 {
        if now_ns < self.stalled_until_ns {
            0
        } else {
            now_ns.saturating_sub((1e6 * self.factor) as u64)
        }
    }

    pub(super) fn new(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(1 << 63);
        Timing { rng, factor: 1.0, stalled_until_ns: 0 }
    }
}

impl Disk {
    /// Draws all further times and faults from `seed`.
    pub(crate) fn reseed(&mut self, seed: u64) {
        self.timing.rng = Timing::new(seed).rng;
        self.faults.reseed(seed);
    }

    /// Makes every operation take `factor` times as long; 1 is normal.
    pub fn slow(&mut self, factor: f64) {
        assert!((0.0..=1e6).contains(&factor), "a disk cannot be {factor} times as slow");
        self.timing.factor = factor;
    }

    /// Ends no operation before simulated time `until_ns`.
    pub(crate) fn stall_until(&mut self, until_ns: u64) {
        self.timing.stalled_until_ns = until_ns;
    }

    /// Returns how long `work` takes if it starts at simulated time `now_ns`.
    pub fn latency(&mut self, now_ns: u64, work: Work) -> Duration {
        let rng = &mut self.timing.rng;
        // A byte takes half a nanosecond from the device and an eighth from memory.
        let nanos = match work {
            Work::CachedRead(bytes) => rng.random_range(1_000..3_000) + bytes as u64 / 8,
            Work::DeviceRead(bytes) => rng.random_range(60_000..150_000) + bytes as u64 / 2,
            Work::Write(bytes) => rng.random_range(5_000..15_000) + bytes as u64 / 8,
            Work::Sync => rng.random_range(100_000..1_000_000),
            Work::Name => rng.random_range(5_000..30_000),
        };
        let nanos = (nanos as f64 * self.timing.factor) as u64;
        let stalled = self.timing.stalled_until_ns.saturating_sub(now_ns);
        Duration::from_nanos(nanos.saturating_add(stalled))
    }

    /// Decides at random whether an operation takes effect although its future was dropped.
    pub(crate) fn finishes_when_dropped(&mut self) -> bool {
        self.timing.rng.random_bool(0.5)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_and_stalled_disks_take_longer() {
        let took = |set: &dyn Fn(&mut Disk)| {
            let mut disk = Disk::new(1);
            set(&mut disk);
            disk.latency(1_000, Work::Sync).as_nanos()
        };
        let healthy = took(&|_| {});
        assert!((100_000..1_000_000).contains(&healthy));
        assert_eq!(took(&|disk| disk.slow(10.0)), healthy * 10);
        assert_eq!(took(&|disk| disk.stall_until(5_000)), healthy + 4_000);
        assert_eq!(took(&|disk| disk.stall_until(999)), healthy);
    }
}
