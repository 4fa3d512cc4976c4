//! Decides between a fault and its [substitute](crate::plan::Plan::instead_of).

use std::collections::BTreeMap;

use super::Faults;
use crate::plan::FaultKind;
use crate::sync::lock;

impl Faults {
    /// Leaves out one fault of the pair to which the one at `place` belongs, if there is a pair.
    pub(super) fn choose_between(&self, place: usize) {
        let mut pairs = self.pairs();
        let Some((original, substitute)) = pairs.find(|pair| place == pair.0 || place == pair.1)
        else {
            return;
        };
        let fits_now = self.common(original).is_none_or(|what| self.can_hit(what));
        let mut state = lock(&self.state);
        let fits = *state.fits.entry(original).or_insert(fits_now);
        state.refused.insert(if fits { substitute } else { original });
    }

    /// True if the other fault of its pair was chosen. `fits` has the choices so far.
    pub(super) fn has_given_way(&self, place: usize, fits: &BTreeMap<usize, bool>) -> bool {
        self.pairs().any(|(original, substitute)| match fits.get(&original) {
            Some(true) => place == substitute,
            Some(false) => place == original,
            None => false,
        })
    }

    /// The place of each fault that has a substitute, and the place of that.
    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> {
        self.planned().filter_map(|(place, fault)| Some((fault.instead_of?, place)))
    }

    /// False if the run so far says that `what` would do nothing.
    #[expect(clippy::wildcard_enum_match_arm, reason = "any system can notice the other kinds")]
    fn can_hit(&self, what: &FaultKind) -> bool {
        match what {
            FaultKind::LossyDatagrams { .. } | FaultKind::ClientLossyDatagrams { .. } => {
                starling_world::net::has_carried_datagrams()
            }
            FaultKind::HttpError { node, .. } => lock(&self.cluster.steps).may_serve_http(*node),
            _ => true,
        }
    }
}
