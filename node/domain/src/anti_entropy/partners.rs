//! With which replicas a copy is compared: all in its datacenter, and one of each other one.
//!
//! The first home replica of a datacenter that is not down is compared with others for all of it,
//! so that what differs crosses a wide link once. An unverified copy is compared with all
//! replicas of other datacenters: all disks of its own may be lost, and the first one there too.
//! While N changes, each replica is compared with all that counted before.

use super::schedule::Place;
use crate::ring::{DatacenterId, NodeIndex};
use starling_runtime::mutant;

/// A home replica of the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// Its node.
    pub node: NodeIndex,
    /// Its datacenter.
    pub datacenter: Option<DatacenterId>,
    /// It is this node's copy.
    pub is_own: bool,
    /// Its node is down.
    pub is_down: bool,
    /// A change of N adds it.
    pub is_new: bool,
}

/// This node's copy of the partition.
#[derive(Clone, Copy, Debug)]
pub struct OwnCopy {
    /// Its datacenter.
    pub datacenter: Option<DatacenterId>,
    /// It may lack acked writes.
    pub is_unverified: bool,
    /// N changes.
    pub is_resizing: bool,
    /// Other datacenters have replicas.
    pub has_far: bool,
}

impl OwnCopy {
    /// Those of the partition's `homes` with which it is compared.
    pub fn partners(self, homes: &[Candidate]) -> Vec<(NodeIndex, Place)> {
        let speaks_for_all =
            self.is_unverified || homes.iter().any(|home| home.is_own && is_first(home, homes));
        let mut partners = Vec::new();
        for home in homes.iter().filter(|home| !home.is_own) {
            let place = match home.datacenter == self.datacenter {
                true if self.has_far && is_first(home, homes) => Place::First,
                true => Place::Near,
                false if home.is_new => Place::Receiver,
                false => Place::Far,
            };
            let is_needed = match place {
                Place::Near | Place::First => true,
                Place::Far if self.is_resizing => true,
                Place::Far if self.is_unverified && !mutant("one-remote-replica-verifies") => true,
                Place::Far | Place::Receiver => speaks_for_all && is_first(home, homes),
            };
            if is_needed {
                partners.push((home.node, place));
            }
        }
        partners
    }
}

/// True if `home` stands for its datacenter.
fn is_first(home: &Candidate, homes: &[Candidate]) -> bool {
    let mut inside = homes.iter().filter(|other| other.datacenter == home.datacenter);
    let first_up = inside.clone().find(|other| !other.is_down);
    first_up.or_else(|| inside.next()) == Some(home)
}
