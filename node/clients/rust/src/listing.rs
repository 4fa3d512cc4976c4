//! Lists keys, page by page.

use std::collections::VecDeque;

use crate::nodes::Request;
use crate::quorum::parameter;
use crate::raw::{Item, Page};
use crate::{Bucket, Entry, Error, RawEntry, escaped, refused};

/// Errors that a listing holds back until its end. With more, it returns the oldest at once.
const DEFERRED_MAX: usize = 10_000;

/// The keys of a bucket, or those that begin with a prefix. See [`Bucket::list`].
pub struct Listing {
    bucket: Bucket,
    prefix: String,
    start_after: String,
    is_reversed: bool,
    page_size: Option<usize>,
    next: Next,
    items: std::vec::IntoIter<Item>,
    /// Errors of the keys that could not be read.
    deferred: VecDeque<Error>,
}

/// The page that a listing fetches next.
enum Next {
    First,
    At(String),
    End,
}

impl Listing {
    pub(crate) fn new(bucket: Bucket, prefix: &str) -> Self {
        Self {
            bucket,
            prefix: prefix.to_owned(),
            start_after: String::new(),
            is_reversed: false,
            page_size: None,
            next: Next::First,
            items: Vec::new().into_iter(),
            deferred: VecDeque::new(),
        }
    }

    /// Lists in descending order. It needs a prefix.
    #[must_use]
    pub fn reverse(self) -> Self {
        Self { is_reversed: true, ..self }
    }

    /// Begins after `key`. It needs a prefix.
    #[must_use]
    pub fn start_after(self, key: &str) -> Self {
        Self { start_after: key.to_owned(), ..self }
    }

    /// Sets how many keys one request fetches: 100 by default, and at most 1,000.
    #[must_use]
    pub fn page_size(self, keys: usize) -> Self {
        Self { page_size: Some(keys), ..self }
    }

    /// Returns the next key, or `None` after the last one.
    ///
    /// Keys that [`Bucket::get`] cannot read exactly come after all others, each as an error.
    ///
    /// # Errors
    /// [`Error::Refused`], [`Error::Unavailable`]: call it again to go on.
    pub async fn next(&mut self) -> Result<Option<Entry>, Error> {
        while self.deferred.len() <= DEFERRED_MAX
            && let Some(found) = self.next_raw().await?
        {
            match found.decode() {
                Ok(entry) => return Ok(Some(entry)),
                Err(error) => self.deferred.push_back(error),
            }
        }
        self.deferred.pop_front().map_or(Ok(None), Err)
    }

    /// Returns the next key with its expiry, and with its values as JSON text.
    ///
    /// # Errors
    /// As [`next`](Self::next).
    pub async fn next_raw(&mut self) -> Result<Option<RawEntry>, Error> {
        loop {
            if let Some(item) = self.items.next() {
                return Ok(Some(RawEntry::of_item(item)));
            }
            let start = match &self.next {
                Next::First => &self.start_after,
                Next::At(token) => token,
                Next::End => return Ok(None),
            };
            let page = self.page(start).await?;
            self.next = page.next.map_or(Next::End, Next::At);
            self.items = page.items.into_iter();
        }
    }

    async fn page(&self, start: &str) -> Result<Page, Error> {
        if self.prefix.is_empty() && !self.start_after.is_empty() {
            let text = "a listing can start after a key only with a prefix";
            return Err(refused("bad-parameter", text));
        }
        let query = [
            parameter("prefix", (!self.prefix.is_empty()).then(|| escaped(&self.prefix))),
            parameter("start", (!start.is_empty()).then(|| escaped(start))),
            parameter("reverse", self.is_reversed.then_some(true)),
            parameter("limit", self.page_size),
            self.bucket.quorum.of_listings(),
        ];
        let (path, nodes) = (self.bucket.path()?, &self.bucket.nodes);
        nodes.ask(&Request::get(&path, query.concat()), nodes.deadline()).await?.parse()
    }
}
