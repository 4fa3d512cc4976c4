//! Decides what follows an attempt to collect the acks of a write.
//!
//! The ring can change while acks come in. They may then be the wrong acks, and the coordinator
//! sends the same write again. That is safe: a replica that has the write only acks once more.

use starling_runtime::mutant;

/// An attempt that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteAttempt {
    /// True if it has the acks that its ring asked for.
    pub is_met: bool,
    /// True if fallbacks counted.
    pub is_sloppy: bool,
    /// True if a node acked for two replicas, and so counted only once.
    pub has_duplicate: bool,
    /// True if a node that acked was removed meanwhile.
    pub has_removed_node: bool,
    /// True if the request's deadline has not passed.
    pub has_time: bool,
    /// What became of the ring meanwhile.
    pub ring: RingDrift,
}

/// How the ring at the end of an attempt differs from the ring at its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RingDrift {
    /// It is the same ring, and no replica moves in it.
    Still,
    /// Replicas may have moved, but the write needs the same acks.
    Moving,
    /// The write needs other acks: replicas that had to ack may be gone.
    OtherNeeds,
    /// A change of N has taken its next step, and nodes may have acked under that step.
    Resized,
}

/// What the coordinator does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterAttempt {
    /// It acks the write.
    Ack,
    /// It responds that the quorum was not met.
    Fail,
    /// It sends the write again, under the present ring.
    Retry {
        /// True if fallbacks count in that attempt.
        sloppy: bool,
    },
}

impl WriteAttempt {
    /// Decides what follows.
    pub fn decide(&self) -> AfterAttempt {
        if self.needs_strict_attempt() {
            return AfterAttempt::Retry { sloppy: false };
        }
        let has_wrong_acks = match self.ring {
            RingDrift::Resized => true,
            RingDrift::OtherNeeds => !self.is_met,
            RingDrift::Still | RingDrift::Moving => false,
        };
        if has_wrong_acks {
            return AfterAttempt::Retry { sloppy: self.is_sloppy };
        }
        // A removed node did not know yet that others hold its replicas.
        if !self.is_met || self.has_removed_node {
            return AfterAttempt::Fail;
        }
        AfterAttempt::Ack
    }

    /// True if a replica has moved to a node that acked a hint, which ended the wait for a slow
    /// home replica. A strict attempt waits for that replica.
    fn needs_strict_attempt(&self) -> bool {
        if self.is_met || !self.is_sloppy || !self.has_duplicate {
            return false;
        }
        if self.ring == RingDrift::Still || !self.has_time {
            return false;
        }
        !mutant("fallback-turned-home-fails-a-write")
    }
}

#[cfg(test)]
mod tests {
    use super::AfterAttempt::{Ack, Fail, Retry};
    use super::RingDrift::{Moving, OtherNeeds, Resized, Still};
    use super::*;

    const MET: WriteAttempt = WriteAttempt {
        is_met: true,
        is_sloppy: true,
        has_duplicate: false,
        has_removed_node: false,
        has_time: true,
        ring: Still,
    };
    const UNMET: WriteAttempt = WriteAttempt { is_met: false, ..MET };

    #[test]
    fn write_is_sent_again_if_the_ring_asks_for_other_acks() {
        let again = Retry { sloppy: true };
        for (ring, if_met, if_unmet) in [
            (Still, Ack, Fail),
            (Moving, Ack, Fail),
            (OtherNeeds, Ack, again),
            (Resized, again, again),
        ] {
            assert_eq!(WriteAttempt { ring, ..MET }.decide(), if_met, "{ring:?}");
            assert_eq!(WriteAttempt { ring, ..UNMET }.decide(), if_unmet, "{ring:?}");
        }
    }

    #[test]
    fn ack_of_a_removed_node_fails_the_write() {
        assert_eq!(WriteAttempt { ring: Moving, has_removed_node: true, ..MET }.decide(), Fail);
    }

    #[test]
    fn fallback_that_became_a_home_replica_causes_one_strict_attempt() {
        let doubled = WriteAttempt { ring: Moving, has_duplicate: true, ..UNMET };
        assert_eq!(doubled.decide(), Retry { sloppy: false });
        assert_eq!(WriteAttempt { is_sloppy: false, ..doubled }.decide(), Fail);
        assert_eq!(WriteAttempt { has_time: false, ..doubled }.decide(), Fail);
        assert_eq!(WriteAttempt { ring: Still, ..doubled }.decide(), Fail);
    }
}
