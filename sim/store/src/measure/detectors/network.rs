//! Delays, loses and copies datagrams, and cuts links in one direction.
//!
//! Delays are between 0.25 and 16 ms, mostly 1 to 4 ms. A few are much longer, so datagrams
//! overtake each other. Each datagram is lost or copied independently of the others. A cut link
//! drops what is sent after the cut; earlier datagrams still arrive.
//!
//! There may be two datacenters. Datagrams between them take 250 ms longer, and 2 % more are lost.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::dice::Die;

use super::MemberIndex;

/// The shortest and the longest delay, in µs.
const DELAY_US: (u64, u64) = (250, 16_000);
/// What a datagram to another datacenter takes longer.
const FAR_DELAY: Duration = Duration::from_millis(250);
/// Datagrams to another datacenter that are lost besides, of a thousand.
const FAR_LOST_PER_MILLE: u64 = 20;

/// Rates of lost and copied datagrams.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Network {
    /// Lost datagrams, of a thousand.
    pub lost_per_mille: u64,
    /// Datagrams that arrive twice, of a thousand that are not lost.
    pub twice_per_mille: u64,
    /// True: every second member is in another datacenter.
    pub is_wide: bool,
}

impl Network {
    /// The datacenter of a member, from 0.
    pub const fn datacenter_of(&self, member: MemberIndex) -> usize {
        if self.is_wide { member % 2 } else { 0 }
    }
}

/// The links between all members.
#[derive(Debug)]
pub(super) struct Links {
    network: Network,
    cut: BTreeSet<(MemberIndex, MemberIndex)>,
    die: Die,
}

impl Links {
    pub(super) const fn new(network: Network, die: Die) -> Self {
        Self { network, cut: BTreeSet::new(), die }
    }

    /// Cuts or heals the link in one direction.
    pub(super) fn set_cut(&mut self, from: MemberIndex, to: MemberIndex, cut: bool) {
        if cut {
            self.cut.insert((from, to));
        } else {
            self.cut.remove(&(from, to));
        }
    }

    /// Delays of the datagram and of its copy. `None`: lost, or not copied.
    ///
    /// Draws from the generator even if the link is cut. Otherwise a cut would change the delays of
    /// other datagrams. The delay of a copy is an exception, since no experiment has both copies
    /// and cuts.
    pub(super) fn delivery(&mut self, from: MemberIndex, to: MemberIndex) -> [Option<Duration>; 2] {
        let is_far = self.network.datacenter_of(from) != self.network.datacenter_of(to);
        let (far_delay, far_lost) =
            if is_far { (FAR_DELAY, FAR_LOST_PER_MILLE) } else { (Duration::ZERO, 0) };
        let lost = self.die.within(1, 1_000) <= self.network.lost_per_mille + far_lost;
        let twice = self.die.within(1, 1_000) <= self.network.twice_per_mille;
        let delay = far_delay + self.delay();
        if lost || self.cut.contains(&(from, to)) {
            return [None, None];
        }
        [Some(delay), if twice { Some(far_delay + self.delay()) } else { None }]
    }

    fn delay(&mut self) -> Duration {
        Duration::from_micros(self.die.magnitude(DELAY_US.0, DELAY_US.1))
    }
}
