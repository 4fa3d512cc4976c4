//! `POST /v1/batch`: many operations in one request, each with an answer of its own.
//!
//! A batch is no transaction. Up to `CONCURRENT_MAX` operations run at a time, each like a single
//! request. All share one deadline. A batch that cannot be parsed is refused as a whole, before any
//! operation begins. A wrong operation is refused alone.
//!
//! All answers stay in memory until the last one is ready. So after `BATCH_BYTES` of answers,
//! further reads are refused, and the client asks for them again.

mod operations;

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use hyper::Request;

use self::operations::{Delete, Get, Operation, Patch, Put};
use super::App;
use super::access::Caller;
use super::body_memory::Reservation;
use super::expires_at::Expiry;
use super::kv::{self, Answer, Change, Replaces, condition};
use super::problem::Problem;
use super::query::{self, Parameters};
use super::upload::Upload;
use crate::domain::access::rights::Right;
use crate::domain::key::Key;
use crate::domain::object::Content;
use crate::domain::refusal::Refusal;
use crate::rpc::message::RequestHead;
use crate::runtime::{mutant, time};

/// Path of the route.
pub const PATH: &str = "/v1/batch";
/// Highest number of operations in a batch.
pub const OPERATIONS_MAX: usize = starling_api::data::OPERATIONS_MAX;
/// Highest number of bytes in a batch's body. Its answer may be a little longer.
pub(crate) const BATCH_BYTES: usize = 8 << 20;
/// Highest number of a batch's operations that run at a time.
pub(crate) const CONCURRENT_MAX: usize = 32;

/// Parameters and state that all operations of a batch share.
struct BatchContext<'a> {
    app: &'a App,
    caller: &'a Caller,
    head: RequestHead,
    read: Parameters,
    write: Parameters,
    /// Memory of the answers so far.
    answers: Reservation,
}

/// Answers a batch.
///
/// # Errors
/// 400, 405, 408, 413: nothing was done.
pub(super) async fn answer(
    app: &App,
    id: u64,
    caller: &Caller,
    request: Request<&mut Upload<'_>>,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    if parts.method != Method::POST {
        return Ok(Problem::wrong_method(&parts.method, PATH).allowing("POST"));
    }
    condition::check_headers(&parts.headers, &[], "each operation has fields of its own")?;
    let replicas = app.coordinator.cluster().view().copies();
    let (read, write) = query::batch(parts.uri.query(), &app.config, replicas)?;
    let body = body.receive(app, BATCH_BYTES, too_large).await?;
    let _under_way = app.begin_request()?;
    let ops = operations::parse(&body.bytes)?;
    app.metrics.batches.increment();
    app.metrics.batch_operations.add(ops.len() as u64);
    let head = RequestHead { request_id: id, deadline: time::now() + read.timeout };
    let batch =
        BatchContext { app, caller, head, read, write, answers: app.body_memory.reservation() };
    let mut out = String::from(r#"{"results":["#);
    let mut waiting = ops.into_iter();
    let mut running = FuturesOrdered::new();
    let mut comma = "";
    loop {
        while running.len() < CONCURRENT_MAX
            && let Some(operation) = waiting.next()
        {
            let result = perform(&batch, operation);
            match mutant("batch-answers-are-out-of-order") {
                true => running.push_front(result),
                false => running.push_back(result),
            }
        }
        let Some(result) = running.next().await else { break };
        out.push_str(comma);
        out.push_str(&result);
        comma = ",";
    }
    out.push_str("]}\n");
    drop(running);
    let body = Body::from(batch.answers.until_sent(out.into()));
    Ok((StatusCode::OK, [(CONTENT_TYPE, "application/json")], body).into_response())
}

fn too_large(limit: usize) -> Problem {
    let detail = format!("the batch is over the limit of {limit} bytes: send several");
    Problem::batch_too_large(detail).with("limit", limit)
}

/// Runs one operation and returns its result as JSON.
async fn perform(batch: &BatchContext<'_>, operation: Operation<'_>) -> String {
    let reads = matches!(operation, Operation::Get(_));
    let result = match operation {
        Operation::Get(get) => read(batch, &get).await,
        Operation::Put(put) => write(batch, &put).await,
        Operation::Patch(patch) => Box::pin(renew(batch, &patch)).await,
        Operation::Delete(delete) => remove(batch, &delete).await,
    };
    let result = match result {
        Ok(answer) => {
            format!(r#"{{"status":{},{}}}"#, answer.status().as_u16(), answer.fields())
        }
        Err(problem) => problem.body_with_context().to_string(),
    };
    if batch.answers.grow(result.len()) || !reads {
        return result;
    }
    // The client can repeat a read when there is memory for it.
    batch.answers.shrink(result.len());
    batch.app.overloaded().body().to_string()
}

async fn read(batch: &BatchContext<'_>, get: &Get) -> Result<Answer, Problem> {
    let key = allowed(batch, Right::Read, &get.bucket, &get.key)?;
    if batch.answers.bytes() >= BATCH_BYTES {
        let detail = "the values read before fill the answer: ask for this one in another batch";
        return Err(Problem::batch_too_large(detail.to_owned()));
    }
    check_deadline(batch, batch.read.required)
        .map_err(|late| Problem::from_refusal(&late, &key))?;
    let after = get.after.as_deref().map(|token| kv::after(token, &key)).transpose()?;
    kv::read(batch.app, batch.head, &key, batch.read.wanted(), after.as_ref()).await
}

async fn write(batch: &BatchContext<'_>, put: &Put<'_>) -> Result<Answer, Problem> {
    let key = allowed(batch, Right::Write, &put.bucket, &put.key)?;
    let replaces = replaces(batch, &key, [&put.context, &put.if_match, &put.if_none_match])?;
    let content = kv::content_of(batch.app, &key, put.value.get().as_bytes())?;
    let ttl = put.ttl.flatten().map(query::ttl_of_json).transpose()?;
    let change = Change { replaces, content, expiry: ttl.map(Expiry::After) };
    check_deadline(batch, batch.write.required)
        .map_err(|late| Problem::nothing_written(&late, &key))?;
    kv::write(batch.app, batch.head, &key, change, batch.write.wanted()).await
}

async fn renew(batch: &BatchContext<'_>, patch: &Patch) -> Result<Answer, Problem> {
    let key = allowed(batch, Right::Write, &patch.bucket, &patch.key)?;
    let replaces =
        replaces(batch, &key, [&patch.context, &patch.if_match, &patch.if_none_match])?.or_all();
    let ttl = patch.ttl.map(query::ttl_of_json).transpose()?.ok_or_else(|| {
        Problem::bad_request("bad-parameter", "patch needs a ttl: the seconds from now on")
    })?;
    check_deadline(batch, batch.write.required)
        .map_err(|late| Problem::nothing_written(&late, &key))?;
    kv::renew(batch.app, batch.head, &key, (replaces, ttl), batch.write.wanted()).await
}

async fn remove(batch: &BatchContext<'_>, delete: &Delete) -> Result<Answer, Problem> {
    let key = allowed(batch, Right::Write, &delete.bucket, &delete.key)?;
    let replaces =
        replaces(batch, &key, [&delete.context, &delete.if_match, &delete.if_none_match])?.or_all();
    let change = Change { replaces, content: Content::Tombstone, expiry: None };
    check_deadline(batch, batch.write.required)
        .map_err(|late| Problem::nothing_written(&late, &key))?;
    kv::write(batch.app, batch.head, &key, change, batch.write.wanted()).await
}

/// Reads the fields `context`, `if_match` and `if_none_match`.
///
/// Many serializers write `null` for a field that is not set. But it may also come from a variable
/// without a value, so it must not turn a compare-and-set into a blind write.
fn replaces(
    batch: &BatchContext<'_>,
    key: &Key,
    fields: [&operations::Nullable; 3],
) -> Result<Replaces, Problem> {
    let given @ [context, if_match, if_none_match] = fields.map(|field| field.as_ref()?.as_deref());
    let mut named = ["context", "if_match", "if_none_match"].into_iter().zip(fields);
    if given == [None; 3]
        && let Some((name, _)) = named.find(|(_, field)| field.is_some())
        && batch.app.replica.is_linearizable(key.bucket())
    {
        let detail = format!("{name} is null: give it a value, or leave the field out");
        return Err(Problem::bad_request("bad-parameter", detail));
    }
    let condition = condition::of_fields(if_match, if_none_match)?;
    Replaces::from_token("context", context, key)?.under(condition)
}

/// Returns the key of an operation, if the client may use it.
fn allowed(
    batch: &BatchContext<'_>,
    right: Right,
    bucket: &str,
    name: &str,
) -> Result<Key, Problem> {
    let key = Key::new(bucket, name).map_err(|error| Problem::bad_request("bad-key", error))?;
    batch.caller.may(right, &key)?;
    Ok(key)
}

/// Refuses an operation that would begin after the deadline.
fn check_deadline(batch: &BatchContext<'_>, required: u8) -> Result<(), Refusal> {
    if time::now() < batch.head.deadline {
        return Ok(());
    }
    Err(Refusal::DeadlineExceeded { required, received: 0, hinted: 0 })
}
