//! How concurrent values of a key become one. The README of the clients shows what is stored. The
//! clients for other languages store the same, so they can share keys.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::sync::{Mutex, PoisonError};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// Entries of counters that a process remembers as its own.
const OWN_MAX: usize = 10_000;

/// A merge. The application only sees plain values.
pub trait Merge {
    /// A value as it is stored. The default is that of a key without a value.
    type Stored: Default + Serialize + DeserializeOwned;
    /// What the application sees.
    type Seen;

    /// Makes one value of concurrent ones. The order does not matter. It may get a value twice, or
    /// together with an older one.
    fn merge(&self, values: Vec<Self::Stored>) -> Self::Stored;

    /// Returns what the application sees of a stored value.
    fn read(&self, value: &Self::Stored) -> Self::Seen;

    /// Returns the value to store after `value`, so that the application sees `wanted`.
    fn write(&self, value: Self::Stored, wanted: Self::Seen) -> Self::Stored;

    /// True if [`read`](Self::read) cannot show `value` because a sum is out of range. The client
    /// then refuses to read or update the key.
    fn overflows(&self, _value: &Self::Stored) -> bool {
        false
    }
}

/// A number that many clients add to and subtract from.
///
/// Each entry belongs to one process, which only moves it away from zero. For subtractions it has
/// another one. So of two numbers, the one farther from zero is newer.
#[derive(Clone, Copy, Debug)]
pub struct Counter;

/// A set of texts.
///
/// The number of each says how often it was added and removed. It is negative if the text was
/// removed last. After equally many changes the addition wins.
#[derive(Clone, Copy, Debug)]
pub struct Set;

/// An object whose fields change one by one. The value of a field is any JSON.
///
/// A write that has seen another one wins over it. Of concurrent writes to a field one wins, the
/// same for all clients.
#[derive(Clone, Copy, Debug)]
pub struct Map;

/// Quantities by product. What two clients add at the same time adds up.
///
/// Each addition has an entry of its own. Taking something out lowers entries. So the lower one is
/// newer.
#[derive(Clone, Copy, Debug)]
pub struct Cart;

/// A merge made of a function. See [`custom`].
#[derive(Clone, Copy, Debug)]
pub struct Custom<T, F> {
    function: F,
    value: PhantomData<fn() -> T>,
}

/// Makes a merge of a function from concurrent values to one. The application sees what is stored,
/// and `None` if there is no value.
pub fn custom<T, F: Fn(Vec<T>) -> T>(function: F) -> Custom<T, F> {
    Custom { function, value: PhantomData }
}

/// A field of a [`Map`], as it is stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Field {
    /// `None`: the field was removed.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    value: Option<Value>,
    /// How often it was changed, and the id of the last change.
    version: (u64, String),
}

/// Reads a value that is there. It may be `null`.
fn present<'a, D: Deserializer<'a>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

/// Merges objects. Of two entries with the same name it takes the newer one.
fn entries<T>(values: Vec<BTreeMap<String, T>>, newer: fn(T, T) -> T) -> BTreeMap<String, T> {
    let mut merged = BTreeMap::new();
    for (name, entry) in values.into_iter().flatten() {
        let entry = match merged.remove(&name) {
            Some(other) => newer(other, entry),
            None => entry,
        };
        merged.insert(name, entry);
    }
    merged
}

fn farther_from_zero(one: i64, other: i64) -> i64 {
    let distance = |number: i64| (number.unsigned_abs(), number);
    if distance(one) > distance(other) { one } else { other }
}

fn sum<T: Copy + Into<i128>>(entries: &BTreeMap<String, T>) -> i128 {
    entries.values().map(|number| (*number).into()).sum()
}

impl Merge for Counter {
    type Stored = BTreeMap<String, i64>;
    type Seen = i64;

    fn merge(&self, values: Vec<Self::Stored>) -> Self::Stored {
        entries(values, farther_from_zero)
    }

    fn read(&self, value: &Self::Stored) -> i64 {
        let sum = sum(value);
        i64::try_from(sum).unwrap_or(if sum < 0 { i64::MIN } else { i64::MAX })
    }

    fn overflows(&self, value: &Self::Stored) -> bool {
        i64::try_from(sum(value)).is_err()
    }

    fn write(&self, mut value: Self::Stored, wanted: i64) -> Self::Stored {
        /// Entries of this process, with the number that it last gave each. The process id
        /// keeps a forked child from counting in the entries of its parent.
        static OWN: Mutex<BTreeMap<String, (u32, i64)>> = Mutex::new(BTreeMap::new());

        let step = wanted.saturating_sub(self.read(&value));
        if step == 0 {
            return value;
        }
        let pid = std::process::id();
        // A panic under the lock leaves the map whole.
        let mut own = OWN.lock().unwrap_or_else(PoisonError::into_inner);
        // This process goes on with an entry only if it finds there what it last wrote. If not, a
        // write is still under way or was lost, and the next one could give the same number.
        let is_own = |(id, number): &(&String, &i64)| {
            own.get(*id) == Some(&(pid, **number))
                && number.signum() == step.signum()
                && number.checked_add(step).is_some()
        };
        let found = value.iter().find(is_own).map(|(id, number)| (id.clone(), *number));
        let (id, number) = found.unwrap_or_else(|| (new_id(), 0));
        let number = number.saturating_add(step);
        own.insert(id.clone(), (pid, number));
        if own.len() > OWN_MAX {
            own.pop_first();
        }
        drop(own);
        value.insert(id, number);
        // A step beyond 64 bits takes more than one entry.
        self.write(value, wanted)
    }
}

impl Merge for Set {
    type Stored = BTreeMap<String, i64>;
    type Seen = BTreeSet<String>;

    fn merge(&self, values: Vec<Self::Stored>) -> Self::Stored {
        entries(values, farther_from_zero)
    }

    fn read(&self, value: &Self::Stored) -> Self::Seen {
        value.iter().filter(|(_, changes)| **changes > 0).map(|(text, _)| text.clone()).collect()
    }

    fn write(&self, mut value: Self::Stored, wanted: Self::Seen) -> Self::Stored {
        let present = self.read(&value);
        for text in present.symmetric_difference(&wanted) {
            let changes = value.entry(text.clone()).or_default();
            let more = changes.saturating_abs().saturating_add(1);
            *changes = if wanted.contains(text) { more } else { -more };
        }
        value
    }
}

impl Merge for Map {
    type Stored = BTreeMap<String, Field>;
    type Seen = BTreeMap<String, Value>;

    fn merge(&self, values: Vec<Self::Stored>) -> Self::Stored {
        entries(values, |one, other| if one.version > other.version { one } else { other })
    }

    fn read(&self, value: &Self::Stored) -> Self::Seen {
        let fields = value.iter();
        fields.filter_map(|(name, field)| Some((name.clone(), field.value.clone()?))).collect()
    }

    fn write(&self, mut value: Self::Stored, mut wanted: Self::Seen) -> Self::Stored {
        let id = new_id();
        for (name, field) in &mut value {
            let now = wanted.remove(name);
            // As text, since 0.0 and -0.0 are equal values.
            if now.as_ref().map(Value::to_string) != field.value.as_ref().map(Value::to_string) {
                *field =
                    Field { value: now, version: (field.version.0.saturating_add(1), id.clone()) };
            }
        }
        let new = |now| Field { value: Some(now), version: (1, id.clone()) };
        value.extend(wanted.into_iter().map(|(name, now)| (name, new(now))));
        value
    }
}

impl Merge for Cart {
    type Stored = BTreeMap<String, BTreeMap<String, u64>>;
    type Seen = BTreeMap<String, u64>;

    fn merge(&self, values: Vec<Self::Stored>) -> Self::Stored {
        entries(values, |one, other| entries(vec![one, other], u64::min))
    }

    fn overflows(&self, value: &Self::Stored) -> bool {
        value.values().any(|additions| u64::try_from(sum(additions)).is_err())
    }

    fn read(&self, value: &Self::Stored) -> Self::Seen {
        let quantity = |additions: &BTreeMap<String, u64>| {
            additions.values().fold(0_u64, |sum, left| sum.saturating_add(*left))
        };
        let quantities = value.iter().map(|(product, all)| (product.clone(), quantity(all)));
        quantities.filter(|(_, quantity)| *quantity > 0).collect()
    }

    fn write(&self, mut value: Self::Stored, wanted: Self::Seen) -> Self::Stored {
        let present = self.read(&value);
        for (product, quantity) in &wanted {
            let more = quantity.saturating_sub(present.get(product).copied().unwrap_or(0));
            if more > 0 {
                value.entry(product.clone()).or_default().insert(new_id(), more);
            }
        }
        for (product, quantity) in &present {
            let left = wanted.get(product).copied().unwrap_or(0);
            let mut surplus = quantity.saturating_sub(left);
            for left in value.get_mut(product).into_iter().flat_map(BTreeMap::values_mut) {
                let taken = surplus.min(*left);
                *left -= taken;
                surplus -= taken;
            }
        }
        value
    }
}

impl<T: Clone + Serialize + DeserializeOwned, F: Fn(Vec<T>) -> T> Merge for Custom<T, F> {
    type Stored = Option<T>;
    type Seen = Option<T>;

    fn merge(&self, values: Vec<Option<T>>) -> Option<T> {
        let mut values: Vec<T> = values.into_iter().flatten().collect();
        if values.len() > 1 { Some((self.function)(values)) } else { values.pop() }
    }

    fn read(&self, value: &Option<T>) -> Option<T> {
        value.clone()
    }

    fn write(&self, _: Option<T>, wanted: Option<T>) -> Option<T> {
        wanted
    }
}

/// Returns an id that no other write has.
fn new_id() -> String {
    // The system has random numbers from its start on.
    let number = getrandom::u32().expect("the system has random numbers");
    format!("{number:08x}")
}
