//! Lets the disk of a [volume](crate::volume) act as a part of the disk of a machine.

use super::faults::Kind;
use super::{Disk, Fate};

impl Disk {
    /// Performs `call` under the faults of `own`, the caller's disk. Space that it takes is missing
    /// there too. A lossless volume meets no fault.
    pub(crate) fn with_faults_of<T>(
        &mut self,
        own: &mut Disk,
        call: impl FnOnce(&mut Disk) -> T,
    ) -> T {
        let (used, changes, capacity) = (self.used, self.changes(), own.faults.capacity);
        let result = if self.is_lossless() {
            call(self)
        } else {
            std::mem::swap(&mut self.faults, &mut own.faults);
            self.faults.capacity =
                capacity.map(|all| all.saturating_add(used).saturating_sub(own.used));
            let result = call(self);
            std::mem::swap(&mut self.faults, &mut own.faults);
            own.faults.capacity =
                capacity.map(|all| all.saturating_add(used).saturating_sub(self.used));
            result
        };
        if self.changes() != changes {
            own.changed();
        }
        own.losses.append(&mut self.losses);
        result
    }

    /// A power loss with the settings and the RNG of `own`, in whose report it appears.
    pub(crate) fn lose_power_with(&mut self, own: &mut Disk) -> Fate {
        (self.exposes_garbage, self.orders_appends) = (own.exposes_garbage, own.orders_appends);
        let fate = match self.faults.kept_at_power_loss.take() {
            Some(kept) if !self.is_lossless() => self.crash_keeping(&kept),
            Some(_) | None => self.power_loss_by(&mut own.faults.rng(Kind::PowerLoss)),
        };
        own.losses.append(&mut self.losses);
        fate
    }
}
