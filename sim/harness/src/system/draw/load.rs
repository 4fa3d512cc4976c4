//! Draws the load of a seed, as far as the simulation leaves it open.
//!
//! Faults keep clients waiting, and a low rate keeps their operations apart. Both hide races within
//! a service. So each tenth seed is *busy*: short, without faults, and with many clients that all
//! begin an operation at the same moment, again and again.

use crate::dice::{Dice, Die};
use crate::machine::ClientNo;
use crate::plan::Link;
use crate::system::describe::Sim;
use crate::system::describe::clients::{CLIENTS_MAX, Clients};

/// The time for the operations of a busy seed. Those that have not begun by then are left out.
pub(crate) const BUSY_MS: u64 = 5_000;
/// Other seeds perform about 500. So the mean cost of a seed grows by less than a tenth.
const BUSY_OPERATIONS: u32 = 900;
/// The clients' link in a busy seed. Its long tail lets whole operations overtake a slow one.
pub(crate) const BUSY_LINK: Link = Link {
    delay_min_us: 50,
    delay_max_us: 8_000,
    loss_ppm: 0,
    duplicate_ppm: 0,
    reorder_ppm: 0,
    bandwidth_bytes_per_s: None,
};

/// The numbers of clients, with their weights. The mean is about 4.
const CLIENTS: [(u64, usize); 5] = [(3, 2), (3, 3), (3, 4), (2, 6), (1, 8)];
const BUSY_CLIENTS: [usize; 2] = [10, CLIENTS_MAX];

/// The numbers of operations that come within 10 ms, with their weights.
const BURSTS: [(u64, u32); 4] = [(3, 1), (3, 3), (3, 8), (1, 32)];

/// What the clients of one seed do.
pub(crate) struct Load {
    pub(crate) clients: usize,
    operations: u32,
    pace: Pace,
}

enum Pace {
    /// So many operations of any clients come within 10 ms, at drawn times.
    Bursts(u32),
    /// Each client has one operation at the same time, at equal intervals.
    Waves,
}

/// True if `seed` is busy. It takes the place of a seed with a mix of faults.
pub(crate) fn is_busy(sim: &Sim, seed: u64) -> bool {
    seed % 10 == 3 && sim.clients.as_ref().is_some_and(|clients| clients.per_second.is_none())
}

impl Load {
    pub(crate) fn busy(clients: &Clients, rng: &mut Die) -> Self {
        let count =
            if clients.has_open_count { rng.pick(&BUSY_CLIENTS) } else { *clients.count.0.end() };
        Self { clients: count, operations: BUSY_OPERATIONS, pace: Pace::Waves }
    }

    /// The load of a run with `faults_ms`, where most have `usual_ms`. A branch has the clients of
    /// its `trunk`, since they are machines.
    pub(crate) fn usual(
        clients: &Clients,
        rng: &mut Die,
        trunk: Option<u64>,
        faults_ms: u64,
        usual_ms: u64,
    ) -> Self {
        let count = match trunk {
            Some(trunk) => count(clients, &mut Dice::new(trunk).stream("clients", 0, 0)),
            None => count(clients, rng),
        };
        let (operations, burst) = match clients.per_second {
            Some(per_second) => (per_second * (faults_ms / 1_000) as u32, rng.pick(&[1, 3, 8])),
            // A stretched run has no more operations than others.
            None => (rng.pick(&[2, 5, 10, 40]) * (usual_ms / 1_000) as u32, rng.weighted(&BURSTS)),
        };
        Self { clients: count, operations, pace: Pace::Bursts(burst) }
    }

    /// The time and the client of each operation, in a run with `faults_ms`.
    pub(crate) fn schedule(&self, rng: &mut Die, faults_ms: u64) -> Vec<(u64, ClientNo)> {
        let clients: Vec<ClientNo> = (1..).map(ClientNo).take(self.clients).collect();
        let (mut all, mut burst_ms) = (Vec::new(), 0);
        for number in 0..self.operations {
            all.push(match self.pace {
                // Operations that are spread evenly would hardly ever overlap.
                Pace::Bursts(size) => {
                    if number % size == 0 {
                        burst_ms = rng.within(0, faults_ms - 10);
                    }
                    (burst_ms + rng.within(0, 9), rng.pick(&clients))
                }
                Pace::Waves => {
                    let place = number as usize % self.clients;
                    let first_of_wave = u64::from(number) - place as u64;
                    (first_of_wave * faults_ms / u64::from(self.operations), clients[place])
                }
            });
        }
        all
    }
}

fn count(clients: &Clients, rng: &mut Die) -> usize {
    if clients.has_open_count { rng.weighted(&CLIENTS) } else { clients.count.draw(rng) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::subject::Subject as _;
    use crate::system::describe::check::Outcome;

    fn sim(set: impl FnOnce(&mut Clients)) -> Sim {
        Sim::described(|sim| {
            sim.role("db", 1, |_| async {});
            set(sim.clients(4, |_| (), |()| async { Outcome::Ok(()) }));
        })
    }

    #[test]
    fn seeds_draw_what_is_left_open_and_each_tenth_is_busy() {
        let sim = sim(|clients| {
            clients.any_count();
        });
        let (busy, others): (Vec<_>, Vec<_>) =
            (0..100).map(|seed| sim.draw(seed)).partition(|plan| plan.length.faults_ms == BUSY_MS);
        assert_eq!(busy.len(), 10);
        for plan in &busy {
            assert!(plan.faults.is_empty() && plan.clients.len() >= 8, "seed {}", plan.seed);
            let first_wave = plan.operations.iter().filter(|operation| operation.at_ms == 0);
            assert!(first_wave.map(|operation| operation.client).eq(plan.clients.clone()));
        }
        let counts = BTreeSet::from_iter(others.iter().map(|plan| plan.clients.len()));
        assert_eq!(counts, BTreeSet::from(CLIENTS.map(|(_, count)| count)));
    }

    #[test]
    fn a_rate_and_a_number_of_clients_that_are_set_hold_in_each_seed() {
        let sim = sim(|clients| {
            clients.per_second(2);
        });
        for plan in (0..20).map(|seed| sim.draw(seed)) {
            assert_eq!(plan.clients.len(), 4);
            assert_eq!(plan.operations.len() as u64, 2 * plan.length.faults_ms / 1_000);
        }
    }

    #[cfg(madsim)]
    #[test]
    fn branches_have_the_same_start_even_if_their_trunk_is_a_busy_seed() {
        use crate::subject::Branching as _;
        let sim = sim(|clients| {
            clients.any_count();
        });
        assert!(!sim.may_branch(3));
        assert!(sim.is_same_start(&sim.draw_branch(3, 2), &sim.draw_branch(3, 4)));
    }
}
