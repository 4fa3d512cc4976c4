//! Measures how stale reads are when R + W <= N, and compares that with a published result.
//!
//! Five whole nodes run without faults: three owners and two proxies. A client writes a new key
//! through one node, waits, and reads it through another random node. There is one request at a
//! time. With R + W > N, every read must see the write.
//!
//! The delays between nodes are those of LinkedIn's flash disks in Bailis et al.,
//! "Probabilistically Bounded Staleness for Practical Partial Quorums" (VLDB 2012), table 3,
//! LNKD-SSD: 91.22 % Pareto with x_m = 0.235 ms and alpha = 10, else exponential with lambda = 1.66
//! a millisecond. For N=3 and R=W=1, the paper computes that 97.5 % of reads right after the ack
//! see the write, and 99.9 % of those 1.85 ms later.
//!
//! The coordinators of the paper hold no data, so compare its figures with the rows "through
//! proxies". A replica answers a read with R=1 from its own data. That is faster, and more often
//! stale.

use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use rand_chacha::rand_core::{Rng as _, SeedableRng};
use starling::client::{Client, Request, kv_target};
use starling_harness::run::start_on;
use starling_world::link::{self, LinkSpec};
use starling_world::{machine, time};

use super::nodes;
use crate::run::cluster::observer_address;

/// Times from an ack to the read, in microseconds.
pub(crate) const PAUSES_US: [u64; 5] = [0, 500, 1_000, 2_000, 5_000];

/// One row of the table: the quorums, and the nodes that clients use.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The name in the table.
    pub name: &'static str,
    /// W, as a request names it.
    w: &'static str,
    /// R, as a request names it.
    r: &'static str,
    /// The first and the last node that clients use.
    through: (u32, u32),
    /// True if every read must see the write.
    pub strict: bool,
}

/// All rows of the table.
pub const ROWS: [Row; 4] = [
    Row { name: "through proxies, W=1, R=1", w: "one", r: "one", through: (4, 5), strict: false },
    Row {
        name: "through proxies, W=2, R=2",
        w: "quorum",
        r: "quorum",
        through: (4, 5),
        strict: true,
    },
    Row { name: "through replicas, W=1, R=1", w: "one", r: "one", through: (1, 3), strict: false },
    Row {
        name: "through replicas, W=2, R=2",
        w: "quorum",
        r: "quorum",
        through: (1, 3),
        strict: true,
    },
];

/// Number of owners. The other nodes are proxies.
const OWNERS: u32 = 3;
const NODES: u32 = 5;

/// Number of steps in the table of delays.
const STEPS: usize = 4096;

/// The size of a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Staleness {
    /// Seed of all random draws.
    pub seed: u64,
    /// Number of writes for each row and pause.
    pub writes: u32,
}

/// The figures of all rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Measured {
    /// Number of reads that saw the write, for each of [`ROWS`] and [`PAUSES_US`].
    pub fresh: Vec<Vec<u32>>,
    /// Median time of a write, for each of [`ROWS`], in microseconds.
    pub put_us: Vec<u64>,
}

/// Runs the measurement.
///
/// # Errors
/// Says why a request failed. Without faults, none should.
pub fn run(asked: Staleness) -> Result<Measured, String> {
    let config = nodes::world(asked.seed, &[]);
    starling_world::run(config, drive(asked)).output
}

async fn drive(asked: Staleness) -> Result<Measured, String> {
    let observer_delay = Duration::from_micros(10);
    link::set_default(LinkSpec {
        delay_min: observer_delay,
        delay_max: observer_delay,
        ..LinkSpec::default()
    });
    let machines = nodes::add_machines(NODES);
    let quantiles = lnkd_ssd();
    for from in &machines {
        for to in machines.iter().filter(|to| *to != from) {
            let spec = LinkSpec {
                delay_min: Duration::ZERO,
                quantiles: Some(quantiles),
                ..LinkSpec::default()
            };
            link::set(*from, *to, spec);
        }
    }
    let observer = machine::add("observer", observer_address());
    for (node, at) in (1..).zip(&machines) {
        let config = nodes::founded("staleness", node, OWNERS);
        machine::start(*at, move || nodes::serve(config, || {}));
    }
    time::sleep(Duration::from_secs(10)).await;
    start_on(observer, measure(asked)).await.expect("the observer's machine is never stopped")
}

async fn measure(asked: Staleness) -> Result<Measured, String> {
    let mut clients: Vec<Client> = (1..=NODES).map(nodes::client).collect();
    let mut dice = rand_chacha::ChaCha8Rng::seed_from_u64(asked.seed);
    let mut measured = Measured::default();
    for (number, row) in ROWS.iter().enumerate() {
        let (first, last) = row.through;
        let mut fresh = Vec::new();
        let mut times = Vec::new();
        for pause in PAUSES_US {
            let mut seen = 0;
            for write in 0..asked.writes {
                let key = format!("{number}-{pause}-{write}");
                let mut draw_node =
                    || ((first - 1) + dice.next_u32() % (last - first + 1)) as usize;
                let writer = draw_node();
                let reader = draw_node();
                let began = time::now();
                let put =
                    Request::put(kv_target("b", &key, &[("w", row.w)]), Bytes::from_static(b"1"));
                ask(&mut clients[writer], put, &[200]).await?;
                times.push(time::now().since(began).as_micros() as u64);
                time::sleep(Duration::from_micros(pause)).await;
                let get = Request::get(kv_target("b", &key, &[("r", row.r)]));
                seen += u32::from(ask(&mut clients[reader], get, &[200, 404]).await? == 200);
                // Late packets of this write must not delay the next one.
                time::sleep(Duration::from_millis(10)).await;
            }
            fresh.push(seen);
        }
        times.sort_unstable();
        measured.put_us.push(times.get(times.len() / 2).copied().unwrap_or(0));
        measured.fresh.push(fresh);
    }
    Ok(measured)
}

/// Sends the request and returns the status of its answer, which must be one of `expected`.
pub(super) async fn ask(
    client: &mut Client,
    request: Request,
    expected: &[u16],
) -> Result<u16, String> {
    let limit = time::now() + Duration::from_secs(5);
    let answer =
        client.send(request, limit).await.map_err(|error| format!("no answer: {error}"))?;
    let status = answer.status;
    expected
        .contains(&status)
        .then_some(status)
        .ok_or_else(|| format!("answered with {status}: {}", String::from_utf8_lossy(&answer.body)))
}

/// Quantiles of LNKD-SSD in nanoseconds, computed once for the process.
fn lnkd_ssd() -> &'static [u64] {
    static TABLE: LazyLock<Vec<u64>> = LazyLock::new(|| {
        (0..=STEPS).map(|step| quantile_us(step as f64 / STEPS as f64) * 1_000).collect()
    });
    &TABLE
}

/// Quantile of LNKD-SSD in whole microseconds. Finer values would differ between platforms in the
/// last bits of the logarithm.
fn quantile_us(share: f64) -> u64 {
    let below = |ms: f64| {
        let pareto = if ms < 0.235 { 0.0 } else { 1.0 - (0.235 / ms).powi(10) };
        0.9122 * pareto + (1.0 - 0.9122) * (1.0 - (-1.66 * ms).exp())
    };
    // A binary search inverts the distribution. It ends at 10 ms, which one packet in 10^8 exceeds.
    let (mut low, mut high) = (0, 10_000);
    while low < high {
        let middle = (low + high) / 2;
        if below(middle as f64 / 1_000.0) < share {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_match_the_paper() {
        // The median, and a quantile in the tail, where only the exponential part matters.
        assert!((240..255).contains(&quantile_us(0.5)), "{}", quantile_us(0.5));
        assert!((1_850..1_900).contains(&quantile_us(0.996)), "{}", quantile_us(0.996));
        assert!(lnkd_ssd().is_sorted());
    }

    #[test]
    fn overlapping_quorums_read_every_write() {
        let asked = Staleness { seed: 1, writes: 300 };
        let measured = run(asked).unwrap();
        for (row, fresh) in ROWS.iter().zip(&measured.fresh) {
            let least = if row.strict { [300; PAUSES_US.len()] } else { [230, 270, 280, 290, 295] };
            let enough = fresh.iter().zip(least).all(|(seen, least)| *seen >= least);
            assert!(enough, "{row:?}: {fresh:?}");
        }
        assert_eq!(run(asked), Ok(measured), "the same seed, the same figures");
    }
}
