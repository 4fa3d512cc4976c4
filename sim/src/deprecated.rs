//! Deprecated names of earlier releases. `node/docs/upgrading.md` describes them.
//!
//! The module `x` re-exports the contents of `in_x`.
#![doc(hidden)]
#![expect(non_upper_case_globals, reason = "these constants were variants")]

pub(crate) mod mutants;
pub(crate) mod plan;
mod record;
pub(crate) mod sweep;

#[deprecated = "use `measure::detectors`"]
pub mod lab {
    #[cfg(feature = "compare")]
    pub use crate::measure::detectors::chitchat;
    #[cfg(feature = "compare")]
    pub use crate::measure::detectors::foca;
    pub use crate::measure::detectors::{
        Belief, Datagram, Detector as Subject, Factory, Outbox, address_of, experiment,
        index_of as place_of, judge, network, starling, table,
    };

    #[deprecated = "use `measure::detectors::MemberIndex`"]
    pub type Place = crate::measure::detectors::MemberIndex;

    #[deprecated = "use `measure::detectors::StartInfo`"]
    pub type Seat = crate::measure::detectors::StartInfo;

    #[deprecated = "use `measure::detectors::simulation`"]
    pub mod arena {
        pub use crate::measure::detectors::simulation::{Change, Outcome, Traffic, run};
    }

    #[deprecated = "use `measure::detectors::schedule`"]
    pub mod course {
        pub use crate::measure::detectors::schedule::{BEGIN, Incident};

        #[deprecated = "use `measure::detectors::schedule::Schedule`"]
        pub type Course = crate::measure::detectors::schedule::Schedule;
    }
}

#[deprecated = "use `measure::quality`"]
pub mod quality {
    pub use crate::measure::quality::{Quality, Scenario};
}

pub(super) mod in_history {
    pub use crate::machine::{ClientNo as ClientId, NodeNo as NodeIndex};

    #[deprecated = "use `machine::Machine`"]
    pub type Endpoint = crate::machine::Machine;

    #[deprecated = "use `history::HintChange`"]
    pub type HintDeed = crate::history::HintChange;

    #[deprecated = "use `history::HintNote`"]
    pub type HintStep = crate::history::HintNote;

    #[deprecated = "use `history::Process`"]
    pub type Life = crate::history::Process;
}

#[cfg(madsim)]
pub(super) mod in_run {
    #[deprecated = "use `measure::large`"]
    pub mod large {
        pub use crate::measure::large::{COMPLETE_WITHIN, Large, Progress, run};

        #[deprecated = "use `measure::large::LargeResult`"]
        pub type Calm = crate::measure::large::LargeResult;
    }

    #[deprecated = "use `measure::staleness`"]
    pub mod staleness {
        pub use crate::measure::staleness::{Measured, PAUSES_US, ROWS, Row, Staleness, run};
    }
}

#[doc(hidden)]
impl crate::oracle::Violation {
    /// True if the main check of its invariant is about liveness. Its own check may not be.
    #[deprecated = "an invariant has checks of both kinds: use `Record::lead` and the verdict"]
    pub const fn is_about_liveness(&self) -> bool {
        matches!(self.point, 3 | 7 | 8 | 10)
    }
}

#[doc(hidden)]
impl crate::plan::Moment {
    #[deprecated = "use `CLIENT_ACKED`"]
    pub const ClientAcked: Self = Self::CLIENT_ACKED;

    #[deprecated = "use `DISK_CREATE`"]
    pub const DiskCreate: Self = Self::DISK_CREATE;

    #[deprecated = "use `DISK_SYNC`"]
    pub const DiskSync: Self = Self::DISK_SYNC;

    #[deprecated = "use `DISK_SYNC_DIR`"]
    pub const DiskSyncDir: Self = Self::DISK_SYNC_DIR;

    #[deprecated = "use `DISK_WRITE`"]
    pub const DiskWrite: Self = Self::DISK_WRITE;

    #[deprecated = "use `DOT_MINTED`"]
    pub const DotMinted: Self = Self::DOT_MINTED;

    #[deprecated = "use `EDIT_BEGUN`"]
    pub const EditBegun: Self = Self::EDIT_BEGUN;

    #[deprecated = "use `HINT_DELIVERED`"]
    pub const HintDelivered: Self = Self::HINT_DELIVERED;
}
