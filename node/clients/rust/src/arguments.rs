//! Checks of arguments, before anything is sent. They name the cause, which a node cannot always
//! see: it gets a TTL of 500 ms as 0.

use std::time::Duration;

use crate::{Error, TTL_MAX_S, refused};

/// Returns the whole seconds of a TTL.
pub(crate) fn ttl(time: Duration) -> Result<u64, Error> {
    let cause = match time.as_secs() {
        0 => "is too short: give at least 1 second",
        seconds @ 1..=TTL_MAX_S => return Ok(seconds),
        _ => "is more than 100 years: give the time from now, not a point in time",
    };
    Err(refused("bad-parameter", &format!("ttl={} {cause}", time.as_secs_f64())))
}

/// Like [`ttl`], for a lease: its holder must not count on a fraction that is cut off.
pub(crate) fn exact_ttl(time: Duration) -> Result<u64, Error> {
    let seconds = ttl(time)?;
    if time.subsec_nanos() > 0 {
        let text = format!("ttl={} has a fraction: give whole seconds", time.as_secs_f64());
        return Err(refused("bad-parameter", &text));
    }
    Ok(seconds)
}

/// Checks a causal context, which may be empty. Only a node can tell whether it belongs to the key.
pub(crate) fn context(text: &str) -> Result<&str, Error> {
    // Each context begins with a letter.
    let cause = if is_digits(text.trim_start_matches("W/").trim_matches('"')) {
        "this is an ETag, not a causal context: pass the context of the entry, or use \
         compare_and_set, compare_and_prolong or compare_and_delete"
    } else if !text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        "the context has characters that no causal context has"
    } else {
        return Ok(text);
    };
    Err(refused("bad-context", cause))
}

/// Returns the number of an ETag.
pub(crate) fn etag(text: &str) -> Result<u64, Error> {
    text.parse().ok().filter(|_| is_digits(text)).ok_or_else(|| {
        let shown: String = text.chars().take(40).collect();
        let advice = "pass the digits of RawEntry::etag, not a context or a value";
        let text = format!("{shown:?} is no ETag of a linearizable bucket: {advice}");
        refused("bad-parameter", &text)
    })
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
