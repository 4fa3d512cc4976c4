//! The state machine. It is in memory, and a new process applies the whole log again.

use std::collections::HashMap;
use std::io::Cursor;

use openraft::storage::RaftStateMachine;
use openraft::{EmptyNode, Entry, EntryPayload, LogId, RaftSnapshotBuilder, Snapshot};
use openraft::{SnapshotMeta, StorageError, StoredMembership};

use crate::Types;

type Result<T> = std::result::Result<T, StorageError<u64>>;

#[derive(Default)]
pub(crate) struct Machine {
    applied: Option<LogId<u64>>,
    membership: StoredMembership<u64, EmptyNode>,
    numbers: HashMap<String, u64>,
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<u64>>, StoredMembership<u64, EmptyNode>)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Option<u64>>>
    where
        I: IntoIterator<Item = Entry<Types>> + Send,
    {
        let apply = |entry: Entry<Types>| {
            self.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Normal((name, Some(value))) => self.numbers.insert(name, value),
                EntryPayload::Normal((name, None)) => self.numbers.get(&name).copied(),
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(self.applied, membership);
                    None
                }
                EntryPayload::Blank => None,
            }
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>> {
        Ok(None)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        unreachable!("there are no snapshots")
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>> {
        unreachable!("there are no snapshots")
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, EmptyNode>,
        _: Box<Cursor<Vec<u8>>>,
    ) -> Result<()> {
        unreachable!("there are no snapshots")
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>> {
        unreachable!("there are no snapshots")
    }
}
