//! Responses with their values still as JSON text. Each value is parsed on its own, so one that
//! cannot be parsed does not affect the others.

use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::nodes::Answer;
use crate::{Entry, Error, json, refused};

/// The values of a key as JSON text, with their expiry.
///
/// See [`Bucket::get_raw`](crate::Bucket::get_raw).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RawEntry {
    /// The key.
    pub key: String,
    /// The values, as they are stored.
    pub values: Vec<Box<RawValue>>,
    /// Stands for what was read. A `put` or `delete` with it replaces exactly that.
    pub context: String,
    /// When the last value expires, in RFC 3339. `None`: one of them never does.
    pub expires_at: Option<String>,
    /// In a linearizable bucket: digits that rise with each write, for
    /// [`compare_and_set`](crate::Bucket::compare_and_set).
    pub etag: Option<String>,
}

/// One page of a listing.
#[derive(Deserialize)]
pub(crate) struct Page {
    pub(crate) items: Vec<Item>,
    pub(crate) next: Option<String>,
}

/// A key in a response, or one of its siblings.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Item {
    key: String,
    context: String,
    #[serde(deserialize_with = "present")]
    value: Option<Box<RawValue>>,
    expires_at: Option<String>,
    etag: Option<String>,
    siblings: Vec<Item>,
}

impl RawEntry {
    /// Takes apart the response to a read of `key`.
    pub(crate) fn of_read(key: &str, answer: Answer) -> Result<Self, Error> {
        let item = match answer.status {
            200 => {
                Item { value: Some(answer.body), expires_at: answer.expires_at, ..Item::default() }
            }
            404 => Item::default(),
            _ => answer.parse()?,
        };
        Ok(Self::of_item(Item {
            key: key.to_owned(),
            context: answer.context,
            etag: answer.etag,
            ..item
        }))
    }

    /// Collects the values of a key. Deleted siblings have none.
    pub(crate) fn of_item(item: Item) -> Self {
        let siblings = item.siblings.into_iter().map(|one| (one.value, one.expires_at));
        let (values, expiries): (Vec<_>, Vec<_>) = siblings
            .chain([(item.value, item.expires_at)])
            .filter_map(|(value, expires_at)| Some((value?, expires_at)))
            .unzip();
        let expiries: Option<Vec<String>> = expiries.into_iter().collect();
        // These times sort as text.
        let expires_at = expiries.into_iter().flatten().max();
        Self { key: item.key, values, context: item.context, expires_at, etag: item.etag }
    }

    /// Parses the values, as [`Bucket::get`](crate::Bucket::get) does.
    ///
    /// # Errors
    /// [`Error::NotFound`]: there are none. [`Error::Refused`]: one cannot be read exactly.
    pub fn parse(&self) -> Result<Entry, Error> {
        if self.values.is_empty() {
            return Err(Error::NotFound { key: self.key.clone() });
        }
        self.decode()
    }

    /// Parses the values. There may be none.
    pub(crate) fn decode(&self) -> Result<Entry, Error> {
        let values = self.values.iter().map(|value| json::decode(value.get()));
        let values = values.collect::<Result<_, _>>().map_err(|why| unreadable(&self.key, &why))?;
        Ok(Entry { key: self.key.clone(), values, context: self.context.clone() })
    }
}

/// Makes the error for a value that this client would change by reading it.
pub(crate) fn unreadable(key: &str, why: &str) -> Error {
    refused("unreadable-value", &format!("cannot read {key:?} exactly ({why}): use get_raw"))
}

/// Reads a field that is there. It may be `null`.
fn present<'a, D: Deserializer<'a>>(from: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}
