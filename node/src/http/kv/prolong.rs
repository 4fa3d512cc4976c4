//! `PATCH /v1/kv/{bucket}/{key}?ttl=…`: gives a value a new lifetime, without sending the value.
//!
//! The node reads the value and [renews](crate::domain::object::renewal) it. A write that replaces
//! the value wins over the renewal, whichever comes first.
//!
//! `Causal-Context` says which value the client means: one that it has read. With `*`, or without a
//! context, it means whatever is there.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use hyper::{Method, Request};

use super::super::App;
use super::super::problem::Problem;
use super::super::query::Operation;
use super::super::upload::Upload;
use super::{
    Answer, Basis, Change, Expiry, Replaces, Seen, head, parameters, read_before_write, replaces,
};
use super::{acked, refused, register, token_of, unsupported, write};
use crate::domain::causality::CausalContext;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::lifetime::{self, NoSuchValue};
use crate::domain::object::renewal::Renewal;
use crate::domain::object::{Content, Object};
use crate::domain::register::command::Action;
use crate::rpc::message::{RequestHead, WriteReply};
use crate::runtime::mutant;
use crate::service::coordinator::{After, Wanted};

/// Answers a PATCH.
///
/// # Errors
/// 400, 404, 409, 503, 504.
pub(super) async fn answer(
    app: &App,
    id: u64,
    key: &Key,
    request: Request<&mut Upload<'_>>,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let parameters = parameters(app, &parts.uri, Operation::Put)?;
    let Some(ttl) = parameters.ttl else {
        let detail = "say for how many seconds from now on the value is to live, such as ?ttl=60";
        return Err(Problem::bad_request("bad-parameter", detail));
    };
    let replaces = replaces(app, &Method::PATCH, &parts.headers, key)?.or_all();
    let too_long = |_| {
        let detail = "PATCH changes only the lifetime of a value and takes no body: write a new \
                      value with PUT";
        Problem::bad_request("bad-body", detail)
    };
    let body = body.receive(app, 0, too_long).await?;
    if !body.bytes.is_empty() {
        return Err(too_long(0));
    }
    let _under_way = app.begin_request()?;
    let head = head(id, &parameters);
    Ok(renew(app, head, key, (replaces, ttl), parameters.wanted()).await?.into_response())
}

/// Lets the value that `replaces` names expire `ttl` from now.
///
/// # Errors
/// 404, 409, 412, 501, 503, 504.
pub(in crate::http) async fn renew(
    app: &App,
    head: RequestHead,
    key: &Key,
    (replaces, ttl): (Replaces, Duration),
    wanted: Wanted,
) -> Result<Answer, Problem> {
    let (cluster, expiry) = (app.coordinator.cluster(), Expiry::After(ttl));
    if app.replica.is_linearizable(key.bucket()) {
        let action = Action::Renew(expiry.at_ms(cluster.learn_time(key, head.deadline).await));
        return register::write(app, head, key, replaces, (action, Some(ttl))).await;
    }
    let seen = match &replaces {
        Replaces::Seen(seen) => Some(&seen.context),
        Replaces::All | Replaces::Tombstones => None,
        Replaces::If(condition) => return Err(unsupported(condition)),
    };
    let mut object = read_current(app, head, key, seen, wanted.sloppy).await?;
    let time = super::write_time(app, head, key, wanted).await?;
    let (now_ms, expires_at_ms) = (time.now_ms, expiry.at_ms(time));
    let value = lifetime::value_of(&object, seen, now_ms);
    let value = value.map_err(|why| not_prolonged(why, key, token_of(app, key, &object)))?;
    if event::ARE_READ {
        event::RenewalOf {
            key: event::Word(key.word()),
            content: event::Hash(Content::Value(value.clone()).word()),
        }
        .note();
    }
    if mutant("keep-alive-is-a-write") {
        let change = Change {
            replaces: Replaces::Seen(Seen::of(app, key, &object)),
            content: Content::Value(value.clone()),
            expiry: Some(expiry),
        };
        return write(app, head, key, change, wanted).await;
    }
    if !mutant("keep-alive-changes-nothing") {
        let tiebreak = head.request_id as u16;
        Arc::make_mut(&mut object).renew(Renewal { expires_at_ms, now_ms, tiebreak });
    }
    let reply = app.coordinator.renew(head, key, object, wanted).await;
    let reply = reply.map_err(|error| refused(app, &error, key, wanted.level))?;
    // Other siblings are expired or equal to the value: the client has nothing to resolve.
    Ok(acked(key, WriteReply { siblings: 1, ..reply }))
}

/// Reads the object to renew. Stale replicas may hold a predecessor of the value that the client
/// has `seen`. Renewing that one would have no effect, so more replicas are asked then.
async fn read_current(
    app: &App,
    head: RequestHead,
    key: &Key,
    seen: Option<&CausalContext>,
    sloppy: bool,
) -> Result<Arc<Object>, Problem> {
    let object =
        read_before_write(app, head, key, sloppy, Basis::Present).await?.unwrap_or_default();
    let is_ahead = |seen: &&CausalContext| {
        !object.context().covers(seen) && object.siblings().iter().any(|s| seen.contains(s.dot))
    };
    let Some(seen) = seen.filter(is_ahead) else { return Ok(object) };
    let after = After { seen: seen.clone(), news: Some(object) };
    Ok(read_before_write(app, head, key, sloppy, Basis::After(&after)).await?.unwrap_or_default())
}

fn not_prolonged(why: NoSuchValue, key: &Key, token: String) -> Problem {
    match why {
        NoSuchValue::Gone => Problem::no_such_key(key, Some(token)),
        NoSuchValue::Siblings(count) => {
            let detail = format!(
                "the key has {count} siblings, each with a lifetime of its own: read them, and \
                 write one value with the context of that read and a ttl"
            );
            Problem::conflict("has-siblings", detail).with_context(token)
        }
        NoSuchValue::Replaced => {
            let detail = "the key has another value than the one that you read: read it again, or \
                          send Causal-Context: * to mean whatever is there";
            Problem::conflict("value-replaced", detail).with_context(token)
        }
    }
}
