//! Times and durations as text.

use std::time::Duration;

use jiff::fmt::friendly::SpanParser;
use jiff::{SpanRelativeTo, Timestamp};

/// Formats Unix milliseconds as RFC 3339, in UTC. Times after the year 9999 become its last day.
pub fn rfc3339(unix_ms: u64) -> String {
    format!("{:.3}", timestamp(unix_ms.saturating_mul(1_000)))
}

/// Formats Unix microseconds as RFC 3339, in UTC.
pub fn rfc3339_us(unix_us: u64) -> String {
    format!("{:.6}", timestamp(unix_us))
}

/// Reads what [`rfc3339_us`] has written. `None`: it is something else.
pub fn unix_us(text: &str) -> Option<u64> {
    let us = u64::try_from(text.parse::<Timestamp>().ok()?.as_microsecond()).ok()?;
    (rfc3339_us(us) == text).then_some(us)
}

fn timestamp(unix_us: u64) -> Timestamp {
    let time = i64::try_from(unix_us).ok().and_then(|us| Timestamp::from_microsecond(us).ok());
    time.unwrap_or(Timestamp::MAX)
}

/// Reads a duration with its units, such as `500ms`, `1.5s`, `1h30m` or `90d`. `None`: it is no
/// such text, or not above zero.
pub(crate) fn duration(text: &str) -> Option<Duration> {
    let span = SpanParser::new().parse_span(text).ok()?;
    let length = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    Duration::try_from(length).ok().filter(|length| !length.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_formatted_as_rfc_3339() {
        assert_eq!(rfc3339(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(rfc3339(951_782_400_123), "2000-02-29T00:00:00.123Z");
        assert_eq!(rfc3339(4_107_542_399_999), "2100-02-28T23:59:59.999Z");
        assert_eq!(rfc3339_us(951_782_400_123_007), "2000-02-29T00:00:00.123007Z");
        for us in [0, 951_782_400_123_007, 4_107_542_399_999_999, 1_767_225_599_000_000] {
            assert_eq!(unix_us(&rfc3339_us(us)), Some(us));
        }
        assert_eq!(unix_us("2000-02-29T00:00:00.123Z"), None);
    }

    #[test]
    fn durations_need_a_unit_of_fixed_length() {
        let ms = |text| duration(text).map(|length| length.as_millis());
        assert_eq!(["500ms", "1.5s", "1h30m"].map(ms), [Some(500), Some(1_500), Some(5_400_000)]);
        assert_eq!(ms("2d"), Some(172_800_000));
        assert_eq!(["5", "0s", "-1s", "1mo", "", "1e99s"].map(ms), [None; 6]);
        assert!(rfc3339(u64::MAX).starts_with("9999-12-3"));
    }
}
