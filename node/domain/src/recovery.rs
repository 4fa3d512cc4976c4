//! Whether a data directory is old, and what its replicas may do meanwhile.
//!
//! A snapshot, a disk image or an empty directory has missed a part of the cluster's history. It
//! may lack acked writes, hold deleted ones, and claim replicas that have moved. It may also have
//! the last copy of a key. Detectors only supply [`Evidence`]. The directory keeps one durable
//! [`DirectoryState`], and one procedure acts on it:
//!
//! ```text
//!           evidence         all steps are durable         every replica is settled
//! Current ───────────▶ Old ───────────────────────▶ Recovering ───────────────────────▶ Current
//!                       ▲──────── more evidence ────────┘
//! ```
//!
//! Each [`Step`] may be repeated, so a start in the state `Old` begins again with the first one.
//! [`ReplicaState::may`] says what a replica may do in each state. The
//! [hand-over model](crate::ring::handover) runs these rules with a crash at any step.

use crate::causality::NodeId;
use crate::codec::{DecodeError, Decoder, Encode};
use crate::ring::admission::Admission;
use crate::ring::handover::{Holding, Role};
use crate::ring::{NodeIndex, PartitionId, Ring};
use starling_runtime::mutant;

/// A reason to believe that the directory is old.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Evidence {
    /// It has the marker of a snapshot.
    Snapshot,
    /// Gossip, a handshake or a rival shows that another process had this generation of it. Or a
    /// peer knows that the log had come further before this generation began.
    Generation(u64),
    /// A ring has moved a replica that the directory serves. The cluster may have forgotten a ring
    /// as well as the directory, so this says nothing about its hints.
    MovedReplica,
    /// It has no ring file, so it cannot know which replicas it has handed over.
    NoRing,
}

/// What is known about the age of the directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum DirectoryState {
    /// Nothing says that it is old.
    #[default]
    Current,
    /// It is old, and the [`STEPS`] are due. None of its data counts.
    Old(Findings),
    /// The steps are done. Its replicas are still compared, or their data is handed off.
    Recovering,
}

/// What the evidence has shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Findings {
    /// Hints up to this time of the hint clock are from the old directory; 0: none are.
    pub hints_through_ms: u64,
    /// The highest generation that another process had; 0: none is known.
    pub generation: u64,
}

/// One step of the procedure. Each is durable before the next begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Marks all data as unverified, which also ends its votes.
    Distrust,
    /// Moves old hints to the quarantine: their keys may have been deleted since.
    RetireHints,
    /// Withdraws the [admission](crate::ring::admission), and [reviews](reviewed) each replica.
    Review,
    /// Takes a new id or a higher generation. This is last, since it hides the age from others.
    Supersede,
}

/// The procedure.
pub const STEPS: [Step; 4] = [Step::Distrust, Step::RetireHints, Step::Review, Step::Supersede];

impl DirectoryState {
    /// The state after `evidence`, in a process that opened the directory at `opened_ms` of the
    /// hint clock.
    #[must_use]
    pub fn with(self, evidence: Evidence, opened_ms: u64) -> Self {
        let known = self.findings().unwrap_or_default();
        let hints_through_ms = known.hints_through_ms.max(opened_ms);
        match (evidence, self) {
            // Its data is as good as before, or is unverified from birth.
            (Evidence::NoRing, Self::Current | Self::Recovering) => Self::Recovering,
            (Evidence::NoRing, Self::Old(_)) => self,
            (Evidence::MovedReplica, _) if !mutant("forgotten-change-retires-hints") => {
                Self::Old(known)
            }
            (Evidence::MovedReplica | Evidence::Snapshot, _) => {
                Self::Old(Findings { hints_through_ms, ..known })
            }
            (Evidence::Generation(other), _) => {
                Self::Old(Findings { hints_through_ms, generation: known.generation.max(other) })
            }
        }
    }

    /// What the steps have to act on; `None`: they are not due.
    pub fn findings(self) -> Option<Findings> {
        match self {
            Self::Old(findings) => Some(findings),
            Self::Current | Self::Recovering => None,
        }
    }

    /// The state after all steps have acted on `done`. Later findings keep them due.
    #[must_use]
    pub fn after_steps(self, done: Findings) -> Self {
        if self == Self::Old(done) { Self::Recovering } else { self }
    }

    /// The id under which a directory takes replicas over. An old one may have forgotten that it
    /// took one, so givers must see it as another disk. Each recovery draws a new `salt` for that.
    pub fn id_for_givers(self, id: NodeId, salt: u64) -> NodeId {
        if mutant("old-directory-denies-a-take-over") {
            return id;
        }
        // The new salt comes only with the steps.
        if self.findings().is_some() { NodeId(!id.0) } else { NodeId(id.0 ^ salt) }
    }

    /// The state once every replica [is settled](ReplicaState::is_settled).
    #[must_use]
    pub fn settled(self) -> Self {
        if self == Self::Recovering { Self::Current } else { self }
    }

    /// Appends the encoding.
    pub fn encode(self, out: &mut Vec<u8>) {
        match self {
            Self::Current => out.push(0),
            Self::Old(Findings { hints_through_ms, generation }) => {
                out.push(1);
                out.put_varint(hints_through_ms);
                out.put_varint(generation);
            }
            Self::Recovering => out.push(2),
        }
    }

    /// Reads what [`encode`](Self::encode) wrote.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(bytes);
        let state = match from.u8("state")? {
            0 => Self::Current,
            1 => Self::Old(Findings {
                hints_through_ms: from.varint("hints")?,
                generation: from.varint("generation")?,
            }),
            2 => Self::Recovering,
            _ => return Err(DecodeError::Invalid("state")),
        };
        from.finish().map(|()| state)
    }
}

/// What a replica is asked to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Duty {
    /// Count in a read, or in a listing of ordinary keys.
    Serve,
    /// Count in a vote on a register, or in a listing of registers.
    Vote,
    /// Go to its next holder.
    HandOver,
    /// Be removed without offering its data to the home replicas first.
    Discard,
}

/// Where the ring has a replica, seen from one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Placement {
    /// No other node may hold it.
    Here,
    /// It moves: this node or another one may hold it.
    Moving,
    /// Only other nodes may hold it.
    Elsewhere,
}

impl Placement {
    /// Where `ring` has the replica that `me` claims of `partition`. One that is not claimed, or
    /// that the ring has retired, is nobody else's.
    pub fn of(ring: &Ring, me: Option<NodeIndex>, partition: u32, holding: Holding) -> Self {
        let candidates = holding.claimed().map(|id| ring.candidates(PartitionId(partition), id));
        Self::among(&candidates.unwrap_or_default(), me)
    }

    /// True if a directory that has this `holding` must be old. `has_lost_a_vote`: an earlier
    /// directory has voted for the ring, so what moves in it may have moved already.
    pub fn is_evidence(self, holding: Holding, has_lost_a_vote: bool) -> bool {
        let has_moved = self == Self::Elsewhere || self == Self::Moving && has_lost_a_vote;
        has_moved && holding.served().is_some()
    }

    /// The placement of a replica that the `candidates` may hold.
    pub fn among(candidates: &[NodeIndex], me: Option<NodeIndex>) -> Self {
        let is_candidate = me.is_some_and(|me| candidates.contains(&me));
        match (is_candidate, candidates.len()) {
            (_, 0) | (true, 1) => Self::Here,
            (true, _) => Self::Moving,
            (false, _) => Self::Elsewhere,
        }
    }
}

/// What a node holds once it has compared its claim with the ring.
pub fn reviewed(
    mut holding: Holding,
    placement: Placement,
    directory: DirectoryState,
    admission: Admission,
) -> Holding {
    // A crash may have come between the steps of a recovery and the review at the next start.
    let is_withdrawn = directory.findings().is_some()
        || directory == DirectoryState::Recovering && admission == Admission::AwaitedWithOldId;
    if placement == Placement::Elsewhere && holding.claimed().is_some() {
        holding.void();
    } else if is_withdrawn {
        holding.suspend();
    }
    holding
}

/// All that decides what one replica of this node may do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ReplicaState {
    /// The state of its directory.
    pub directory: DirectoryState,
    /// This node's part in it.
    pub holding: Holding,
    /// The data in question lacks no acked write, as far as the engine knows.
    pub is_verified: bool,
    /// It has all votes that it ever gave.
    pub has_votes: bool,
}

impl ReplicaState {
    /// The state of a replica that has its votes.
    pub fn new(directory: DirectoryState, holding: Holding, is_verified: bool) -> Self {
        Self { directory, holding, is_verified, has_votes: true }
    }

    /// True if the replica may do `duty`.
    pub fn may(self, duty: Duty) -> bool {
        let role = self.holding.role;
        // A replica that is being handed over still tells the receiver whether it votes.
        let is_here = matches!(role, Role::Serving { .. } | Role::HandingOver(_));
        match duty {
            Duty::Serve => matches!(role, Role::Serving { .. }) && self.is_intact(),
            Duty::Vote => is_here && self.is_intact() && self.has_votes,
            Duty::HandOver => is_here && self.is_intact(),
            // A copy that was handed over is verified. No node has confirmed that it has any other.
            Duty::Discard => {
                role == Role::Released && (self.is_trusted() || mutant("old-copy-is-discarded"))
            }
        }
    }

    /// True if nothing about this replica depends on the age of the directory any more.
    pub fn is_settled(self) -> bool {
        match self.holding.role {
            Role::Free | Role::Receiving { .. } => true,
            Role::Serving { .. } | Role::HandingOver(_) => self.is_intact(),
            Role::Released | Role::Recovering => false,
        }
    }

    fn is_intact(self) -> bool {
        self.is_verified && self.directory.findings().is_none()
    }

    /// False if the data and the claim to it may be from an old directory.
    fn is_trusted(self) -> bool {
        self.directory == DirectoryState::Current || self.is_intact()
    }
}

#[cfg(test)]
mod tests {
    use super::DirectoryState::{Current, Old, Recovering};
    use super::*;
    use crate::ring::ReplicaId;

    const SERVING: Role = Role::Serving { from: None };

    fn old(hints_through_ms: u64, generation: u64) -> DirectoryState {
        Old(Findings { hints_through_ms, generation })
    }

    fn replica(directory: DirectoryState, role: Role, is_verified: bool) -> ReplicaState {
        ReplicaState::new(directory, Holding { replica: ReplicaId(1), role }, is_verified)
    }

    #[test]
    fn evidence_adds_up_and_keeps_younger_hints() {
        for (before, evidence, after) in [
            (Current, Evidence::Snapshot, old(50, 0)),
            (Current, Evidence::MovedReplica, old(0, 0)),
            (Current, Evidence::NoRing, Recovering),
            (Recovering, Evidence::MovedReplica, old(0, 0)),
            (Recovering, Evidence::Generation(7), old(50, 7)),
            (old(20, 9), Evidence::Generation(7), old(50, 9)),
            (old(20, 9), Evidence::MovedReplica, old(20, 9)),
            (old(20, 9), Evidence::NoRing, old(20, 9)),
        ] {
            assert_eq!(before.with(evidence, 50), after, "{before:?} with {evidence:?}");
        }
    }

    #[test]
    fn evidence_during_the_steps_keeps_them_due() {
        let done = Findings { hints_through_ms: 50, generation: 7 };
        assert_eq!(old(50, 7).after_steps(done), Recovering);
        assert_eq!(old(50, 8).after_steps(done), old(50, 8));
        assert_eq!([Recovering, old(0, 0)].map(DirectoryState::settled), [Current, old(0, 0)]);
    }

    #[test]
    fn duties_follow_from_directory_role_and_verification() {
        use Duty::{Discard, HandOver, Serve, Vote};
        for (state, allowed) in [
            (replica(Current, SERVING, true), &[Serve, Vote, HandOver][..]),
            (replica(Recovering, SERVING, true), &[Serve, Vote, HandOver]),
            (
                ReplicaState { has_votes: false, ..replica(Current, SERVING, true) },
                &[Serve, HandOver],
            ),
            (replica(old(0, 0), SERVING, true), &[]),
            (replica(Current, SERVING, false), &[]),
            (replica(Recovering, Role::Recovering, true), &[]),
            (replica(Current, Role::Released, false), &[Discard]),
            (replica(Recovering, Role::Released, true), &[Discard]),
            (replica(Recovering, Role::Released, false), &[]),
            (replica(old(0, 0), Role::Released, true), &[]),
        ] {
            let all = [Serve, Vote, HandOver, Discard].into_iter();
            assert_eq!(
                all.filter(|duty| state.may(*duty)).collect::<Vec<_>>(),
                allowed,
                "{state:?}"
            );
        }
    }

    #[test]
    fn encoding_is_stable() {
        for (state, bytes) in
            [(Current, &[0][..]), (old(300, 7), &[1, 172, 2, 7]), (Recovering, &[2])]
        {
            let mut out = Vec::new();
            state.encode(&mut out);
            assert_eq!((&out[..], DirectoryState::decode(bytes)), (bytes, Ok(state)));
        }
        for bad in [&[][..], &[3], &[1, 5], &[2, 0]] {
            assert!(DirectoryState::decode(bad).is_err(), "{bad:?}");
        }
    }
}
