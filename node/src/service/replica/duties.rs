//! Gathers the [state](ReplicaState) of this node's replicas, which decides what each may do.

use super::Replica;
use crate::domain::key::Token;
use crate::domain::recovery::{DirectoryState, Duty, ReplicaState};
use crate::domain::ring::ReplicaId;
use crate::domain::ring::handover::{Holding, Role};
use crate::storage::TokenRange;

impl Replica {
    /// True if the replica of `token` may do `duty`. `is_verified`: the data in question is.
    pub(super) fn may(&self, duty: Duty, token: Token, is_verified: bool) -> bool {
        let partition = self.partitions.partition_of(token);
        let holding = match self.partitions.count() {
            0 => Holding::serving(ReplicaId(0)),
            _ => self.partitions.holding(partition),
        };
        let mut state = ReplicaState::new(self.engine.directory(), holding, is_verified);
        state.has_votes = duty != Duty::Vote || !self.lacks_votes(partition);
        state.may(duty)
    }

    /// True if the replica of `token` may count in a listing of `bucket`.
    pub(super) fn may_list(&self, bucket: &str, token: Token, is_verified: bool) -> bool {
        let duty = if self.is_linearizable(bucket) { Duty::Vote } else { Duty::Serve };
        self.may(duty, token, is_verified)
    }

    /// The state of the whole replica of `partition`.
    pub(in crate::service) fn state_of(&self, partition: u32) -> ReplicaState {
        let tokens = self.partitions.with_tree(partition, |tree| tree.range().tokens());
        let range = tokens.map_or(TokenRange::ALL, |(first, last)| TokenRange { first, last });
        let holding = self.partitions.holding(partition);
        // In this order: a copy stops voting before it is verified.
        let mut state =
            ReplicaState::new(self.engine.directory(), holding, self.is_verified(range));
        state.has_votes = !self.lacks_votes(partition);
        state
    }

    /// The partitions that serve reads, and may lack the writes of a replica that was away.
    pub(crate) fn incomplete(&self) -> Vec<u32> {
        let mut partitions: Vec<u32> = self.engine.incomplete().iter().copied().collect();
        partitions
            .retain(|at| *at < self.partitions.count() && self.state_of(*at).may(Duty::Serve));
        partitions
    }

    /// True if no replica depends on the age of the directory any more.
    pub(in crate::service) fn is_settled(&self) -> bool {
        (0..self.partitions.count()).all(|partition| self.state_of(partition).is_settled())
    }

    /// The number of partitions whose data may exist only here, and counts in no read.
    pub(in crate::service) fn old_partitions(&self) -> u64 {
        if self.engine.directory() == DirectoryState::Current {
            return 0;
        }
        let is_set_aside = |held: &Holding| matches!(held.role, Role::Released | Role::Recovering);
        let set_aside: Vec<u32> = self.partitions.having(is_set_aside).collect();
        set_aside.into_iter().filter(|at| !self.state_of(*at).may(Duty::Discard)).count() as u64
    }
}
