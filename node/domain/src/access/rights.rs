//! What the holder of an access token may do.
//!
//! | right | covers |
//! |---|---|
//! | read, write | all keys (`*`), a bucket (`cart`), or the keys that begin so (`cart/a*`) |
//! | metrics | counters, and the status of the cluster |
//! | admin | the same, changes of the cluster, snapshots and repair |

use std::fmt;
use std::str::FromStr;

use crate::key::{BUCKET_BYTES_MAX, KEY_BYTES_MAX};
use starling_runtime::mutant;

/// What the holder of an access token may do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// Keys that it may read.
    pub read: Vec<KeyPattern>,
    /// Keys that it may write and delete.
    pub write: Vec<KeyPattern>,
    /// It may see counters and the status of the cluster.
    pub metrics: bool,
    /// It may change the cluster. Includes `metrics`.
    pub admin: bool,
}

/// One right, as a request needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// To read keys.
    Read,
    /// To write and delete keys.
    Write,
    /// To see counters and the status of the cluster.
    Metrics,
    /// To change the cluster.
    Admin,
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Metrics => "metrics",
            Self::Admin => "admin",
        })
    }
}

impl Rights {
    /// Everything.
    pub fn all() -> Self {
        let all = || vec![KeyPattern::all()];
        Self { read: all(), write: all(), metrics: true, admin: true }
    }

    /// True if the rights cover all keys of `bucket` whose names begin with `name`, and so also the
    /// key of that name. For [`Right::Metrics`] and [`Right::Admin`] keys do not matter.
    pub fn cover(&self, right: Right, bucket: &str, name: &str) -> bool {
        match right {
            Right::Read => self.read.iter().any(|pattern| pattern.covers(bucket, name)),
            Right::Write => self.write.iter().any(|pattern| pattern.covers(bucket, name)),
            Right::Metrics => self.metrics || self.admin,
            Right::Admin => self.admin,
        }
    }

    /// True if the rights cover reading some key of `bucket`.
    pub fn read_any_of(&self, bucket: &str) -> bool {
        self.read.iter().any(|pattern| pattern.covers(bucket, &pattern.prefix))
    }
}

/// Keys that a right covers: those of one bucket or of all, whose names begin with a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPattern {
    /// `None`: every bucket.
    bucket: Option<String>,
    prefix: String,
}

impl KeyPattern {
    /// All keys.
    pub fn all() -> Self {
        Self { bucket: None, prefix: String::new() }
    }

    fn covers(&self, bucket: &str, name: &str) -> bool {
        let is_in_bucket = self.bucket.as_ref().is_none_or(|own| own == bucket);
        is_in_bucket && (name.starts_with(&self.prefix) || mutant("token-prefix-is-ignored"))
    }
}

/// The text names no keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("allowed: a bucket (cart), keys that begin so (cart/a*), or all keys (*)")]
pub struct NoKeyPattern;

impl FromStr for KeyPattern {
    type Err = NoKeyPattern;

    fn from_str(text: &str) -> Result<Self, NoKeyPattern> {
        if text == "*" {
            return Ok(Self::all());
        }
        let (bucket, prefix) = match text.split_once('/') {
            None => (text, ""),
            // Without the star it could mean this key alone, or all that begin so.
            Some((bucket, rest)) => (bucket, rest.strip_suffix('*').ok_or(NoKeyPattern)?),
        };
        let is_bucket = (1..=BUCKET_BYTES_MAX).contains(&bucket.len())
            && !bucket.chars().any(|letter| letter == '*' || letter.is_control());
        if !is_bucket || prefix.len() > KEY_BYTES_MAX {
            return Err(NoKeyPattern);
        }
        Ok(Self { bucket: Some(bucket.to_owned()), prefix: prefix.to_owned() })
    }
}

impl fmt::Display for KeyPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.bucket {
            None => f.write_str("*"),
            Some(bucket) if self.prefix.is_empty() => f.write_str(bucket),
            Some(bucket) => write!(f, "{bucket}/{}*", self.prefix),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_covers_a_bucket_or_a_prefix() {
        for (pattern, covered, others) in [
            ("*", &["cart/a", "x/*", "x/"][..], &[][..]),
            ("cart", &["cart/a", "cart/"], &["carts/a", "car/a", "Cart/a", "/a"]),
            ("cart/*", &["cart/a", "cart/"], &["carts/a"]),
            ("cart/a*", &["cart/a", "cart/a/../b"], &["cart/", "cart/b", "cart/A", "x/a"]),
            ("cart/a/b*", &["cart/a/b", "cart/a/bc/d"], &["cart/a", "cart/a/", "cart/a%2Fb"]),
            ("cart/a**", &["cart/a*"], &["cart/a", "cart/ab"]),
        ] {
            let pattern: KeyPattern = pattern.parse().unwrap();
            let covers =
                |key: &&&str| key.split_once('/').is_some_and(|(b, k)| pattern.covers(b, k));
            assert_eq!(covered.iter().filter(covers).count(), covered.len(), "{pattern}");
            assert_eq!(others.iter().filter(covers).count(), 0, "{pattern}");
            assert_eq!(pattern.to_string().parse(), Ok(pattern));
        }
        for text in ["", "/", "/a*", "cart/a", "cart*", "**", "*/a*", "a\nb"] {
            assert_eq!(text.parse::<KeyPattern>(), Err(NoKeyPattern), "{text}");
        }
    }

    #[test]
    fn each_right_is_given_alone() {
        let rights = [
            Rights { read: vec![KeyPattern::all()], ..Rights::default() },
            Rights { write: vec![KeyPattern::all()], ..Rights::default() },
            Rights { metrics: true, ..Rights::default() },
            Rights { admin: true, ..Rights::default() },
            Rights::default(),
            Rights::all(),
        ];
        let table = rights.map(|rights| {
            [Right::Read, Right::Write, Right::Metrics, Right::Admin]
                .map(|right| u8::from(rights.cover(right, "cart", "a")))
        });
        let expected =
            [[1, 0, 0, 0], [0, 1, 0, 0], [0, 0, 1, 0], [0, 0, 1, 1], [0; 4], [1, 1, 1, 1]];
        assert_eq!(table, expected);
    }
}
