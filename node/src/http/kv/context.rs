//! Causal contexts as clients have them: the tokens of responses, and what a write with one
//! replaces.

use super::{ALL, condition, now_ms, register};
use crate::domain::causality::CausalContext;
use crate::domain::context_token;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::policy::Policy;
use crate::domain::register::command::Condition;
use crate::http::App;
use crate::http::problem::Problem;
use crate::runtime::mutant;
use crate::service::coordinator::After;

/// Values that a write replaces.
pub(in crate::http) enum Replaces {
    /// Tombstones only. Values become siblings of the new one.
    Tombstones,
    /// Values that the client has read.
    Seen(Seen),
    /// All values.
    All,
    /// The value of a register, if this holds.
    If(Condition),
}

/// Content of a context token.
#[derive(Default)]
pub(in crate::http) struct Seen {
    pub(super) context: CausalContext,
    /// The token's [timestamp](newest_ms), in Unix milliseconds.
    pub(super) newest_ms: u64,
}

impl Seen {
    /// What a client has seen that has read `object`.
    pub(super) fn of(app: &App, key: &Key, object: &Object) -> Self {
        let newest_ms = newest_ms(app, key, object, now_ms(app, key, object));
        Self { context: object.context().clone(), newest_ms }
    }

    /// Reads a token that belongs to `key`. `field`: where the client sent it.
    pub(super) fn from_token(field: &str, token: &str, key: &Key) -> Result<Self, Problem> {
        let (context, newest_ms) = context_token::decode(token, key).map_err(|error| {
            let why = match token {
                "" => "it is empty: use the Causal-Context that a read returns".to_owned(),
                _ if condition::version(token.trim_start_matches("W/")).is_ok() => format!(
                    "{token} looks like an ETag, not a causal context: an ETag goes into If-Match \
                     or If-None-Match"
                ),
                _ => error.to_string(),
            };
            Problem::bad_request("bad-context", format!("{field}: {why}"))
        })?;
        Ok(Self { context, newest_ms })
    }
}

/// Reads the token that the answer to a read of `key` must cover.
///
/// # Errors
/// 400: the token is damaged, or belongs to another key.
pub(in crate::http) fn after(token: &str, key: &Key) -> Result<After, Problem> {
    Ok(After { seen: Seen::from_token("after", token, key)?.context, news: None })
}

impl Replaces {
    /// Reads the token that came with a write of `key` in `field`, if there was one.
    ///
    /// # Errors
    /// 400: the token is damaged, or belongs to another key.
    pub(in crate::http) fn from_token(
        field: &str,
        token: Option<&str>,
        key: &Key,
    ) -> Result<Self, Problem> {
        let Some(token) = token else { return Ok(Self::Tombstones) };
        if token == ALL {
            return Ok(Self::All);
        }
        Seen::from_token(field, token, key).map(Self::Seen)
    }

    /// Makes a DELETE without a token replace all values. A tombstone beside them would hide
    /// nothing.
    pub(in crate::http) fn or_all(self) -> Self {
        match self {
            Self::Tombstones if mutant("plain-delete-replaces-nothing") => self,
            Self::Tombstones => Self::All,
            Self::Seen(_) | Self::All | Self::If(_) => self,
        }
    }

    /// Adds the condition that came with the write, if there was one.
    ///
    /// # Errors
    /// 400: the write has a token too.
    pub(in crate::http) fn under(self, condition: Option<Condition>) -> Result<Self, Problem> {
        match (self, condition) {
            (replaces, None) => Ok(replaces),
            (Self::Tombstones | Self::All, Some(condition)) => Ok(Self::If(condition)),
            (Self::Seen(_) | Self::If(_), Some(_)) => {
                let detail = "a causal context is a condition here too: send it or the ETag";
                Err(Problem::bad_request("bad-parameter", detail))
            }
        }
    }
}

/// Returns the context token of a read that found `object`.
pub(in crate::http) fn token_of(app: &App, key: &Key, object: &Object) -> String {
    if object.is_register() {
        return register::token(key, register::version_of(object));
    }
    token_at(app, key, object, now_ms(app, key, object))
}

pub(super) fn token_at(app: &App, key: &Key, object: &Object, now_ms: u64) -> String {
    context_token::encode(object.context(), newest_ms(app, key, object, now_ms), key)
}

/// Returns the timestamp that a token of `object` carries at `now_ms`. It rises when a value
/// expires, so that a watch can tell whether its client knows of that.
fn newest_ms(app: &App, key: &Key, object: &Object, now_ms: u64) -> u64 {
    let expiries = object.siblings().iter().filter_map(|sibling| sibling.expires_at_ms);
    let expired_ms = expiries.filter(|at_ms| *at_ms <= now_ms).max();
    match app.replica.policy(key.bucket()) {
        Policy::Siblings => expired_ms.unwrap_or(0),
        Policy::LastWrite => object.newest_ms().saturating_add(expired_ms.is_some().into()),
    }
}
