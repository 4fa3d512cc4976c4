//! A [`Level`] as a setting: a name, or a number above zero.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Level;

#[derive(Deserialize)]
#[serde(untagged, expecting = "no quorum: give a name or a number from 1 to 255")]
enum Given {
    Count(u8),
    Name(String),
}

impl<'de> Deserialize<'de> for Level {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match Given::deserialize(from)? {
            Given::Count(0) => Err(D::Error::custom("no quorum: 0")),
            Given::Count(count) => Ok(Self::Count(count)),
            Given::Name(name) => Self::parse(&name)
                .filter(|level| !matches!(level, Self::Count(_)))
                .ok_or_else(|| D::Error::custom(format!("no quorum: {name:?}"))),
        }
    }
}

impl Serialize for Level {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}
