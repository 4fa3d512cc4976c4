//! The log and the vote, in one file of JSON lines that only grows.

use std::fmt::Debug;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard};

use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, RaftLogReader};
use serde::{Deserialize, Serialize};

use crate::Types;

#[derive(Clone)]
pub(crate) struct Log(Arc<Mutex<Stored>>);

struct Stored {
    file: File,
    syncs: bool,
    vote: Option<VoteOf<Types>>,
    entries: Vec<EntryOf<Types>>,
}

#[derive(Serialize, Deserialize)]
enum Record {
    Vote(VoteOf<Types>),
    Entry(EntryOf<Types>),
    Truncate(usize),
}

impl Stored {
    fn apply(&mut self, record: Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Entry(entry) => self.entries.push(entry),
            Record::Truncate(len) => self.entries.truncate(len),
        }
    }
}

impl Log {
    /// Reads the file up to its first broken line, and cuts it there.
    pub(crate) fn open(syncs: bool) -> io::Result<Self> {
        let (mut file, mut bytes) =
            (File::options().create(true).read(true).append(true).open("log")?, Vec::new());
        file.read_to_end(&mut bytes)?;
        let (mut stored, mut len) = (Stored { file, syncs, vote: None, entries: Vec::new() }, 0);
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            let Some(Ok(record)) = line.strip_suffix(b"\n").map(serde_json::from_slice) else {
                break;
            };
            stored.apply(record);
            len += line.len() as u64;
        }
        stored.file.set_len(len)?;
        stored.file.sync_all()?;
        File::open(".")?.sync_all()?;
        Ok(Self(Arc::new(stored.into())))
    }

    fn stored(&self) -> MutexGuard<'_, Stored> {
        self.0.lock().expect("nothing panics with the lock")
    }

    fn write(&self, records: impl IntoIterator<Item = Record>) -> io::Result<()> {
        let (mut stored, mut bytes) = (self.stored(), Vec::new());
        for record in records {
            serde_json::to_writer(&mut bytes, &record)?;
            bytes.push(b'\n');
            stored.apply(record);
        }
        stored.file.write_all(&bytes)?;
        if stored.syncs { stored.file.sync_data() } else { Ok(()) }
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<Types>>> {
        Ok(self
            .stored()
            .entries
            .iter()
            .filter(|entry| range.contains(&entry.log_id.index))
            .cloned()
            .collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.stored().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let last_log_id = self.stored().entries.last().map(|entry| entry.log_id);
        Ok(LogState { last_purged_log_id: None, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.write([Record::Vote(*vote)])
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + Send,
    {
        flushed.io_completed(self.write(entries.into_iter().map(Record::Entry)));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        let len = last.map_or(0, |last| last.index + 1);
        self.write([Record::Truncate(len as usize)])
    }

    async fn purge(&mut self, _: LogIdOf<Types>) -> io::Result<()> {
        unreachable!("there are no snapshots")
    }
}
