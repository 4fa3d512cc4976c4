//! The folder `quarantine`: data that the node no longer uses, and that may be the last copy.
//!
//! | name | content |
//! |---|---|
//! | `table-<number>.sst` | a damaged table, as it was found; empty if it was missing |
//! | `values-<number>-<count>` | a small file with `count` keys and objects |
//! | `log-<number>.log` | a segment of a damaged log, after an operator has accepted the loss |
//! | `overflow-<count>` | nothing: `count` more objects found no room |
//! | `acknowledged-<number>/` | files that an operator has acknowledged |
//!
//! The names are the whole state, so the counts survive a restart. The node deletes none of these
//! files. Unacknowledged values are bounded. Tables are not: each took its room before.
//!
//! Values often come one by one. Those that wait are written together, and while the last file is
//! small it is written again with them. So the number of files follows their bytes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::oneshot;

use super::small::{HEADER_BYTES, Kind};
use super::{Engine, OpenError, RECORD_BYTES_MAX};
use starling_domain::codec::{DecodeError, Decoder};
use starling_domain::key::Key;
use starling_domain::object::Object;
use starling_runtime::fs::{self, DirEntry, File, OpenMode};
use starling_runtime::sync::lock;

/// The name of the folder in a data folder.
pub const FOLDER: &str = "quarantine";

/// The most room for unacknowledged values.
const VALUE_BYTES_MAX: u64 = 256 << 20;
/// A shorter file takes the next values too.
const FILE_BYTES_MIN: usize = 64 << 10;
/// A file takes no more objects once it is this long.
const FILE_BYTES: usize = 1 << 20;
const TEMP: &str = "new.tmp";
const KIND: Kind = Kind {
    magic: b"\xffSTARQUA",
    version: 1,
    bytes_max: FILE_BYTES + RECORD_BYTES_MAX,
    foreign: "it is not a file of quarantined values",
};

/// Keys with their objects.
pub type Entries = Vec<(Key, Arc<Object>)>;

/// What waits for an operator's acknowledgement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Tables that were damaged or missing.
    pub tables: u64,
    /// Objects that were set aside.
    pub values: u64,
    /// Objects that were discarded when the quarantine was full.
    pub overflow: u64,
    value_bytes: u64,
    last_file: u64,
}

/// The quarantine of an open data folder.
#[derive(Debug)]
pub(super) struct Quarantine {
    data: PathBuf,
    folder: PathBuf,
    value_bytes_max: u64,
    counts: Mutex<Counts>,
    /// Values that are to be written, each with the caller that waits for that.
    waiting: Mutex<Vec<(Entries, oneshot::Sender<io::Result<()>>)>>,
    /// Held while the folder changes.
    changing: tokio::sync::Mutex<Tail>,
}

/// The content of the last file of values, if that takes more.
#[derive(Debug, Default)]
struct Tail {
    fields: Vec<u8>,
    values: usize,
}

impl Engine {
    /// What is in the quarantine and not acknowledged.
    pub fn quarantined(&self) -> Counts {
        *self.quarantine.counts()
    }

    /// Sets those of `entries` aside that have a value, durably. Expired ones are kept too: this
    /// node's clock may be wrong.
    pub async fn quarantine(&self, mut entries: Entries) -> io::Result<()> {
        entries.retain(|(_, object)| object.collectable_at_ms() != Some(0));
        if entries.is_empty() {
            return Ok(());
        }
        let (quarantine, (written, outcome)) = (self.quarantine.clone(), oneshot::channel());
        lock(&quarantine.waiting).push((entries, written));
        self.in_folder(async move {
            quarantine.add_waiting().await;
            Ok(())
        })
        .await?;
        outcome.await.map_err(io::Error::other)?
    }

    /// Accepts the loss of entries, and ends the report of all that is in the quarantine. Returns
    /// what that was.
    pub async fn acknowledge_quarantine(&self) -> io::Result<Counts> {
        if self.shared.loss.is_set() {
            self.shared.loss.clear();
            let stored = self.shared.verification.store_loss_mark();
            stored.await.map_err(|_closed| io::Error::other(crate::WriteError::Closed))?;
        }
        let quarantine = self.quarantine.clone();
        self.in_folder(async move { quarantine.acknowledge().await }).await
    }
}

impl Quarantine {
    /// Counts what the quarantine of the data folder `data` holds.
    pub(super) async fn open(data: &Path) -> io::Result<Self> {
        let folder = data.join(FOLDER);
        Ok(Self {
            data: data.to_path_buf(),
            counts: Mutex::new(count(&list(&folder).await?)),
            folder,
            value_bytes_max: VALUE_BYTES_MAX,
            waiting: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        })
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        lock(&self.counts)
    }

    async fn create(&self) -> io::Result<()> {
        fs::create_dir_all(&self.folder).await?;
        fs::sync_dir(&self.data).await
    }

    async fn sync_and_count(&self) -> io::Result<()> {
        fs::sync_dir(&self.folder).await?;
        *self.counts() = count(&list(&self.folder).await?);
        Ok(())
    }

    /// Keeps the table or segment at `path`, durably, so that its name may be removed. May be
    /// repeated.
    pub(super) async fn add_table(&self, path: &Path) -> io::Result<()> {
        let _changing = self.changing.lock().await;
        self.create().await?;
        let kept = self.folder.join(path.file_name().unwrap_or_default());
        match fs::hard_link(path, &kept).await.map_err(|error| error.kind()) {
            Ok(()) | Err(io::ErrorKind::AlreadyExists) => {}
            Err(io::ErrorKind::NotFound) => touch(&kept).await?,
            // Not every file system has hard links.
            Err(_) => self.copy(path, &kept).await?,
        }
        self.sync_and_count().await?;
        crate::witness::trust(starling_domain::event::Promise::QUARANTINE, &kept);
        Ok(())
    }

    async fn copy(&self, from: &Path, to: &Path) -> io::Result<()> {
        let temp = self.folder.join(TEMP);
        touch(&temp).await?;
        let source = File::open(from, OpenMode::Read).await?;
        let copy = File::open(&temp, OpenMode::ReadWrite).await?;
        copy.set_len(0).await?;
        for at in (0..source.len().await?).step_by(FILE_BYTES) {
            copy.write_all_at(at, source.read_at(at, FILE_BYTES).await?).await?;
        }
        copy.sync_data().await?;
        drop(copy);
        fs::rename(&temp, to).await
    }

    async fn add_waiting(&self) {
        let waiting = std::mem::take(&mut *lock(&self.waiting));
        let (entries, callers): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
        let outcome = self.add_values(&entries.concat()).await;
        for caller in callers {
            let copy = outcome.as_ref().map_err(|e| io::Error::new(e.kind(), e.to_string()));
            // An error says that the caller has gone.
            caller.send(copy.copied()).ok();
        }
    }

    async fn add_values(&self, mut entries: &[(Key, Arc<Object>)]) -> io::Result<()> {
        let mut tail = self.changing.lock().await;
        while !entries.is_empty() {
            // After a failure, the next values begin a new file.
            let Tail { mut fields, values } = std::mem::take(&mut *tail);
            let (mut counts, bytes, mut taken) = (*self.counts(), fields.len(), 0);
            while let Some((key, object)) = entries.get(taken).filter(|_| fields.len() < FILE_BYTES)
            {
                key.encode(&mut fields);
                object.encode(&mut fields);
                taken += 1;
            }
            let is_new = values == 0;
            let more = fields.len() - bytes + if is_new { HEADER_BYTES } else { 0 };
            counts.add_file(counts.last_file + u64::from(is_new), taken as u64, more as u64);
            if counts.value_bytes > self.value_bytes_max {
                fields.truncate(bytes);
                *tail = Tail { fields, values };
                return self.add_overflow(entries.len() as u64).await;
            }
            let [old, new] =
                [values, values + taken].map(|n| format!("values-{:06}-{n}", counts.last_file));
            // A crash after the rename leaves a count that is too high, never one that is too low.
            match is_new {
                true => self.create().await?,
                false => fs::rename(&self.folder.join(old), &self.folder.join(&new)).await?,
            }
            KIND.replace(&self.folder, (TEMP, &new), &fields).await?;
            *self.counts() = counts;
            if fields.len() < FILE_BYTES_MIN {
                *tail = Tail { fields, values: values + taken };
            }
            entries = &entries[taken..];
        }
        Ok(())
    }

    async fn add_overflow(&self, more: u64) -> io::Result<()> {
        let before = self.counts().overflow;
        let path = |count: u64| self.folder.join(format!("overflow-{count}"));
        self.create().await?;
        touch(&path(before)).await?;
        fs::rename(&path(before), &path(before + more)).await?;
        self.counts().overflow += more;
        fs::sync_dir(&self.folder).await
    }

    async fn acknowledge(&self) -> io::Result<Counts> {
        let mut tail = self.changing.lock().await;
        *tail = Tail::default();
        let counts = *self.counts();
        if counts == Counts::default() {
            return Ok(counts);
        }
        let entries = list(&self.folder).await?;
        let numbers = entries.iter().filter_map(|entry| number_after("acknowledged-", &entry.name));
        let archive = self.folder.join(format!("acknowledged-{}", numbers.max().unwrap_or(0) + 1));
        fs::create_dir_all(&archive).await?;
        fs::sync_dir(&self.folder).await?;
        for entry in entries.iter().filter(|entry| !entry.is_dir) {
            fs::rename(&self.folder.join(&entry.name), &archive.join(&entry.name)).await?;
        }
        fs::sync_dir(&archive).await?;
        self.sync_and_count().await?;
        Ok(counts)
    }
}

impl Counts {
    fn add_file(&mut self, number: u64, values: u64, bytes: u64) {
        self.last_file = self.last_file.max(number);
        self.values += values;
        self.value_bytes += bytes;
    }
}

/// Reads a file of a quarantine. It has no entries unless it is a file of values.
pub async fn read_values(folder: &Path, name: &str) -> Result<Entries, OpenError> {
    let Some((number, _)) = values_name(name) else { return Ok(Vec::new()) };
    let mut path = folder.join(name);
    let fields = loop {
        if let Some((_, fields)) = KIND.read(&path).await? {
            break fields;
        }
        // A running node may have added values to it.
        let mut files = list(folder).await.map_err(OpenError::disk("list", folder))?.into_iter();
        let renamed = files.find(|file| values_name(&file.name).is_some_and(|is| is.0 == number));
        match renamed.map(|file| folder.join(file.name)) {
            Some(renamed) if renamed != path => path = renamed,
            Some(_) | None => return Ok(Vec::new()),
        }
    };
    let invalid = |_: DecodeError| OpenError::damaged(&path, 0, "its values are not valid");
    let mut from = Decoder::new(&fields);
    let mut entries = Vec::new();
    while from.remaining() > 0 {
        let key = Key::decode(&mut from).map_err(invalid)?;
        entries.push((key, Arc::new(Object::decode(&mut from).map_err(invalid)?)));
    }
    Ok(entries)
}

fn count(entries: &[DirEntry]) -> Counts {
    let mut counts = Counts::default();
    for entry in entries {
        if let Some((number, values)) = values_name(&entry.name) {
            counts.add_file(number, values, entry.len);
        }
        counts.tables += u64::from(super::table::table_number(&entry.name).is_some());
        counts.overflow += number_after("overflow-", &entry.name).unwrap_or(0);
    }
    counts
}

/// The number of a file of values, and how many it holds.
fn values_name(name: &str) -> Option<(u64, u64)> {
    let (front, count) = name.rsplit_once('-')?;
    Some((number_after("values-", front)?, number_after("", count)?))
}

/// Numbers above 2^48 are no names of this module, so sums cannot overflow.
fn number_after(prefix: &str, name: &str) -> Option<u64> {
    name.strip_prefix(prefix)?.parse().ok().filter(|number| *number < 1 << 48)
}

async fn list(folder: &Path) -> io::Result<Vec<DirEntry>> {
    match fs::read_dir(folder).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed,
    }
}

async fn touch(path: &Path) -> io::Result<()> {
    match File::open(path, OpenMode::CreateNew).await {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use starling_runtime::task;

    #[test]
    fn values_are_bounded_and_counted_until_they_are_acknowledged() {
        let data = tempfile::tempdir().unwrap();
        let entries = vec![(Key::new("b", "k").unwrap(), Arc::new(Object::new())); 3];
        task::block_on(1, async {
            let open = async || Quarantine::open(data.path()).await.unwrap();
            let mut small = open().await;
            small.add_values(&entries).await.unwrap();
            let bytes = small.counts().value_bytes;
            small.value_bytes_max = 2 * bytes - HEADER_BYTES as u64;
            for _ in 0..4 {
                small.add_values(&entries).await.unwrap();
            }
            let counts = *small.counts();
            assert_eq!((counts.values, counts.overflow), (6, 9));
            assert_eq!(open().await.acknowledge().await.unwrap(), counts);
            assert_eq!(*open().await.counts(), Counts::default());
            let archive = small.folder.join("acknowledged-1");
            for name in ["values-000001-6", "values-000001-3"] {
                assert_eq!(read_values(&archive, name).await.unwrap(), [&entries[..]; 2].concat());
            }
        })
        .unwrap();
    }

    #[test]
    fn table_is_copied_whole_where_there_are_no_hard_links() {
        let data = tempfile::tempdir().unwrap();
        let (from, to) = (data.path().join("from"), data.path().join("to"));
        let bytes: Vec<u8> = (0..FILE_BYTES + 5).map(|at| (at % 251) as u8).collect();
        std::fs::write(&from, &bytes).unwrap();
        task::block_on(1, async {
            let quarantine = Quarantine::open(data.path()).await.unwrap();
            quarantine.create().await.unwrap();
            quarantine.copy(&from, &to).await.unwrap();
        })
        .unwrap();
        assert!(std::fs::read(to).unwrap() == bytes);
    }
}
