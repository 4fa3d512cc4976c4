//! Raises the floor of this node's registers for a restore or an import.

use std::sync::atomic::Ordering;

use super::Replica;
use crate::domain::refusal::Refusal;
use crate::runtime::mutant;

impl Replica {
    /// Refuses all ballots up to the round `floor` from now on, also after a restart.
    ///
    /// # Errors
    /// [`Refusal::Storage`]; the floor holds until a restart.
    pub(in crate::service) async fn raise_floor(&self, floor: u64) -> Result<(), Refusal> {
        // A proposer with a full disk must not go on with a ballot below it.
        if !mutant("floor-needs-a-disk") {
            self.voting.unsaved_floor.fetch_max(floor, Ordering::AcqRel);
        }
        if self.engine.registers().floor >= floor {
            return Ok(());
        }
        let raised =
            self.engine.change_registers(move |saved| saved.floor = saved.floor.max(floor));
        let reason = |error| format!("cannot write the file registers: {error}");
        let raised = raised
            .await
            .or_else(|error| if mutant("floor-needs-a-disk") { Ok(()) } else { Err(error) });
        raised.map_err(|error| Refusal::Storage { reason: reason(error) })
    }
}
