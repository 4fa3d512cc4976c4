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
    /// The first moment of 2026.
    pub(crate) const DEFAULT_MS: u64 = 1_767_225_600_000;

    /// The next midnight in UTC. Each certificate that is made until then has begun by then.
    pub fn tomorrow() -> String {
        Offset::UTC
            .to_datetime(Timestamp::now() + SignedDuration::from_hours(24))
            .date()
            .to_string()
    }

    /// A midnight at least an hour after the newest of these times, in seconds since the Unix
    /// epoch. `None`: runs begin late enough by default. A time in the real future is a mistake,
    /// and does not count.
    pub fn after(times_s: impl Iterator<Item = u64>) -> Option<Self> {
        const DEFAULT_S: u64 = Date::DEFAULT_MS / 1_000;
        const DAY_S: u64 = 86_400;
        let latest_s = Timestamp::now().as_second().unsigned_abs() + DAY_S;
        let newest_s = times_s.filter(|time_s| (DEFAULT_S..latest_s).contains(time_s)).max()?;
        let midnight_s = (newest_s + 3_600).next_multiple_of(DAY_S);
        Timestamp::from_second(midnight_s.try_into().ok()?).ok().map(Self)
    }

    pub(crate) fn ms(self) -> u64 {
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
