//! The keys that clients use most at this node, from a sample of their requests.
//!
//! About one request of 64 is counted. A table has room for `TRACKED_MAX` keys. If it is full, a
//! new key takes the place of the least counted one, and begins with its count. So a key with more
//! than 1/256 of the requests is never missed, however many others there are.
//!
//! Each minute begins a new table. The answer covers the last whole minute and the present one.
//!
//! Source: Metwally et al., "Efficient Computation of Frequent and Top-k Elements in Data Streams"
//! (2005), "Space-Saving".

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::domain::key::Key;
use crate::runtime::sync::lock;
use crate::runtime::time::{self, Instant};

/// Number of keys that are shown.
pub const SHOWN_MAX: usize = 32;

/// Keys in a table.
pub(crate) const TRACKED_MAX: usize = 256;

/// One request of so many is counted: a power of two.
const SAMPLED_OF: u64 = 64;

/// Time until a new table begins.
const PERIOD: Duration = Duration::from_secs(60);

/// Counts the keys of sampled requests.
#[derive(Debug)]
pub struct HotKeys {
    requests: AtomicU64,
    tables: Mutex<Tables>,
}

#[derive(Debug)]
struct Tables {
    present: Table,
    /// The minute before.
    before: Option<Table>,
}

#[derive(Debug)]
struct Table {
    began: Instant,
    /// Requests that were counted.
    sampled: u64,
    keys: Vec<Counted>,
}

#[derive(Clone, Debug)]
struct Counted {
    key: Key,
    reads: u64,
    writes: u64,
    /// The count of the key that had this place before. The key itself may have had as many
    /// requests, or none.
    inherited: u64,
}

/// The keys with the most requests.
#[derive(Clone, Debug, PartialEq)]
pub struct Hottest {
    /// Time that the sample covers.
    pub period: Duration,
    /// Number of requests in it.
    pub sampled: u64,
    /// The keys, the hottest first.
    pub keys: Vec<HotKey>,
}

/// The present load of one key.
#[derive(Clone, Debug, PartialEq)]
pub struct HotKey {
    /// The key.
    pub key: Key,
    /// Its part of all requests for keys at this node, from 0 to 1.
    pub share: f64,
    /// Reads in a second, about.
    pub reads_per_s: f64,
    /// Writes in a second, about.
    pub writes_per_s: f64,
}

impl Default for HotKeys {
    fn default() -> Self {
        let tables = Tables { present: Table::new(time::now()), before: None };
        Self { requests: AtomicU64::new(0), tables: Mutex::new(tables) }
    }
}

impl HotKeys {
    /// Notes a request of a client.
    pub fn note(&self, key: &Key, is_read: bool) {
        if is_sampled(self.requests.fetch_add(1, Ordering::Relaxed)) {
            self.count(time::now(), key, is_read);
        }
    }

    fn count(&self, now: Instant, key: &Key, is_read: bool) {
        let mut tables = lock(&self.tables);
        tables.turn(now);
        tables.present.count(key, is_read);
    }

    /// Returns the keys with the most requests lately.
    pub fn hottest(&self) -> Hottest {
        self.hottest_at(time::now())
    }

    fn hottest_at(&self, now: Instant) -> Hottest {
        let mut tables = lock(&self.tables);
        tables.turn(now);
        tables.hottest(now)
    }
}

/// Chooses one request of [`SAMPLED_OF`]. Not each 64th: clients that repeat their requests in the
/// same order could hide a key. The factor is 2^64 divided by the golden ratio, which spreads the
/// chosen numbers evenly over any such order.
fn is_sampled(number: u64) -> bool {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15) < u64::MAX / SAMPLED_OF
}

impl Tables {
    /// Begins a new table if the present one is old enough.
    fn turn(&mut self, now: Instant) {
        let age = now.since(self.present.began);
        if age >= PERIOD {
            let ended = std::mem::replace(&mut self.present, Table::new(now));
            self.before = (age < 2 * PERIOD).then_some(ended);
        }
    }

    fn hottest(&self, now: Instant) -> Hottest {
        let tables = || self.before.iter().chain([&self.present]);
        let mut counts: BTreeMap<&Key, (u64, u64)> = BTreeMap::new();
        for counted in tables().flat_map(|table| &table.keys) {
            let (reads, writes) = counts.entry(&counted.key).or_default();
            *reads += counted.reads;
            *writes += counted.writes;
        }
        let mut counts: Vec<(&Key, (u64, u64))> = counts.into_iter().collect();
        counts.sort_by_key(|(_, (reads, writes))| std::cmp::Reverse(reads + writes));
        counts.truncate(SHOWN_MAX);
        let sampled = tables().map(|table| table.sampled).sum();
        let began = self.before.as_ref().map_or(self.present.began, |before| before.began);
        let period = now.since(began);
        let per_s = |count: u64| (count * SAMPLED_OF) as f64 / period.as_secs_f64().max(1.0);
        let shown = |(key, (reads, writes)): (&Key, (u64, u64))| HotKey {
            key: key.clone(),
            share: (reads + writes) as f64 / sampled as f64,
            reads_per_s: per_s(reads),
            writes_per_s: per_s(writes),
        };
        Hottest { period, sampled, keys: counts.into_iter().map(shown).collect() }
    }
}

impl Table {
    fn new(began: Instant) -> Self {
        Self { began, sampled: 0, keys: Vec::new() }
    }

    fn count(&mut self, key: &Key, is_read: bool) {
        self.sampled += 1;
        let known = self.keys.iter().position(|counted| counted.key == *key);
        let at = known.unwrap_or_else(|| self.place_for(key));
        let counted = &mut self.keys[at];
        counted.reads += u64::from(is_read);
        counted.writes += u64::from(!is_read);
    }

    /// Gives `key` a place: a new one, or that of the least counted key.
    fn place_for(&mut self, key: &Key) -> usize {
        let new = Counted { key: key.clone(), reads: 0, writes: 0, inherited: 0 };
        let least = (0..self.keys.len()).min_by_key(|&at| self.keys[at].total());
        match least {
            Some(at) if self.keys.len() >= TRACKED_MAX => {
                self.keys[at] = Counted { inherited: self.keys[at].total(), ..new };
                at
            }
            Some(_) | None => {
                self.keys.push(new);
                self.keys.len() - 1
            }
        }
    }
}

impl Counted {
    fn total(&self) -> u64 {
        self.reads + self.writes + self.inherited
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn key(name: &str) -> Key {
        Key::new("b", name).unwrap()
    }

    fn at_s(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    fn starting_at(began: Instant) -> HotKeys {
        let tables = Tables { present: Table::new(began), before: None };
        HotKeys { requests: AtomicU64::new(0), tables: Mutex::new(tables) }
    }

    #[test]
    fn hot_keys_are_found_among_many_others() {
        let hot_keys = starting_at(at_s(0));
        for number in 0..20_000_u64 {
            let (name, is_read) = match number % 20 {
                0 => ("hot".to_owned(), true),
                1 => ("written".to_owned(), number % 40 == 1),
                _ => (format!("cold-{number}"), true),
            };
            hot_keys.count(at_s(number / 1_000), &key(&name), is_read);
        }
        let hottest = hot_keys.hottest_at(at_s(20));
        assert_eq!((hottest.sampled, hottest.keys.len()), (20_000, SHOWN_MAX));
        let [first, second, third, ..] = &hottest.keys[..] else { panic!("{hottest:?}") };
        assert_eq!((&first.key, first.share), (&key("hot"), 0.05));
        assert_eq!((first.reads_per_s, first.writes_per_s), (3_200.0, 0.0));
        assert_eq!((&second.key, second.share), (&key("written"), 0.05));
        assert_eq!((second.reads_per_s, second.writes_per_s), (1_600.0, 1_600.0));
        assert!(third.share < 0.001, "{third:?}");
        let tables = hot_keys.tables.lock().unwrap();
        assert_eq!(tables.present.keys.len(), TRACKED_MAX);
    }

    #[test]
    fn old_requests_are_forgotten() {
        let hot_keys = starting_at(at_s(0));
        hot_keys.count(at_s(1), &key("a"), true);
        let shown = |now| {
            let keys = hot_keys.hottest_at(at_s(now)).keys;
            keys.iter().map(|hot| hot.key.name().to_owned()).collect::<BTreeSet<_>>()
        };
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        assert_eq!(shown(59), names(&["a"]));
        assert_eq!(shown(61), names(&["a"]));
        hot_keys.count(at_s(70), &key("c"), true);
        assert_eq!(shown(119), names(&["a", "c"]));
        assert_eq!(shown(122), names(&["c"]));
        assert_eq!(shown(300), names(&[]));
    }

    #[test]
    fn sample_is_fair_to_keys_that_take_turns() {
        for clients in [1, 2, 3, 64] {
            let of_first = (0..640_000).filter(|n| n % clients == 0 && is_sampled(*n)).count();
            let expected = 10_000.0 / clients as f64;
            assert!((of_first as f64 / expected - 1.0).abs() < 0.1, "{clients}: {of_first}");
        }
    }
}
