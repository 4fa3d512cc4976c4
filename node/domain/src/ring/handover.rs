//! What a node holds of one partition, and how a replica moves to another node.
//!
//! Each replica has one *holder* at any time, and only the holder answers for it. So a quorum means
//! the same while data moves, and a node that still copies costs no request anything.
//!
//! ```text
//! receiver d                                        holder c
//!   exchanges until nothing differs, syncs its copy
//!   ── take over: replica, hash of the copy, token ──▶ the same hash here?
//!                                                      then it answers no request from now on,
//!   ◀───────────────────────────── given ──────────── and syncs that
//!   syncs that it is the holder, and answers requests
//!   ── taken: token ─────────────────────────────────▶ removes its copy
//!
//! Free ─ the ring names it ─▶ Receiving ─ given ─▶ Serving ─ take over ─▶ HandingOver
//!   ▲                                                 ▲─────── declined ─────┘   │
//!   └─ the copy is removed ─ Released ◀─────────────── taken ────────────────────┘
//! ```
//!
//! - The comparison of hashes and the change to `HandingOver` are one step, under the lock that
//!   every write of the partition takes. So the receiver has all that the holder ever acked.
//! - If the receiver does not answer, the holder asks whether it has taken the replica. It serves
//!   again only after a clear "no". A receiver that has said "no" never takes what was given
//!   before, since that attempt has ended.
//! - A holder hands a replica on only after the node before it knows that it was taken. So the
//!   question always finds a node that knows the answer.
//! - A node whose folder is an older copy asks all nodes that may hold its replicas now. It serves
//!   again only if none does. It asks the receiver last, since the replica may move there
//!   meanwhile. A receiver says "no" only between its attempts.
//! - A receiver that lost its disk cannot know. Then the holder before it serves again, and its
//!   copy counts as unverified until it was compared with the other replicas.
//!
//! The model in the tests runs this between seven nodes with lost and late messages, crashes,
//! wiped disks and snapshots. Each rule was taken out there, and each time a read missed an acked
//! write, a last copy was removed, or a replica had two holders or none.

use super::NodeIndex;
use super::record::ReplicaId;
use crate::causality::NodeId;
use crate::codec::{DecodeError, Decoder, Encode};
use crate::recovery::Placement;
use starling_runtime::mutant;

/// What a node holds of one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Holding {
    /// The replica that the role is about. Without meaning for a free partition.
    pub replica: ReplicaId,
    /// The node's part in it.
    pub role: Role,
}

/// A node's part in one replica of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Holds nothing.
    Free,
    /// Holds nothing that counts, but the data is still there and must be removed first.
    Released,
    /// Copies the replica from its holder. Answers no request.
    Receiving {
        /// Token of the attempt to take over that is under way. Lost in a restart.
        attempt: Option<u64>,
    },
    /// The holder: answers requests.
    Serving {
        /// The holder before, and the token, until that node knows that the replica was taken.
        from: Option<(NodeIndex, u64)>,
    },
    /// Gave the replica away and does not know yet whether it was taken. Answers no request.
    HandingOver(Receiver),
    /// Claims the replica from an empty or old directory. Does not know yet whether another node
    /// has taken it since. Answers no request.
    Recovering,
}

/// The node that asked to take a replica over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Receiver {
    /// The node.
    pub node: NodeIndex,
    /// Its data folder.
    pub folder: NodeId,
    /// Random number of its attempt.
    pub token: u64,
}

/// A holder's answer to a node that wants to take a replica over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The node is the holder from now on.
    Given,
    /// The copies differ: compare them again.
    Differs,
    /// Not now: the tree is being built, the copy is unverified, or another hand-over is under way.
    Busy,
    /// The asked node does not hold the replica.
    NotHolder,
    /// The asked node holds the replica, and the other one should not.
    Held,
}

/// A receiver's answer to the question whether it took a replica over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It did.
    Taken,
    /// It may still do so.
    Open,
    /// It did not, and never will with this token.
    Declined,
}

impl Holding {
    /// A partition of which the node holds nothing.
    pub const FREE: Self = Self { replica: ReplicaId(0), role: Role::Free };

    /// The holder of `replica`, from the beginning.
    pub fn serving(replica: ReplicaId) -> Self {
        Self { replica, role: Role::Serving { from: None } }
    }

    /// What a node holds whose directory does not say so. `before`: what it held when the directory
    /// was copied. It is the holder if no other node can be. If another may be, that one is asked.
    pub fn restored(
        before: Option<Self>,
        has_data: bool,
        wanted: Option<ReplicaId>,
        placement: impl Fn(ReplicaId) -> Placement,
    ) -> Self {
        if let Some(replica) = wanted.filter(|replica| placement(*replica) == Placement::Here) {
            return Self::serving(replica);
        }
        let may_hold = |held: &Self| {
            matches!(held.role, Role::Serving { .. } | Role::HandingOver(_) | Role::Recovering)
                && placement(held.replica) == Placement::Moving
        };
        if let Some(held) = before.filter(may_hold) {
            return Self { role: Role::Recovering, ..held };
        }
        let mut holding = Self::FREE;
        if has_data {
            holding.leave();
        } else {
            holding.learn(wanted);
        }
        holding
    }

    /// True if the node answers requests for `replica`.
    pub fn serves(&self, replica: ReplicaId) -> bool {
        matches!(self.role, Role::Serving { .. }) && self.replica == replica
    }

    /// The replica for which the node answers requests.
    pub fn served(&self) -> Option<ReplicaId> {
        self.serves(self.replica).then_some(self.replica)
    }

    /// True if a closed ring must wait for this node.
    pub fn is_moving(&self) -> bool {
        match self.role {
            Role::Free | Role::Serving { from: None } => false,
            Role::Released | Role::Receiving { .. } | Role::Recovering => true,
            Role::HandingOver(_) | Role::Serving { from: Some(_) } => true,
        }
    }

    /// Takes a new ring, which wants the node to hold `wanted`.
    pub fn learn(&mut self, wanted: Option<ReplicaId>) {
        match (self.role, wanted) {
            (Role::Free, Some(replica)) => {
                *self = Self { replica, role: Role::Receiving { attempt: None } };
            }
            (Role::Receiving { .. }, wanted) if wanted != Some(self.replica) => {
                self.role = Role::Released;
            }
            // Holders keep their replica until its new holder asks for it.
            (
                Role::Free
                | Role::Released
                | Role::Receiving { .. }
                | Role::Serving { .. }
                | Role::HandingOver(_)
                | Role::Recovering,
                _,
            ) => {}
        }
    }

    /// Stops serving, until the directory is [admitted](super::admission) and no other node turns
    /// out to hold the replica. A hand-over that it was in may have ended long ago.
    pub fn suspend(&mut self) {
        let may_hold = matches!(self.role, Role::Serving { .. } | Role::HandingOver(_));
        if may_hold && !mutant("unadmitted-directory-serves") {
            self.role = Role::Recovering;
        }
    }

    /// Claims the `wanted` replica with the data of an old directory that it was about to hand off.
    /// No other node may hold that replica, so there may be none that takes the data.
    pub fn reclaim(&mut self, wanted: ReplicaId) {
        if self.role == Role::Released {
            *self = Self { replica: wanted, role: Role::Recovering };
        }
    }

    /// The replica that the node serves, or wants to serve again.
    pub fn claimed(&self) -> Option<ReplicaId> {
        matches!(self.role, Role::Serving { .. } | Role::Recovering).then_some(self.replica)
    }

    /// Notes that there is still data of a partition that this node does not hold.
    pub fn leave(&mut self) {
        if self.role == Role::Free {
            self.role = Role::Released;
        }
    }

    /// Notes that the old data is removed.
    pub fn cleared(&mut self, wanted: Option<ReplicaId>) {
        if self.role == Role::Released {
            self.role = Role::Free;
            self.learn(wanted);
        }
    }

    /// Begins an attempt to take the replica over. Ends the one before.
    pub fn attempt(&mut self, token: Option<u64>) {
        if let Role::Receiving { attempt } = &mut self.role {
            *attempt = token;
        }
    }

    /// Answers a node that wants `replica`. `is_same`: its copy has the hash that this one has now.
    pub fn give(&mut self, replica: ReplicaId, by: Receiver, is_same: Option<bool>) -> Verdict {
        if self.replica != replica {
            return Verdict::NotHolder;
        }
        match (self.role, is_same) {
            (Role::HandingOver(known), _) if known == by => Verdict::Given,
            (Role::HandingOver(_) | Role::Serving { from: Some(_) } | Role::Recovering, _) => {
                Verdict::Busy
            }
            (Role::Serving { from: None }, None) => Verdict::Busy,
            (Role::Serving { from: None }, Some(false)) => Verdict::Differs,
            (Role::Serving { from: None }, Some(true)) => {
                self.role = Role::HandingOver(by);
                Verdict::Given
            }
            (Role::Free | Role::Released | Role::Receiving { .. }, _) => Verdict::NotHolder,
        }
    }

    /// Answers a node that held `replica` when its folder was copied. `is_first`: if this node did
    /// too, the other one may have it.
    pub fn tell(&self, replica: ReplicaId, is_first: bool) -> Verdict {
        match self.role {
            _ if self.replica != replica => Verdict::NotHolder,
            Role::Serving { .. } | Role::HandingOver(_) => Verdict::Held,
            Role::Recovering if !is_first => Verdict::Busy,
            // It may have been given the replica already, and be about to take it.
            Role::Receiving { attempt: Some(_) } if !mutant("receiver-hides-its-attempt") => {
                Verdict::Busy
            }
            Role::Free | Role::Released | Role::Receiving { .. } | Role::Recovering => {
                Verdict::NotHolder
            }
        }
    }

    /// Becomes the holder: the attempt `token` got the replica from `from`. False: that attempt has
    /// ended. The caller must sync this before it answers requests.
    pub fn take(&mut self, token: u64, from: NodeIndex) -> bool {
        let is_mine = self.role == Role::Receiving { attempt: Some(token) };
        if is_mine {
            self.role = Role::Serving { from: Some((from, token)) };
        }
        is_mine
    }

    /// Becomes the holder although no node gave the replica away: no other one holds it. The copy
    /// must be unverified.
    pub fn take_orphan(&mut self) {
        if matches!(self.role, Role::Receiving { .. } | Role::Recovering) {
            self.role = Role::Serving { from: None };
        }
    }

    /// Says whether the attempt `token` took the replica over.
    pub fn outcome(&self, token: u64) -> Outcome {
        match self.role {
            Role::Serving { from: Some((_, taken)) }
                if taken == token && !mutant("receiver-denies-what-it-took") =>
            {
                Outcome::Taken
            }
            Role::Receiving { attempt: Some(attempt) } if attempt == token => Outcome::Open,
            Role::Free
            | Role::Released
            | Role::Receiving { .. }
            | Role::Serving { .. }
            | Role::HandingOver(_)
            | Role::Recovering => Outcome::Declined,
        }
    }

    /// Notes that the attempt `token` took the replica over: the data here may go.
    pub fn release(&mut self, token: u64) {
        if matches!(self.role, Role::HandingOver(to) if to.token == token) {
            self.role = Role::Released;
        }
    }

    /// Serves again: the attempt `token` has ended without the replica.
    pub fn resume(&mut self, token: u64) {
        if matches!(self.role, Role::HandingOver(to) if to.token == token) {
            self.role = Role::Serving { from: None };
        }
    }

    /// Notes that the holder before knows that the replica was taken.
    pub fn noted(&mut self, token: u64) {
        if matches!(self.role, Role::Serving { from: Some((_, taken)) } if taken == token) {
            self.role = Role::Serving { from: None };
        }
    }

    /// Takes note of nodes that were removed from the ring. True: the copy here may lack acked
    /// writes, and must be unverified before this node answers.
    pub fn forget(&mut self, is_removed: impl Fn(NodeIndex) -> bool) -> bool {
        match self.role {
            // It may have taken the replica, and acked writes.
            Role::HandingOver(to) if is_removed(to.node) => {
                self.role = Role::Serving { from: None };
                true
            }
            Role::Serving { from: Some((before, _)) } if is_removed(before) => {
                self.role = Role::Serving { from: None };
                false
            }
            Role::Free
            | Role::Released
            | Role::Receiving { .. }
            | Role::Serving { .. }
            | Role::HandingOver(_)
            | Role::Recovering => false,
        }
    }

    /// Takes note that what this node holds counts no more: the ring removed it, or another node
    /// has the replica.
    pub fn void(&mut self) {
        if self.role != Role::Free {
            self.role = Role::Released;
        }
    }

    /// Appends the encoding, without the attempt under way.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let tag = match self.role {
            Role::Free => 0,
            Role::Released => 1,
            Role::Receiving { .. } => 2,
            Role::Serving { from: None } => 3,
            Role::Serving { from: Some(_) } => 4,
            Role::HandingOver(_) => 5,
            Role::Recovering => 6,
        };
        out.push(tag);
        if self.role == Role::Free {
            return;
        }
        out.put_varint(u64::from(self.replica.0));
        match self.role {
            Role::Serving { from: Some((node, token)) } => {
                out.put_varint(u64::from(node.0));
                out.put_varint(token);
            }
            Role::HandingOver(Receiver { node, folder, token }) => {
                out.put_varint(u64::from(node.0));
                out.put_varint(folder.0);
                out.put_varint(token);
            }
            Role::Free
            | Role::Released
            | Role::Receiving { .. }
            | Role::Serving { from: None }
            | Role::Recovering => {}
        }
    }

    /// Reads what [`encode`](Self::encode) wrote.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let tag = from.u8("role")?;
        if tag == 0 {
            return Ok(Self::FREE);
        }
        let narrow = |value: u64| u16::try_from(value).map_err(|_| DecodeError::Invalid("role"));
        let replica = ReplicaId(narrow(from.varint("replica")?)?);
        let role = match tag {
            1 => Role::Released,
            2 => Role::Receiving { attempt: None },
            3 => Role::Serving { from: None },
            4 => {
                let node = NodeIndex(narrow(from.varint("node")?)?);
                Role::Serving { from: Some((node, from.varint("token")?)) }
            }
            5 => Role::HandingOver(Receiver {
                node: NodeIndex(narrow(from.varint("node")?)?),
                folder: NodeId(from.varint("folder")?),
                token: from.varint("token")?,
            }),
            6 => Role::Recovering,
            _ => return Err(DecodeError::Invalid("role")),
        };
        Ok(Self { replica, role })
    }
}

#[cfg(test)]
#[path = "handover/model.rs"]
mod model;
#[cfg(test)]
#[path = "handover/tests.rs"]
mod tests;
