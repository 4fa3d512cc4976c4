//! Keys of linearizable buckets: ETags, conditions, and the status of each outcome.
//!
//! The ETag of a value is its version. A `Causal-Context` is a condition here: the key must still
//! be as it was read. `r`, `w` and `sloppy` have no effect, and `after` matters only with `wait`.

use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderValue;
use axum::http::header::ETAG;
use axum::response::Response;

use super::super::App;
use super::super::admission::Waiting;
use super::super::problem::Problem;
use super::super::query::Parameters;
use super::super::upload::Upload;
use super::{Answer, Replaces, Seen, Shown, head, watch};
use crate::domain::causality::{CausalContext, Dot};
use crate::domain::context_token;
use crate::domain::key::Key;
use crate::domain::object::{Content, Object, register};
use crate::domain::register::command::{Action, Command, Condition, Outcome};
use crate::rpc::message::RequestHead;
use crate::runtime::time::{self, Instant};

/// The longest time between two reads of a request that waits. The watched replica may be cut off.
const READ_EVERY: Duration = Duration::from_secs(5);
/// The pause after a replica had news that a read did not confirm.
const UNCONFIRMED_PAUSE: Duration = Duration::from_millis(100);
/// The time that a contender has to take a vacant key, before the next one hears of it.
const OFFER_FOR: Duration = Duration::from_millis(250);

impl Seen {
    /// The version that the client has read; `None`: no value.
    fn version(&self) -> Option<u64> {
        // The token of another policy names no version that a register has.
        self.context.actors().next().map(|actor| register::version_of(actor).unwrap_or(0))
    }
}

impl Replaces {
    fn into_condition(self) -> Condition {
        match self {
            Self::Tombstones | Self::All => Condition::default(),
            Self::Seen(seen) => Condition::is(seen.version()),
            Self::If(condition) => condition,
        }
    }
}

/// The context token of the value of `version`.
pub(super) fn token(key: &Key, version: Option<u64>) -> String {
    let dot = |version| Dot { actor: register::actor_of(version), counter: 1 };
    context_token::encode(&version.map(dot).into_iter().collect::<CausalContext>(), 0, key)
}

/// The header `ETag` of `version`.
pub(in crate::http) fn etag(version: u64) -> HeaderValue {
    HeaderValue::try_from(format!("\"{version}\"")).unwrap_or(HeaderValue::from_static(""))
}

/// The version of the value of `register`; `None`: it has none.
pub(super) fn version_of(register: &Object) -> Option<u64> {
    register.register_value().map(|_| register.version())
}

/// The response that shows `register`. Its proposer has judged the expiry, not this node's clock.
///
/// # Errors
/// 404.
pub(super) fn show(key: &Key, register: &Object) -> Result<Answer, Problem> {
    let version = version_of(register);
    let token = token(key, version);
    match register.register_value().map(|value| (&value.content, value.expires_at_ms)) {
        Some((Content::Value(value), expires_at_ms)) => {
            Ok(Answer { content: Shown::Value(value.clone(), expires_at_ms), token, version })
        }
        Some((Content::Tombstone, _)) | None => Err(Problem::no_such_key(key, Some(token))),
    }
}

/// Reads the register `key`.
///
/// # Errors
/// 503.
pub(in crate::http) async fn read(
    app: &App,
    head: RequestHead,
    key: &Key,
) -> Result<Arc<Object>, Problem> {
    match app.coordinator.run_command(head, key, Command::READ).await {
        Outcome::Read(register) => Ok(register),
        Outcome::Written(_) | Outcome::Unmet(_) | Outcome::Unavailable | Outcome::Unknown => {
            Err(Problem::no_majority(app.coordinator.majority(), false))
        }
    }
}

/// Runs a write, with the TTL that its expiry comes from.
///
/// # Errors
/// 404 for a renewal, 412, 503.
pub(super) async fn write(
    app: &App,
    head: RequestHead,
    key: &Key,
    replaces: Replaces,
    (action, ttl): (Action, Option<Duration>),
) -> Result<Answer, Problem> {
    let (condition, is_renewal) = (replaces.into_condition(), matches!(action, Action::Renew(_)));
    let outcome = app.coordinator.run_with_ttl(head, key, Command { condition, action }, ttl).await;
    let majority = app.coordinator.majority();
    match outcome {
        Outcome::Written(version) => {
            let token = token(key, version);
            let etag = super::answer::etag_field(version);
            let acks = format!(r#""required":{majority},"received":{majority},"hinted":0"#);
            let body = format!(r#"{{"context":"{token}"{etag},"acks":{{{acks}}},"siblings":1}}"#);
            Ok(Answer { content: Shown::Written(body), token, version })
        }
        Outcome::Unmet(None) if is_renewal => {
            Err(Problem::no_such_key(key, Some(token(key, None))))
        }
        Outcome::Unmet(version) => Err(Problem::precondition_failed(key, version)),
        Outcome::Unavailable => Err(Problem::no_majority(majority, false)),
        Outcome::Unknown | Outcome::Read(_) => Err(Problem::no_majority(majority, true)),
    }
}

/// Responds to a GET, which may have conditions and may wait.
///
/// # Errors
/// 400, 404, 412, 503.
pub(super) async fn get(
    app: &App,
    id: u64,
    key: &Key,
    (parameters, condition, takes_turns): (&Parameters, Option<Condition>, bool),
    upload: &mut Upload<'_>,
) -> Result<Response, Problem> {
    let Condition { matches, none_match } = condition.unwrap_or_default();
    let after = parameters.after.as_deref().map(|token| Seen::from_token("after", token, key));
    let after = after.transpose()?.filter(|_| parameters.wait.is_some());
    if after.is_some() && none_match.is_some() {
        let detail = "after and If-None-Match both say what to wait for: send one of them";
        return Err(Problem::bad_request("bad-parameter", detail));
    }
    let is_known = |version: Option<u64>| match (&after, &none_match) {
        (Some(seen), _) => seen.version() == version,
        (None, Some(tags)) => tags.name(version),
        (None, None) => version.is_none(),
    };
    let register = if let Some(wait) = parameters.wait {
        let poll = Poll { app, id, parameters, key, waiting: app.begin_waiting()? };
        let until = time::now() + wait;
        match takes_turns {
            true => poll.turn(until, upload).await?,
            false => poll.wait(until, |register| is_known(version_of(register)), upload).await?,
        }
    } else {
        let _under_way = app.begin_request()?;
        read(app, head(id, parameters), key).await?
    };
    let version = version_of(&register);
    if version.is_some() && matches.is_some_and(|tags| !tags.name(version)) {
        return Err(Problem::precondition_failed(key, version));
    } else if !is_known(version) || version.is_none() && after.is_none() {
        return Ok(show(key, &register)?.into_response());
    }
    let mut response = watch::unchanged(&token(key, version));
    response.headers_mut().extend(version.map(|version| (ETAG, etag(version))));
    Ok(response)
}

/// A read that waits.
struct Poll<'a> {
    app: &'a App,
    id: u64,
    parameters: &'a Parameters,
    key: &'a Key,
    waiting: Waiting<'a>,
}

impl Poll<'_> {
    /// Waits until the key holds no lease, and the contenders that came earlier have had their
    /// turn. So a release wakes one of them at each node, and a renewal wakes none.
    async fn turn(&self, until: Instant, upload: &mut Upload<'_>) -> Result<Arc<Object>, Problem> {
        let (place, began) = (self.app.contenders.join(self.key), time::now());
        let turn = time::timeout_at(until, place.turn()).await;
        upload.add_wait(time::now().since(began));
        let Ok(mut offered) = turn else { return self.wait(until, |_| false, upload).await };
        if let Some(version) = offered.take() {
            let is_endless = crate::runtime::mutant("unused-turn-is-not-passed-on");
            let until = if is_endless { until } else { until.min(time::now() + OFFER_FOR) };
            self.wait(until, |register| register.version() == version, upload).await?;
        }
        let register = self.wait(until, Object::expires, upload).await?;
        *offered = version_of(&register).is_none().then(|| register.version());
        Ok(register)
    }

    /// Reads the key while `goes_on` holds for it, and at most `until` then.
    async fn wait(
        &self,
        mut until: Instant,
        goes_on: impl Fn(&Object) -> bool,
        upload: &mut Upload<'_>,
    ) -> Result<Arc<Object>, Problem> {
        let Self { app, id, parameters, key, ref waiting } = *self;
        let (mut pause, mut last) = (Duration::ZERO, None);
        loop {
            let head = head(id, parameters);
            let register = waiting.in_turn(read(app, head, key)).await?;
            let began = time::now();
            if began >= until || !goes_on(&register) {
                return Ok(register);
            }
            if last.replace(register.version()) == Some(register.version()) {
                time::sleep(pause).await;
            }
            let expires_at_ms = register.register_value().and_then(|value| value.expires_at_ms);
            let time = app.coordinator.register_time(key);
            let now_ms = time.map_or_else(time::wall_clock_ms, |time| time.now_ms);
            let left = expires_at_ms.map(|at| at.saturating_sub(now_ms));
            let left = left.map_or(READ_EVERY, Duration::from_millis).min(READ_EVERY);
            let wake_at = until.min(time::now() + left);
            let news = Box::pin(app.coordinator.watch(id, key, register.context(), wake_at)).await;
            if news.is_none() && time::now() < wake_at {
                // The node stops.
                until = began;
            }
            pause =
                if news.is_some() || left.is_zero() { UNCONFIRMED_PAUSE } else { Duration::ZERO };
            upload.add_wait(time::now().since(began));
        }
    }
}
