//! The network between machines: a link for each direction of each pair. A link has its own faults
//! and its own random numbers, so events on one link do not change another.
//!
//! A link keeps the order of its packets, unless `reorder` is set. A machine reaches itself without
//! faults. Each packet uses the same number of random numbers, whatever happens to it.

use std::collections::BTreeMap;
use std::time::Duration;

use rand_chacha::rand_core::Rng as _;
use serde::{Deserialize, Serialize};

use crate::net::kernel::InFlight;
use crate::process::MachineId;
use crate::rng::{self, Rng};
use crate::world::{self, World};

/// The behaviour of one link.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkSpec {
    /// Shortest delay of a packet.
    pub delay_min: Duration,
    /// Longest delay. Fifteen of sixteen packets stay within the first eighth of the range. The
    /// others are spread over all of it, which gives a long tail.
    pub delay_max: Duration,
    /// Measured delays beyond `delay_min` in nanoseconds, used instead of `delay_max`. They are the
    /// quantiles at equal steps from 0 to 1, at least two, with straight lines between them.
    #[serde(skip)]
    pub quantiles: Option<&'static [u64]>,
    /// Share of packets that are lost, from 0 to 1.
    pub loss: f64,
    /// Share of packets that arrive twice.
    pub duplicate: f64,
    /// Share of packets that later ones may overtake. They arrive up to twice `delay_max` plus a
    /// millisecond later.
    pub reorder: f64,
    /// Share of datagrams that are lost, if higher than `loss`. Connections are not affected.
    pub datagram_loss: f64,
    /// Share of datagrams that arrive twice, if higher than `duplicate`.
    pub datagram_duplicate: f64,
    /// Rate at which packets leave; `None`: no limit. They wait in a queue of any length.
    pub bandwidth_bytes_per_s: Option<u64>,
    /// Drops every packet silently.
    pub blocked: bool,
    /// Keeps packets back until this is false again.
    pub hold: bool,
}

impl Default for LinkSpec {
    /// A good local network: 100 µs to 1 ms, no faults.
    fn default() -> Self {
        Self {
            delay_min: Duration::from_micros(100),
            delay_max: Duration::from_millis(1),
            quantiles: None,
            loss: 0.0,
            duplicate: 0.0,
            reorder: 0.0,
            datagram_loss: 0.0,
            datagram_duplicate: 0.0,
            bandwidth_bytes_per_s: None,
            blocked: false,
            hold: false,
        }
    }
}

/// Sets the behaviour of every link that has no setting of its own.
pub fn set_default(spec: LinkSpec) {
    world::with(|w| {
        w.links.default = spec;
        w.release_held();
    });
}

/// Sets the link from one machine to another.
pub fn set(from: MachineId, to: MachineId, spec: LinkSpec) {
    update(from, to, |current| *current = spec);
}

/// Changes the settings of the link from one machine to another.
pub fn update(from: MachineId, to: MachineId, change: impl FnOnce(&mut LinkSpec)) {
    world::with(|w| {
        let default = w.links.default;
        let was_cut = w.links.is_cut(from, to);
        let link = w.links.link(from, to);
        change(link.spec.get_or_insert(default));
        // No other link has changed, and a cluster of n machines sets n² of them.
        if !link.held.is_empty() {
            w.release_held();
        }
        if !was_cut && w.links.is_cut(from, to) {
            w.lose_delayed_acks(from, to);
        }
    });
}

/// Blocks or unblocks the link from one machine to another.
pub fn block(from: MachineId, to: MachineId, blocked: bool) {
    update(from, to, |spec| spec.blocked = blocked);
}

/// Drops the packets of the link that carry more than `bytes`, in silence. `None`: no limit.
pub fn limit_payload(from: MachineId, to: MachineId, bytes: Option<usize>) {
    world::with(|w| w.links.link(from, to).payload_max = bytes);
}

/// Returns the settings of the link from one machine to another.
pub fn get(from: MachineId, to: MachineId) -> LinkSpec {
    world::with(|w| w.links.spec(from, to))
}

/// All links.
pub(crate) struct Links {
    seed: u64,
    default: LinkSpec,
    links: BTreeMap<(MachineId, MachineId), Link>,
}

struct Link {
    /// `None` for the default.
    spec: Option<LinkSpec>,
    payload_max: Option<usize>,
    rng: Rng,
    /// Time when the last packet has left, in simulated nanoseconds.
    idle_at: u64,
    /// Arrival time of the last packet that keeps the order.
    last_arrival: u64,
    held: Vec<InFlight>,
}

/// What happens to a packet.
pub(crate) enum Delivery {
    /// Arrives at this simulated time, and perhaps at a second one.
    Arrives(u64, Option<u64>),
    Lost,
    Blocked,
    OverMtu,
    Held,
}

/// Most packets that one link keeps back. More are lost.
const HELD_MAX: usize = 4096;
const LOOPBACK_DELAY_NS: u64 = 10_000;
/// Bytes that Ethernet, IP and TCP headers add to a packet.
const HEADER_BYTES: u64 = 66;

/// The properties of a packet that matter to its link.
#[derive(Clone, Copy)]
pub(crate) struct PacketInfo {
    /// Size of the payload.
    pub(crate) bytes: usize,
    /// True for a datagram, which has its own shares of loss and duplicates.
    pub(crate) datagram: bool,
}

impl Links {
    pub(crate) fn new(seed: u64) -> Self {
        Self { seed, default: LinkSpec::default(), links: BTreeMap::new() }
    }

    pub(crate) fn reseed(&mut self, seed: u64) {
        self.seed = seed;
        for ((from, to), link) in &mut self.links {
            link.rng = rng::stream(seed, "link", &[u64::from(from.0), u64::from(to.0)]);
        }
    }

    fn link(&mut self, from: MachineId, to: MachineId) -> &mut Link {
        let seed = self.seed;
        self.links.entry((from, to)).or_insert_with(|| Link {
            spec: None,
            payload_max: None,
            rng: rng::stream(seed, "link", &[u64::from(from.0), u64::from(to.0)]),
            idle_at: 0,
            last_arrival: 0,
            held: Vec::new(),
        })
    }

    fn spec(&self, from: MachineId, to: MachineId) -> LinkSpec {
        self.links.get(&(from, to)).and_then(|link| link.spec).unwrap_or(self.default)
    }

    /// True if nothing that is sent now arrives, until the harness changes the link.
    pub(crate) fn is_cut(&self, from: MachineId, to: MachineId) -> bool {
        let spec = self.spec(from, to);
        from != to && (spec.blocked || spec.hold)
    }

    /// True if a packet that takes `transit_ns` is later than the link's delay explains, by more
    /// than a millisecond: it was reordered, or queued behind others.
    pub(crate) fn is_late(&self, from: MachineId, to: MachineId, transit_ns: u64) -> bool {
        const SLACK_NS: u64 = 1_000_000;
        transit_ns > SLACK_NS && transit_ns - SLACK_NS > nanos(self.spec(from, to).delay_max)
    }

    /// Decides what happens to a packet that is sent now.
    pub(crate) fn deliver(
        &mut self,
        from: MachineId,
        to: MachineId,
        packet: PacketInfo,
        now: u64,
    ) -> Delivery {
        if from == to {
            return Delivery::Arrives(now + LOOPBACK_DELAY_NS, None);
        }
        let default = self.default;
        let link = self.link(from, to);
        let spec = link.spec.unwrap_or(default);
        let first = link.rng.next_u64();
        let second = link.rng.next_u64();
        let third = link.rng.next_u64();
        if spec.blocked {
            return Delivery::Blocked;
        }
        if link.payload_max.is_some_and(|max| packet.bytes > max) {
            return Delivery::OverMtu;
        }
        if spec.hold {
            return Delivery::Held;
        }
        if let Some(rate) = spec.bandwidth_bytes_per_s {
            let wire = (packet.bytes as u64 + HEADER_BYTES) * 1_000_000_000 / rate.max(1);
            link.idle_at = link.idle_at.max(now) + wire;
        } else {
            link.idle_at = now;
        }
        let (loss, duplicate) = if packet.datagram {
            (spec.loss.max(spec.datagram_loss), spec.duplicate.max(spec.datagram_duplicate))
        } else {
            (spec.loss, spec.duplicate)
        };
        if chance(low(first), loss) {
            return Delivery::Lost;
        }
        let mut arrival = link.idle_at + delay(&spec, second);
        if chance(high(first), spec.reorder) {
            arrival += scale(2 * nanos(spec.delay_max) + 1_000_000, low(third));
        } else {
            arrival = arrival.max(link.last_arrival);
            link.last_arrival = arrival;
        }
        let again = chance(high(third), duplicate);
        Delivery::Arrives(arrival, again.then(|| arrival + delay(&spec, second.rotate_left(32))))
    }
}

impl World {
    /// Keeps a packet back until its link releases it.
    pub(crate) fn hold(&mut self, flight: InFlight) {
        let held = &mut self.links.link(flight.from, flight.to).held;
        if held.len() < HELD_MAX {
            held.push(flight);
        }
    }

    /// Sends the packets of all links that no longer hold them.
    fn release_held(&mut self) {
        let default = self.links.default;
        let mut free = Vec::new();
        for link in self.links.links.values_mut() {
            if !link.spec.unwrap_or(default).hold {
                free.append(&mut link.held);
            }
        }
        for flight in free {
            self.transmit(flight);
        }
    }
}

fn delay(spec: &LinkSpec, draw: u64) -> u64 {
    if let Some(quantiles) = spec.quantiles {
        return nanos(spec.delay_min) + quantile(quantiles, high(draw));
    }
    let base = nanos(spec.delay_min);
    let range = nanos(spec.delay_max.saturating_sub(spec.delay_min));
    let range = if draw.is_multiple_of(16) { range } else { range / 8 };
    base + scale(range, high(draw))
}

/// Returns the value of a 32-bit random number in the distribution with these quantiles.
fn quantile(quantiles: &[u64], draw: u64) -> u64 {
    let place = draw * (quantiles.len() as u64).saturating_sub(1);
    let at = high(place) as usize;
    match (quantiles.get(at), quantiles.get(at + 1)) {
        (Some(below), Some(above)) => below + scale(above.saturating_sub(*below), low(place)),
        (Some(last), None) => *last,
        (None, _) => 0,
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX >> 16)
}

/// Returns the part of `range` that a 32-bit random number picks.
fn scale(range: u64, draw: u64) -> u64 {
    u64::try_from((u128::from(range) * u128::from(draw)) >> 32).unwrap_or(range)
}

/// True for a `share` of all 32-bit random numbers.
fn chance(draw: u64, share: f64) -> bool {
    share > 0.0 && (draw as f64) < share * 4_294_967_296.0
}

const fn low(draw: u64) -> u64 {
    draw & 0xffff_ffff
}

const fn high(draw: u64) -> u64 {
    draw >> 32
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: MachineId = MachineId(1);
    const B: MachineId = MachineId(2);

    fn arrivals(spec: LinkSpec, packets: u64) -> (Vec<u64>, usize) {
        arrivals_of(spec, packets, false)
    }

    fn arrivals_of(spec: LinkSpec, packets: u64, datagram: bool) -> (Vec<u64>, usize) {
        let packet = PacketInfo { bytes: 934, datagram };
        let mut links = Links::new(7);
        links.default = spec;
        let mut times = Vec::new();
        let mut twice = 0;
        for n in 0..packets {
            if let Delivery::Arrives(at, again) = links.deliver(A, B, packet, n * 10_000) {
                times.push(at);
                twice += usize::from(again.is_some());
            }
        }
        (times, twice)
    }

    #[test]
    fn link_keeps_the_order_unless_reorder_is_set() {
        let (times, twice) = arrivals(LinkSpec::default(), 10_000);
        assert_eq!((times.len(), twice), (10_000, 0));
        assert!(times.is_sorted());
        let (times, _) = arrivals(LinkSpec { reorder: 0.1, ..LinkSpec::default() }, 10_000);
        assert!(!times.is_sorted());
    }

    #[test]
    fn loss_and_duplicates_have_the_given_shares() {
        let spec = LinkSpec { loss: 0.1, duplicate: 0.05, ..LinkSpec::default() };
        let (times, twice) = arrivals(spec, 100_000);
        assert!((89_000..91_000).contains(&times.len()), "{} arrived", times.len());
        assert!((4_100..4_900).contains(&twice), "{twice} arrived twice");
    }

    #[test]
    fn delays_follow_the_quantiles() {
        const QUANTILES: &[u64] = &[0, 100, 200, 1_000_000];
        let quiet = LinkSpec { delay_min: Duration::from_micros(5), ..LinkSpec::default() };
        let spec = LinkSpec { quantiles: Some(QUANTILES), ..quiet };
        let delays: Vec<u64> = (0..30_000).map(|n| delay(&spec, rng_draw(n))).collect();
        let below = |limit: u64| delays.iter().filter(|delay| **delay < 5_000 + limit).count();
        for (limit, wanted) in
            [(100, 10_000), (200, 20_000), (500_100, 25_000), (1_000_001, 30_000)]
        {
            assert!(below(limit).abs_diff(wanted) < 400, "{} below {limit}", below(limit));
        }
        assert_eq!((quantile(QUANTILES, 0), quantile(&[7], 1 << 31)), (0, 7));
    }

    fn rng_draw(n: u64) -> u64 {
        rng::stream(1, "test", &[n]).next_u64()
    }

    #[test]
    fn datagrams_have_their_own_shares() {
        let spec = LinkSpec { datagram_loss: 0.1, datagram_duplicate: 0.05, ..LinkSpec::default() };
        let (times, twice) = arrivals(spec, 10_000);
        assert_eq!((times.len(), twice), (10_000, 0), "connections are not affected");
        let (times, twice) = arrivals_of(spec, 100_000, true);
        assert!((89_000..91_000).contains(&times.len()), "{} arrived", times.len());
        assert!((4_100..4_900).contains(&twice), "{twice} arrived twice");
        let (times, _) = arrivals_of(LinkSpec { loss: 0.5, ..spec }, 100_000, true);
        assert!((48_000..52_000).contains(&times.len()), "{} arrived", times.len());
    }

    #[test]
    fn a_packet_is_late_only_beyond_the_delay_of_its_link() {
        let links = Links::new(7);
        assert!(!links.is_late(A, B, 2_000_000));
        assert!(links.is_late(A, B, 2_000_001));
    }

    #[test]
    fn bandwidth_limits_the_rate() {
        let spec = LinkSpec { bandwidth_bytes_per_s: Some(1_000_000), ..LinkSpec::default() };
        let (times, _) = arrivals(spec, 1_000);
        // 1,000 packets of 1,000 bytes with headers take a second at a megabyte a second.
        assert!((1_000_000_000..1_002_000_000).contains(times.last().unwrap()));
    }
}
