//! The request header `Expires-At`, with which a PUT keeps the expiry of the value it replaces.
//!
//! `?ttl=` cannot do that: it counts whole seconds from now, so each rewrite would move the expiry.
//! The header wins over `?ttl=`. A client may send both, since older nodes ignore the header.

use std::time::Duration;

use axum::http::HeaderMap;
use jiff::Timestamp;
use jiff::fmt::temporal::Pieces;

use super::EXPIRES_AT;
use super::problem::Problem;
use super::query::TTL_MAX_S;
use crate::domain::clocks::MajorityTime;
use crate::runtime::mutant;

/// When a client wants a value to expire.
#[derive(Clone, Copy)]
pub(super) enum Expiry {
    /// After this TTL.
    After(Duration),
    /// At this Unix millisecond.
    At(u64),
}

impl Expiry {
    /// The expiry of a write at `time`, in Unix milliseconds. A time in the past means now, and the
    /// longest TTL is the upper bound.
    pub(super) fn at_ms(self, time: MajorityTime) -> u64 {
        let unit = if mutant("ttl-counts-milliseconds") { 1_000 } else { 1 };
        match self {
            Self::After(ttl) => time.latest_ms.saturating_add(ttl.as_millis() as u64 / unit),
            Self::At(at_ms) => {
                at_ms.clamp(time.now_ms, time.now_ms.saturating_add(TTL_MAX_S * 1000))
            }
        }
    }

    pub(super) const fn ttl(self) -> Option<Duration> {
        match self {
            Self::After(ttl) => Some(ttl),
            Self::At(_) => None,
        }
    }
}

/// Returns the expiry that the header names.
///
/// # Errors
/// 400: the header is not an RFC 3339 time.
pub(super) fn requested(headers: &HeaderMap) -> Result<Option<Expiry>, Problem> {
    let Some(header) = headers.get(EXPIRES_AT) else { return Ok(None) };
    let at_ms = parse(header.to_str().unwrap_or_default())
        .map_err(|why| Problem::bad_request("bad-parameter", format!("Expires-At: {why}")))?;
    Ok(Some(Expiry::At(at_ms)))
}

/// Reads an RFC 3339 time with any offset and precision, as Unix milliseconds. A time before 1970
/// becomes 0.
///
/// # Errors
/// What to write instead.
pub(crate) fn parse(text: &str) -> Result<u64, &'static str> {
    let text = text.trim();
    if let Ok(time) = text.parse::<Timestamp>() {
        return Ok(u64::try_from(time.as_millisecond()).unwrap_or(0));
    }
    match Pieces::parse(text) {
        // The last day of the year 9999, a common way to say "never", is beyond jiff's range.
        Ok(time) if time.offset().is_some() && time.date().year() == 9999 => Ok(u64::MAX),
        Ok(time) if time.time().is_some() => Err("add the time zone, such as Z or +01:00"),
        Ok(_) | Err(_) => Err("write a date, a time and a zone, such as 2030-01-31T12:00:00Z"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_an_instant_is_read() {
        for text in [
            "2030-01-01T00:00:00.000Z",
            "2030-01-01T00:00:00Z",
            "2030-01-01 00:00:00.000001+00:00",
            "2030-01-01T05:30:00+05:30",
            "2029-12-31t19:00-0500",
        ] {
            assert_eq!(parse(text), Ok(1_893_456_000_000), "{text}");
        }
        assert_eq!(parse("0001-01-01T00:00:00Z"), Ok(0));
        assert_eq!(parse("9999-12-31T23:59:59Z"), Ok(u64::MAX));
        assert!(parse("2030-01-01T00:00:00").unwrap_err().contains("add the time zone"));
        for text in ["", "2030-01-01", "01/02/2030", "2030-02-30T00:00:00Z"] {
            assert!(parse(text).unwrap_err().starts_with("write a date"), "{text}");
        }
    }
}
