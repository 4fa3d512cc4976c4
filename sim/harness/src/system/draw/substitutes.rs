//! Gives a substitute to each fault that may find nothing to hit, such as a loss of datagrams in a
//! system without UDP.
//!
//! A plan depends only on its seed, so it has both faults. The run decides between them, by what it
//! has done until they are due. The substitute is a fault of connections, since each service has
//! those.

use super::mix::Mix;
use crate::plan;
use crate::plan::draw::{self, Size};
use crate::plan::rows::Fault;

/// The kinds that only some systems can notice.
const SPECIFIC: [Fault; 3] = [Fault::LossyDatagrams, Fault::ClientLossyDatagrams, Fault::HttpError];

/// With their weights. Services meet resets far more often than the others.
const SUBSTITUTES: [(u64, Fault); 4] = [
    (6, Fault::ConnectionReset),
    (1, Fault::AcceptAndClose),
    (1, Fault::IdleDrop),
    (1, Fault::StalledConnection),
];

impl Mix<'_> {
    /// The ids of `faults` must be their places.
    pub(super) fn add_substitutes(&self, faults: &mut Vec<plan::Fault>) {
        let (size, mut allowed) = (Size::of(&self.stage), SUBSTITUTES.to_vec());
        allowed.retain(|(_, kind)| {
            !self.nodes(*kind).is_empty() && size.kinds_for(kind.name()).is_ok()
        });
        for original in faults.clone() {
            if allowed.is_empty() || !SPECIFIC.contains(&original.what.kind()) {
                continue;
            }
            let mut rng = self.dice.stream("substitute", 0, original.id.into());
            let kind = rng.weighted(&allowed);
            let (node, all) = (rng.pick(&self.nodes(kind)), self.stage.node_numbers());
            let what = draw::kind(&mut rng, &all, size.zones, kind.name(), node);
            let (id, instead_of) = (faults.len() as u32, Some(original.id));
            faults.push(plan::Fault { id, instead_of, what, ..original });
        }
    }
}
