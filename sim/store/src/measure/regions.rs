//! Measures how old reads are in another datacenter, and what a wide link costs writes.
//!
//! Two datacenters hold three replicas each. A client writes a key in one, while another client
//! reads it in the other one with `r=local`, again and again. The age is the time from the ack of
//! the write to the first read that shows it: so long a read there misses what was acked here.
//!
//! Traffic is what connections carry between the datacenters, over the bytes that were written. It
//! holds everything but gossip.
//!
//! The delays between regions are round trips that were measured between those of AWS. A second row
//! loses one packet of a hundred on the way.

use std::time::Duration;

use bytes::Bytes;
use starling::client::{Client, Request, kv_target};
use starling::config::{Config, Member};
use starling_harness::run::start_on;
use starling_world::link::{self, LinkSpec};
use starling_world::trace::{self, Event};
use starling_world::{machine, task, time};

use super::nodes;
use super::staleness::{Staleness, ask};
use crate::events::operator::MeasureBegun;
use crate::events::world::{Label, PacketSent};
use crate::machine::NodeNo;
use crate::quality::percentile;
use crate::run::cluster::{HTTP_PORT, RPC_PORT, observer_address};
use crate::run::default_config;

/// Two regions, and the way between them.
#[derive(Clone, Copy, Debug)]
pub struct Distance {
    /// The regions.
    pub name: &'static str,
    /// Time for the way there and back.
    pub round_trip_us: u64,
    /// Share of packets that are lost on the way.
    pub loss: f64,
}

/// All rows of the table.
pub(crate) const DISTANCES: [Distance; 7] = [
    Distance { name: "one building", round_trip_us: 1_000, loss: 0.0 },
    Distance { name: "Ireland - Frankfurt", round_trip_us: 19_600, loss: 0.0 },
    Distance { name: "Ireland - Frankfurt", round_trip_us: 19_600, loss: 0.01 },
    Distance { name: "Virginia - Frankfurt", round_trip_us: 88_600, loss: 0.0 },
    Distance { name: "Virginia - Frankfurt", round_trip_us: 88_600, loss: 0.01 },
    Distance { name: "Sydney - Frankfurt", round_trip_us: 323_500, loss: 0.0 },
    Distance { name: "Sydney - Frankfurt", round_trip_us: 323_500, loss: 0.01 },
];

/// Nodes in each datacenter. Each holds everything.
const EACH: u32 = 3;

/// The longest age that is waited for.
const AGE_MAX: Duration = Duration::from_secs(60);

/// Bytes of each value.
const VALUE_BYTES: usize = 1_000;

/// What was measured over one distance. Times are in microseconds: half are at most the first one,
/// and 99 of 100 at most the second one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Measured {
    /// The ages of reads in the other datacenter.
    pub age_us: (u64, u64),
    /// The times of writes.
    pub put_us: (u64, u64),
    /// Bytes that connections carried to and from the other datacenter, over those of the values.
    pub traffic: f64,
}

/// Measures reads and writes over `distance`.
///
/// # Errors
/// Says why a request failed, or that a write was never seen.
pub fn run(asked: Staleness, distance: Distance) -> Result<Measured, String> {
    let config = nodes::world(asked.seed, &[MeasureBegun::NAME, PacketSent::NAME]);
    let finished = starling_world::run(config, drive(asked, distance));
    let Times { ages, puts } = finished.output?;
    let sent = finished.trace.events().skip_while(|event| event.kind != MeasureBegun::NAME);
    let crossed: u64 = sent.filter_map(bytes_across).sum();
    let written = VALUE_BYTES * ages.len();
    let traffic = crossed as f64 / written as f64;
    Ok(Measured { age_us: half_and_most(&ages), put_us: half_and_most(&puts), traffic })
}

/// The payload of a packet that was sent from one datacenter to the other one. `None`: it was not,
/// or was gossip.
fn bytes_across(sent: &Event) -> Option<u64> {
    let PacketSent { route: (to, bytes), label } = PacketSent::unpack(sent.packed())?;
    let (from, to) = (NodeNo(sent.process.machine.number()), NodeNo(to));
    let are_nodes = from.max(to) <= NodeNo(2 * EACH);
    let is_across = are_nodes && datacenter(from) != datacenter(to);
    (is_across && label.sort == Label::DATA).then_some(bytes.into())
}

/// What a client measures, in microseconds.
struct Times {
    ages: Vec<u64>,
    puts: Vec<u64>,
}

fn half_and_most(times: &[u64]) -> (u64, u64) {
    (percentile(times, 50).unwrap_or(0), percentile(times, 99).unwrap_or(0))
}

async fn drive(asked: Staleness, distance: Distance) -> Result<Times, String> {
    let machines = nodes::add_machines(2 * EACH);
    let one_way = Duration::from_micros(distance.round_trip_us / 2);
    let wide = LinkSpec {
        delay_min: one_way,
        delay_max: one_way * 21 / 20,
        loss: distance.loss,
        ..LinkSpec::default()
    };
    for (from, from_machine) in (1..).zip(&machines) {
        for (to, to_machine) in (1..).zip(&machines) {
            if datacenter(NodeNo(from)) != datacenter(NodeNo(to)) {
                link::set(*from_machine, *to_machine, wide);
            }
        }
    }
    for (node, at) in (1..).zip(&machines) {
        let config = config(NodeNo(node));
        machine::start(*at, move || nodes::serve(config, || {}));
    }
    time::sleep(Duration::from_secs(10)).await;
    let times =
        start_on(machine::add("observer", observer_address()), measure(asked, one_way / 50));
    times.await.expect("the observer's machine is never stopped")
}

fn datacenter(node: NodeNo) -> &'static str {
    if node.0 <= EACH { "here" } else { "there" }
}

fn config(node: NodeNo) -> Config {
    let member = |node: NodeNo| {
        let at = |port| nodes::at(node.0, port).to_string();
        let mut member = Member::new(&node.to_string(), at(RPC_PORT), at(HTTP_PORT));
        member.datacenter = datacenter(node).to_owned();
        member
    };
    let members = (1..=2 * EACH).map(NodeNo).map(member).collect();
    nodes::on_disk(default_config("regions", node, members))
}

/// Writes and reads keys, with `pause` between two reads.
async fn measure(asked: Staleness, pause: Duration) -> Result<Times, String> {
    let mut here = nodes::client(1);
    let value = Bytes::from(format!("\"{}\"", "x".repeat(VALUE_BYTES - 2)));
    let (mut ages, mut puts) = (Vec::new(), Vec::new());
    trace::add(MeasureBegun.pack());
    for write in 0..asked.writes {
        let key = write.to_string();
        let there = nodes::client(EACH + 1 + write % EACH);
        let seen = task::spawn(first_seen(there, key.clone(), pause));
        let put = Request::put(kv_target("b", &key, &[]), value.clone());
        let put_at = time::now();
        ask(&mut here, put, &[200]).await?;
        let acked_at = time::now();
        let seen_at = seen.await.map_err(|error| format!("the reader ended: {error}"))??;
        ages.push(seen_at.since(acked_at).as_micros() as u64);
        puts.push(acked_at.since(put_at).as_micros() as u64);
    }
    Ok(Times { ages, puts })
}

/// Reads `key` until it is there. Returns when the read that showed it began.
async fn first_seen(
    mut client: Client,
    key: String,
    pause: Duration,
) -> Result<time::Instant, String> {
    let gives_up = time::now() + AGE_MAX;
    while time::now() < gives_up {
        let began = time::now();
        let get = Request::get(kv_target("b", &key, &[("r", "local")]));
        if ask(&mut client, get, &[200, 404]).await? == 200 {
            return Ok(began);
        }
        time::sleep(pause).await;
    }
    Err(format!("key {key} is not seen in the other datacenter after {AGE_MAX:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_elsewhere_are_one_way_behind_and_writes_do_not_wait() {
        let asked = Staleness { seed: 1, writes: 100 };
        let near = run(asked, DISTANCES[0]).unwrap();
        for distance in &DISTANCES[1..] {
            let Measured { age_us, put_us, traffic } = run(asked, *distance).unwrap();
            let one_way = distance.round_trip_us / 2;
            assert!((one_way * 9 / 10..one_way * 5 / 4 + 5_000).contains(&age_us.0), "{age_us:?}");
            assert!(put_us.1 <= near.put_us.1 * 5 / 4, "{put_us:?}");
            assert!((1.0..1.5).contains(&traffic), "{traffic}");
        }
    }
}
