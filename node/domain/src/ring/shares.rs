//! How many partitions each member should hold, and how many it may hold at most.
//!
//! A member's fair share is in proportion to its vnodes. Zones and copies set limits:
//!
//! - A member holds each partition at most once. So its share is at most Q.
//! - With at least N zones, a zone holds each partition at most once. So its share is at most Q.
//! - With N zones or fewer, each zone holds every partition at least once. So its share is at least
//!   Q.
//!
//! If a limit cuts or raises a share, the other zones (or the other members of the zone) take the
//! difference in proportion. The sum is always Q·N.

use std::collections::BTreeMap;

use super::Member;

/// A member holds at most its fair share times this factor.
const BOUND: f64 = 1.05;

/// Number of partitions that each node should hold, and may hold at most.
pub(super) struct Shares {
    /// For each node: number of partitions that it should hold.
    pub(super) fair: Vec<f64>,
    /// For each node: number of partitions that it may hold at most.
    pub(super) capacity: Vec<u32>,
    /// For each node: index of its zone.
    pub(super) zone: Vec<usize>,
    /// Number of zones in which the home replicas of each partition lie.
    pub(super) spread: usize,
}

/// Computes the shares of `nodes`, which all have vnodes, with `n` home replicas of each partition.
pub(super) fn fair(nodes: &[&Member], partitions: u32, n: usize) -> Shares {
    let mut zones: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (at, node) in nodes.iter().enumerate() {
        zones.entry(&node.zone).or_default().push(at);
    }
    let q = f64::from(partitions);
    let spread = n.min(zones.len());
    let weight = |at: &usize| f64::from(nodes[*at].vnodes);

    let of_zones: Vec<Claim> = zones
        .values()
        .map(|inside| Claim {
            weight: inside.iter().map(weight).sum(),
            least: if zones.len() <= n { q } else { 0.0 },
            most: q * inside.len().min(n - spread + 1) as f64,
        })
        .collect();
    let mut shares = Shares {
        fair: vec![0.0; nodes.len()],
        capacity: vec![0; nodes.len()],
        zone: vec![0; nodes.len()],
        spread,
    };
    let totals = divide(q * n as f64, &of_zones);
    for (number, (inside, total)) in zones.values().zip(totals).enumerate() {
        let claim = |at: &usize| Claim { weight: weight(at), least: 0.0, most: q };
        let claims: Vec<Claim> = inside.iter().map(claim).collect();
        for (&at, fair) in inside.iter().zip(divide(total, &claims)) {
            shares.fair[at] = fair;
            shares.capacity[at] = capacity(fair).min(partitions);
            shares.zone[at] = number;
        }
    }
    shares
}

/// Number of partitions that a node with this fair share may hold: 5 % more, rounded down. At least
/// the fair share rounded up, or there would not be room for all partitions.
fn capacity(fair: f64) -> u32 {
    // Shares come from divisions, so a whole number may be slightly off.
    const ROUNDING_ERROR: f64 = 1e-6;
    (fair - ROUNDING_ERROR).ceil().max((fair * BOUND + ROUNDING_ERROR).floor()) as u32
}

/// Weight of a zone or a member, and the limits of its share.
struct Claim {
    weight: f64,
    least: f64,
    most: f64,
}

/// Divides `total` in proportion to the weights, within the limits of each claim.
///
/// Each share is weight × level, cut to its limits. The search halves the range of the level until
/// the shares add up to `total`. 64 steps find it to the last bit, the same on every machine.
fn divide(total: f64, claims: &[Claim]) -> Vec<f64> {
    let at_level =
        |level: f64| claims.iter().map(move |c| (c.weight * level).clamp(c.least, c.most));
    let lightest = claims.iter().map(|c| c.weight).fold(f64::INFINITY, f64::min);
    let mut low = 0.0;
    let mut high = total / lightest;
    for _ in 0..64 {
        let middle = (low + high) / 2.0;
        if at_level(middle).sum::<f64>() < total {
            low = middle;
        } else {
            high = middle;
        }
    }
    at_level(high).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares_of(nodes: &[(&str, u32)], partitions: u32, n: usize) -> Vec<f64> {
        let members: Vec<Member> = nodes
            .iter()
            .map(|&(zone, vnodes)| Member {
                name: "x".into(),
                zone: zone.into(),
                datacenter: String::new(),
                vnodes,
            })
            .collect();
        let shares = fair(&members.iter().collect::<Vec<_>>(), partitions, n);
        let total: f64 = shares.fair.iter().sum();
        assert!((total - f64::from(partitions) * n as f64).abs() < 1e-3, "{total}");
        shares.fair.iter().map(|fair| (fair * 100.0).round() / 100.0).collect()
    }

    #[test]
    fn shares_follow_vnodes_within_the_limits_of_zones_and_copies() {
        // One zone: in proportion.
        assert_eq!(shares_of(&[("", 1), ("", 1), ("", 2)], 64, 1), [16.0, 16.0, 32.0]);
        // No member holds a partition twice: the heavy one is cut at Q, the others share the rest.
        assert_eq!(shares_of(&[("", 9), ("", 1), ("", 1)], 64, 2), [64.0, 32.0, 32.0]);
        // As many zones as replicas: each zone holds all, divided by vnodes within it.
        let three = [("a", 256), ("a", 256), ("b", 256), ("c", 256), ("c", 512)];
        assert_eq!(shares_of(&three, 96, 3), [48.0, 48.0, 96.0, 32.0, 64.0]);
        // More zones than replicas: in proportion, but no zone holds a partition twice.
        let four = [("a", 900), ("b", 100), ("c", 100), ("d", 100)];
        assert_eq!(shares_of(&four, 90, 2), [90.0, 30.0, 30.0, 30.0]);
        // Fewer zones: the small one still holds all.
        let two = [("a", 256), ("a", 256), ("a", 256), ("b", 256)];
        assert_eq!(shares_of(&two, 90, 3), [60.0, 60.0, 60.0, 90.0]);
    }

    #[test]
    fn capacity_is_five_percent_more_but_at_least_rounded_up() {
        assert_eq!(capacity(100.0), 105);
        assert_eq!(capacity(6.4), 7);
        assert_eq!(capacity(7.0), 7);
        assert_eq!(capacity(153.6), 161);
    }
}
