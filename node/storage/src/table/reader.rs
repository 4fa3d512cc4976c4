//! Looks up single keys in a table. For scans see [`cursor`](super::cursor).

use std::io;
use std::ops::{Bound, Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::block::{self, Block, Flaw};
use super::cache::Lookup;
use super::cursor::Cursor;
use super::files::Slot;
use super::filter::{Filter, Hashes};
use super::footer::{FOOTER_BYTES, Footer, NoFooter, VERSION};
use super::index::Index;
use super::rebuild::rebuild;
use super::{ALL_TOKENS, BlockCache, Origin, Properties, TableError};
use starling_domain::key::{Key, Token};
use starling_domain::object::Object;
use starling_runtime::fs::{File, OpenMode};
use starling_runtime::mutant;

/// A key with its hashes, for lookups in any number of tables.
#[derive(Clone, Debug)]
pub struct Target {
    key: Key,
    hashes: Hashes,
}

impl Target {
    /// Hashes `key`.
    pub fn new(key: &Key) -> Self {
        Self { key: key.clone(), hashes: Hashes::new(key) }
    }

    /// The key.
    pub fn key(&self) -> &Key {
        &self.key
    }
}

/// An open table. With a [`BlockCache::new`] it holds the file open, so the file may be removed
/// while it is read.
#[derive(Debug)]
pub struct Table {
    path: PathBuf,
    slot: Arc<Slot>,
    origin: Origin,
    properties: Properties,
    index: Index,
    filter: Option<Filter>,
    pub(super) cache: Arc<BlockCache>,
}

impl Table {
    /// Opens the table at `path`, which must belong to `origin`. Reads and checks everything but
    /// the blocks. A damaged filter is no error: see `has_filter`.
    ///
    /// # Errors
    /// [`TableError::Missing`], [`TableError::Foreign`], [`TableError::Version`],
    /// [`TableError::Damaged`], [`TableError::Unreadable`].
    pub async fn open(
        path: &Path,
        origin: Origin,
        cache: Arc<BlockCache>,
    ) -> Result<Self, TableError> {
        let path = path.to_path_buf();
        let slot = Arc::default();
        let open = match cache.files.get(&slot, &path).await {
            Ok(open) => open,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Err(TableError::Missing(path)),
            Err(e) => return Err(unreadable(&path, 0, ALL_TOKENS, e)),
        };
        let file = &open.file;
        let file_bytes = file.len().await.map_err(|e| unreadable(&path, 0, ALL_TOKENS, e))?;
        let footer = read_footer(&path, file, file_bytes).await?;
        if footer.origin != origin {
            let expected = origin;
            return Err(TableError::Foreign { path, found: footer.origin, expected });
        }
        let meta_bytes = (file_bytes - FOOTER_BYTES as u64 - footer.filter_at) as usize;
        let meta = file.read_at(footer.filter_at, meta_bytes).await;
        let meta = meta.map_err(|e| unreadable(&path, footer.filter_at, ALL_TOKENS, e))?;
        if meta.len() != meta_bytes {
            return Err(damaged(&path, footer.filter_at, ALL_TOKENS, "it ends too early"));
        }
        let (filter, index, properties) = decode_meta(&path, &footer, &meta, file_bytes)?;
        Ok(Self { path, slot, origin, properties, index, filter, cache })
    }

    /// Opens the whole blocks of a table that [`open`](Self::open) finds damaged; `None`: it has
    /// none. Its properties count the entries that are left.
    pub(crate) async fn salvage(
        path: &Path,
        origin: Origin,
        expected: Properties,
        cache: Arc<BlockCache>,
    ) -> io::Result<Option<Self>> {
        let file = File::open(path, OpenMode::Read).await?;
        let bytes = file.read_at(0, file.len().await?.min(expected.file_bytes) as usize).await?;
        let Some((index, properties)) = rebuild(&bytes, origin, expected) else { return Ok(None) };
        let path = path.to_path_buf();
        Ok(Some(Self {
            path,
            slot: Arc::default(),
            origin,
            properties,
            index,
            filter: None,
            cache,
        }))
    }

    /// Folder and number of the table.
    pub fn origin(&self) -> Origin {
        self.origin
    }

    /// Path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The table's properties.
    pub fn properties(&self) -> &Properties {
        &self.properties
    }

    /// Range from the lowest to the highest token.
    pub fn tokens(&self) -> RangeInclusive<Token> {
        self.properties.first.token()..=self.properties.last.token()
    }

    /// False if the filter is damaged. Then lookups are slower, until the table is rewritten.
    pub(crate) fn has_filter(&self) -> bool {
        self.filter.is_some()
    }

    /// Size of filter and index in memory, in bytes.
    pub fn memory_bytes(&self) -> u64 {
        (self.index.bytes() + self.filter.as_ref().map_or(0, Filter::bytes)) as u64
    }

    /// False if the table certainly does not hold the key. Reads nothing.
    pub fn may_hold(&self, target: &Target) -> bool {
        let key = &target.key;
        self.properties.first <= *key
            && *key <= self.properties.last
            && self.passes_filter(target.hashes)
    }

    /// Makes a [`may_hold`](Self::may_hold) that follows soon faster.
    pub(crate) fn prefetch(&self, target: &Target) {
        if let Some(filter) = &self.filter {
            filter.prefetch(target.hashes);
        }
    }

    /// False if the filter excludes a key with these hashes.
    pub(super) fn passes_filter(&self, hashes: Hashes) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.may_hold(hashes))
    }

    /// Returns the object of a key. Reads at most one block, and none if the filter excludes it.
    ///
    /// # Errors
    /// [`TableError::Damaged`], [`TableError::Unreadable`]: the table may or may not hold the key.
    pub async fn object(&self, target: &Target) -> Result<Option<Arc<Object>>, TableError> {
        if !self.may_hold(target) || mutant("closed-table-is-skipped") && self.slot.file().is_none()
        {
            return Ok(None);
        }
        let token = target.key.token();
        let raw = target.key.raw();
        let Some(at) = self.index.find(token, raw) else { return Ok(None) };
        let payload = self.payload(at).await?;
        let block = Block::new(payload).map_err(|flaw| self.block_error(at, flaw))?;
        let found = block.get(token, raw);
        let object = found.and_then(|encoded| encoded.map(decode).transpose());
        self.cache.return_buffer(block.into_bytes());
        object.map_err(|flaw| self.block_error(at, flaw))
    }

    /// Returns how many bytes of the file hold these tokens, to within two blocks.
    #[cfg(test)]
    pub(crate) fn stored_bytes_in(&self, tokens: RangeInclusive<Token>) -> u64 {
        let blocks = self.index.blocks(tokens);
        blocks.map(|at| self.index.place(at)).map(|place| place.end - place.start).sum()
    }

    /// Returns where to start a scan that reads only the last block or two before `end`; `None`: at
    /// the table's start.
    pub(crate) fn begin_of_last(&self, end: Bound<&Key>) -> Option<Key> {
        self.index().begin_before(match end {
            Bound::Included(end) | Bound::Excluded(end) => Some(end),
            Bound::Unbounded => None,
        })
    }

    /// Starts a scan from `from` to the table's end.
    pub fn cursor(self: &Arc<Self>, from: Bound<&Key>) -> Cursor {
        Cursor::new(self.clone(), from.cloned())
    }

    /// Returns the block's payload, from the cache or from the disk.
    async fn payload(&self, at: usize) -> Result<Bytes, TableError> {
        let place = self.index.place(at);
        let id = (self.origin.table, place.start);
        let keep = match self.cache.get(id) {
            Lookup::Hit(payload) => return Ok(payload),
            Lookup::MissAndKeep => true,
            Lookup::Miss => false,
        };
        let stored = self.read(at, place).await?;
        if keep {
            let payload = self.unpack(at, &stored)?;
            self.cache.insert(id, payload.clone());
            return Ok(payload);
        }
        let offset = self.index.place(at).start;
        let allocate = |len| self.cache.take_buffer(len);
        let payload = block::unpack(self.origin, offset, &stored, allocate);
        payload.map_err(|flaw| self.block_error(at, flaw))
    }

    /// Reads the bytes at `place`, which starts with the block `at`. Returns at least that block.
    pub(super) async fn read(&self, at: usize, place: Range<u64>) -> Result<Bytes, TableError> {
        let len = (place.end - place.start) as usize;
        let stored = match self.cache.files.get(&self.slot, &self.path).await {
            Ok(open) => open.file.read_at(place.start, len).await,
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                return Err(TableError::Missing(self.path.clone()));
            }
            Err(e) => Err(e),
        };
        let stored =
            stored.map_err(|e| unreadable(&self.path, place.start, self.tokens_of_block(at), e))?;
        let block = self.index.place(at);
        if (stored.len() as u64) < block.end - block.start {
            return Err(self.block_error(at, "the file ends before its block does"));
        }
        Ok(stored)
    }

    pub(super) fn unpack(&self, at: usize, stored: &Bytes) -> Result<Bytes, TableError> {
        let offset = self.index.place(at).start;
        let unpacked = block::unpack(self.origin, offset, stored, BytesMut::zeroed);
        unpacked.map_err(|flaw| self.block_error(at, flaw))
    }

    pub(super) fn index(&self) -> &Index {
        &self.index
    }

    pub(super) fn block_error(&self, at: usize, what: Flaw) -> TableError {
        damaged(&self.path, self.index.place(at).start, self.tokens_of_block(at), what)
    }

    fn tokens_of_block(&self, at: usize) -> RangeInclusive<Token> {
        self.index.tokens(at, self.properties.last.token())
    }
}

fn decode(encoded: &[u8]) -> Result<Arc<Object>, Flaw> {
    let decoded = Object::from_bytes(encoded);
    decoded.map(Arc::new).map_err(|_| "one of its objects is not valid")
}

async fn read_footer(path: &Path, file: &File, file_bytes: u64) -> Result<Footer, TableError> {
    let at = file_bytes.saturating_sub(FOOTER_BYTES as u64);
    let bytes = file.read_at(at, FOOTER_BYTES).await;
    let bytes = bytes.map_err(|e| unreadable(path, at, ALL_TOKENS, e))?;
    Footer::decode(&bytes, file_bytes).map_err(|no| match no {
        NoFooter::Unreadable(what) => damaged(path, at, ALL_TOKENS, what),
        NoFooter::Version(found) => {
            TableError::Version { path: path.to_path_buf(), found, known: VERSION }
        }
    })
}

/// Decodes filter, index and properties: all between the blocks and the footer.
fn decode_meta(
    path: &Path,
    footer: &Footer,
    meta: &[u8],
    file_bytes: u64,
) -> Result<(Option<Filter>, Index, Properties), TableError> {
    let [filter, index, properties] = footer.sections(meta.len()).map(|place| &meta[place]);
    let wrong = |at, what| damaged(path, at, ALL_TOKENS, what);

    if crc32fast::hash(properties) != footer.properties_crc {
        return Err(wrong(footer.properties_at, "the checksum of its properties does not match"));
    }
    let properties = Properties::decode(properties, file_bytes)
        .map_err(|_| wrong(footer.properties_at, "its properties are not valid"))?;

    if crc32fast::hash(index) != footer.index_crc {
        return Err(wrong(footer.index_at, "the checksum of its index does not match"));
    }
    let index = Index::decode(index, footer.filter_at)
        .ok()
        .filter(|index| index.fits(&properties))
        .ok_or_else(|| wrong(footer.index_at, "its index is not valid"))?;

    let sound = crc32fast::hash(filter) == footer.filter_crc;
    let filter = if sound { Filter::decode(filter) } else { None };
    if filter.is_none() {
        tracing::warn!(path = %path.display(), "a table's filter is damaged, so reads are slower");
    }
    Ok((filter, index, properties))
}

fn damaged(
    path: &Path,
    offset: u64,
    tokens: RangeInclusive<Token>,
    what: &'static str,
) -> TableError {
    TableError::Damaged { path: path.to_path_buf(), offset, what, tokens }
}

fn unreadable(
    path: &Path,
    offset: u64,
    tokens: RangeInclusive<Token>,
    source: io::Error,
) -> TableError {
    TableError::Unreadable { path: path.to_path_buf(), offset, source, tokens }
}
