//! Draws the rare large clusters. Each costs as much as several usual seeds.

use super::super::{NEVER_MS, NodePlan, Settings};
use super::Shape;
use crate::dice::Dice;

/// The way in which a cluster is large.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Size {
    Usual,
    /// 1,024 partitions, as in production.
    ManyPartitions,
    /// 11 to 13 storage nodes.
    ManyNodes,
    /// Two datacenters with at least four storage nodes each.
    LargeDatacenters,
}

impl Size {
    pub(super) fn draw(dice: Dice, shape: Shape) -> Self {
        let mut die = dice.stream("size", 0, 0);
        if shape == Shape::Datacenters {
            die.weighted(&[(3, Self::Usual), (1, Self::LargeDatacenters)])
        } else if shape.changes_copies() || super::restore::is_restored(dice) {
            Self::Usual
        } else {
            die.weighted(&[(78, Self::Usual), (1, Self::ManyPartitions), (1, Self::ManyNodes)])
        }
    }

    /// The nodes of a cluster of this size; `None`: the usual ones.
    pub(super) fn nodes(self, dice: Dice) -> Option<Vec<NodePlan>> {
        let mut die = dice.stream("size", 1, 0);
        let counts = match self {
            Self::Usual | Self::ManyPartitions => return None,
            Self::ManyNodes => [die.within(11, 13) as u32, 0],
            // With eight remote nodes, round trips that wait for each other take seconds.
            Self::LargeDatacenters if self.has_slow_wan(dice) => [4, 8],
            Self::LargeDatacenters => [4, die.pick(&[4, 5])],
        };
        let zones = die.within(1, 3) as u32;
        let inside = |(datacenter, count)| {
            let node = NodePlan { zone: 1, datacenter, drift_ppm: 0, proxy: false, spare: false };
            (0..count).map(move |at| NodePlan { zone: 1 + at % zones, ..node })
        };
        Some((1..).zip(counts).flat_map(inside).collect())
    }

    /// True if the WAN is slow, where there is one.
    pub(super) fn has_slow_wan(self, dice: Dice) -> bool {
        dice.stream("slow wan", 0, 0).chance(if self == Self::Usual { 25 } else { 60 })
    }

    /// Fits `settings` to this size.
    pub(super) fn adapt(self, settings: &mut Settings) {
        if self == Self::ManyPartitions {
            settings.partitions = 1_024;
            // The work of anti-entropy grows with the pairs of replicas.
            settings.replicas = settings.replicas.min(3);
            // The default period: a short one would compare thousands of trees a second.
            settings.anti_entropy_ms = settings.anti_entropy_ms.filter(|ms| *ms == NEVER_MS);
        }
    }
}
