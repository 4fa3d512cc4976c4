//! The request header `Expires-At`, with which a PUT keeps the expiry of the value it replaces.
//!
//! `?ttl=` cannot do that: it counts whole seconds from now, so each rewrite would move the expiry.
//! The header wins over `?ttl=`. A client may send both, since older nodes ignore the header.

use axum::http::HeaderMap;

use super::EXPIRES_AT;
use super::date::parse_rfc3339;
use super::problem::Problem;
use super::query::TTL_MAX_S;
use crate::runtime::time;

/// Returns the requested expiry in Unix milliseconds. A time in the past means now, and the longest
/// TTL is the upper bound.
///
/// # Errors
/// 400: the header is not a time in the format of responses.
pub(super) fn requested(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let Some(header) = headers.get(EXPIRES_AT) else { return Ok(None) };
    let at_ms = header.to_str().ok().and_then(parse_rfc3339).ok_or_else(|| {
        let detail = "Expires-At needs a time as reads return it, such as 2030-01-31T12:00:00.000Z";
        Problem::bad_request("bad-parameter", detail)
    })?;
    let now_ms = time::wall_clock_ms();
    Ok(Some(at_ms.clamp(now_ms, now_ms.saturating_add(TTL_MAX_S * 1000))))
}
