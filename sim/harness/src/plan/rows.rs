//! The kinds of fault without their fields, each with its row of the [table](super::kinds).

use super::FaultKind;
use super::draw::{Draw, Needs, shuffled, signed};

/// Declares the enum with the rows of the table of faults, but without their fields.
macro_rules! declare {
    ($(#[$outer:meta])* pub enum $kind:ident;
     $(
        $(#[$doc:meta])* $variant:ident $fields:tt = Row {
            name: $name:literal,
            words: $words:expr,
            $(check: $check:expr,)?
            usual: $usual:literal,
            needs: $needs:ident,
            draw: $draw:expr,
        },
    )*) => {
        $(#[$outer])*
        pub enum $kind { $($(#[$doc])* $variant,)* }

        const KINDS: &[$kind] = &[$($kind::$variant,)*];
        const ROWS: &[Row] =
            &[$(Row { name: $name, usual: $usual, needs: Needs::$needs, draw: $draw },)*];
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
    pub(crate) usual: bool,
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
}
