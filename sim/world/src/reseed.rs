//! Gives a run another future: other delays, task orders and lost writes from some moment on.
//!
//! This takes no task and no timer, so the run stays the same until then. RNGs that a program
//! already holds go on as they are.

use madsim::rand::RngCore as _;

use crate::world::{self, World};
use crate::{rare, rng};

/// madsim's RNG takes no new seed, so it skips fewer numbers than this.
const SKIPPED_MAX: u64 = 1 << 16;

/// The run continues with `seed` from its first event at or after `at_ns`.
pub fn at(at_ns: u64, seed: u64) {
    world::with(|w| {
        let place = w.reseeds.partition_point(|(later_ns, _)| *later_ns > at_ns);
        w.reseeds.insert(place, (at_ns, seed));
    });
}

impl World {
    #[cold]
    pub(crate) fn reseed(&mut self, seed: u64) {
        // A seed that was used before must not repeat its numbers.
        let seed = rng::number(self.seed, "reseed", &[seed]);
        self.seed = seed;
        self.links.reseed(seed);
        self.net.rng = rng::stream(seed, "short-io", &[]);
        for (number, machine) in (0..).zip(&mut self.machines) {
            machine.rng = rng::stream(seed, "machine", &[number]);
            machine.disk.reseed(rng::number(seed, "disk", &[number]));
        }
        rare::reseed(seed);
        let mut schedule = madsim::rand::thread_rng();
        for _ in 0..seed % SKIPPED_MAX {
            schedule.next_u64();
        }
    }
}
