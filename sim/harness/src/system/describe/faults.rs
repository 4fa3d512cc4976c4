//! Which faults a simulation draws, and on which roles.

use crate::plan::rows::Fault;

pub(crate) const DEPLOYS: &[Fault] = &[Fault::RollingRestart, Fault::Upgrade, Fault::Rollback];

/// The faults from which seeds draw. A fault of links also hits those between a node and the
/// clients: with [`Fault::SlowLink`] seeds have [`Fault::ClientSlowLink`] too.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Faults(Vec<(Fault, Option<String>)>);

impl Faults {
    /// No faults. Packets are still delayed, and on some seeds lost or reordered.
    pub const fn none() -> Self {
        Self(Vec::new())
    }

    /// The faults that any service should bear: those of network and processes, connection resets,
    /// short reads and writes, power loss, clock drift and steps, and slow disks. No disk fails or
    /// forgets what was synced.
    pub fn usual() -> Self {
        Self(
            Fault::ALL
                .iter()
                .filter(|fault| fault.row().usual)
                .map(|fault| (*fault, None))
                .collect(),
        )
    }

    /// Adds `fault` on all roles.
    pub fn with(mut self, fault: Fault) -> Self {
        self.0.push((fault, None));
        self
    }

    /// Adds `fault` on one role.
    pub fn on(mut self, role: &str, fault: Fault) -> Self {
        self.0.push((fault, Some(role.to_owned())));
        self
    }

    /// Removes `fault` from all roles.
    pub fn without(mut self, fault: Fault) -> Self {
        self.0.retain(|(kind, _)| *kind != fault);
        self
    }

    /// The name of each kind, with its role.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        self.0.iter().map(|(fault, role)| (fault.name(), role.as_deref()))
    }

    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.kinds().map(|(name, _)| name).collect()
    }

    pub(crate) fn roles(&self) -> impl Iterator<Item = &str> {
        self.kinds().filter_map(|(_, role)| role)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_usual_fault_makes_a_disk_fail() {
        let usual = Faults::usual().names();
        assert!(usual.contains(&"slow_disk") && usual.contains(&"partition"));
        assert!(!usual.iter().any(|name| name.starts_with("failing") || *name == "wiped_disk"));
    }
}
