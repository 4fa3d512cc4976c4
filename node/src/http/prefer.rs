//! The header `Prefer` (RFC 7240).

use axum::http::{HeaderMap, HeaderName};

/// Its name.
pub(crate) const PREFER: HeaderName = HeaderName::from_static("prefer");

/// A listing counts no copy that was rebuilt while another replica was away.
pub(crate) const COMPLETE: &str = "complete";

/// A long poll of a register waits for its turn at the vacant key.
pub(crate) const TURN: &str = "turn";

/// True if `headers` have `preference`.
pub(super) fn has(headers: &HeaderMap, preference: &str) -> bool {
    let lines = headers.get_all(PREFER).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|one| one.trim().eq_ignore_ascii_case(preference))
}
