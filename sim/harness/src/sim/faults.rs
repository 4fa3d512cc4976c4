//! Which faults a simulation draws, and on which roles.

use crate::plan::FaultKind;
use crate::plan::draw::{Draw, Needs, shuffled, signed};

/// Declares the enum with the rows of the table of faults, but without their fields.
macro_rules! declare {
    ($(#[$outer:meta])* pub enum $kind:ident;
     $(enum $part:ident { $(
        $(#[$doc:meta])* $variant:ident $fields:tt = Row {
            name: $name:literal,
            words: $words:expr,
            $(check: $check:expr,)?
            usual: $usual:literal,
            needs: $needs:ident,
            draw: $draw:expr,
        },
    )* })*) => {
        $(#[$outer])*
        pub enum $kind { $($($(#[$doc])* $variant,)*)* }

        const KINDS: &[$kind] = &[$($($kind::$variant,)*)*];
        const ROWS: &[Row] =
            &[$($(Row { name: $name, usual: $usual, needs: Needs::$needs, draw: $draw },)*)*];
    };
}

crate::fault_kinds! { declare! {
    /// A kind of fault. `sim/docs/faults.md` describes each.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    #[non_exhaustive]
    pub enum Fault;
} }

/// The columns of the table of faults that do not depend on the fields of a fault.
pub(crate) struct Row {
    name: &'static str,
    pub(super) usual: bool,
    pub(crate) needs: Needs,
    pub(crate) draw: fn(&mut Draw<'_>) -> FaultKind,
}

impl Fault {
    /// All kinds.
    pub const ALL: &[Self] = KINDS;

    /// The name in plans and reports.
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// The kind with this name.
    pub(crate) fn called(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|fault| fault.name() == name)
    }

    pub(crate) const fn row(self) -> &'static Row {
        &ROWS[self as usize]
    }
}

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
    pub(super) fn kinds(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        self.0.iter().map(|(fault, role)| (fault.name(), role.as_deref()))
    }

    pub(super) fn names(&self) -> Vec<&'static str> {
        self.kinds().map(|(name, _)| name).collect()
    }

    pub(super) fn roles(&self) -> impl Iterator<Item = &str> {
        self.kinds().filter_map(|(_, role)| role)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dice::Dice;
    use crate::machine::NodeNo;
    use crate::plan::draw;

    #[test]
    fn each_kind_is_drawn_and_written_under_its_name() {
        let (mut die, nodes) = (Dice::new(1).stream("test", 0, 0), [NodeNo(1), NodeNo(2)]);
        for fault in Fault::ALL {
            let drawn = draw::kind(&mut die, &nodes, 2, fault.name(), nodes[0]);
            assert_eq!(drawn.kind(), *fault);
            assert!(serde_json::json!(drawn).get(fault.name()).is_some(), "{drawn:?}");
            assert!(drawn.nodes().iter().all(|node| nodes.contains(node)), "{drawn:?}");
        }
    }

    #[test]
    fn no_usual_fault_makes_a_disk_fail() {
        let usual = Faults::usual().names();
        assert!(usual.contains(&"slow_disk") && usual.contains(&"partition"));
        assert!(!usual.iter().any(|name| name.starts_with("failing") || *name == "wiped_disk"));
    }
}
