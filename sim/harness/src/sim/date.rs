//! The date at which a run begins.

use std::fmt;

use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;

/// A moment from 1980 to 2199. Faults can move a clock by years, and it must stay in its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Date(Timestamp);

impl Date {
    /// The next midnight in UTC. Each certificate that is made until then has begun by then.
    pub fn tomorrow() -> String {
        Offset::UTC
            .to_datetime(Timestamp::now() + SignedDuration::from_hours(24))
            .date()
            .to_string()
    }

    pub(super) fn ms(self) -> u64 {
        self.0.as_millisecond().unsigned_abs()
    }
}

impl TryFrom<String> for Date {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let in_utc = |_| Offset::UTC.to_timestamp(text.parse::<DateTime>()?);
        let moment = text.parse::<Timestamp>().or_else(in_utc).ok();
        moment
            .filter(|moment| (1980..2200).contains(&Offset::UTC.to_datetime(*moment).year()))
            .map(Self)
            .ok_or_else(|| {
                format!(
                    "`{text}` is no date from 1980 to 2199: use 2027-03-31 or 2027-03-31T23:59:30Z"
                )
            })
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
