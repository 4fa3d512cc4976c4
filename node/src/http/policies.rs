//! The conflict policies of buckets: `/v1/buckets/{bucket}` and `/v1/policies`, and what requests
//! for keys need to know of them.

use std::time::Duration;

use axum::http::request::Parts;
use axum::http::{Method, Request};
use axum::response::{IntoResponse, Response};
use starling_api::policy::{NamedPolicy, NewBucket, Policies, Policy};

use super::access::Caller;
use super::cluster::as_json;
use super::problem::Problem;
use super::upload::Upload;
use super::{App, kv, query};
use crate::domain::access::rights::Right;
use crate::domain::catalog::BucketPolicy;
use crate::runtime::time;
use crate::service::ring::buckets::CreateError;

/// Path of all policies.
pub(super) const PATH: &str = "/v1/policies";
/// Path of one bucket, without its name.
pub(super) const BUCKET: &str = "/v1/buckets/";

/// Longest body of a creation.
const BODY_BYTES_MAX: usize = 1 << 10;
/// Longest time for which a request waits while its bucket is created.
const SETTLED_WITHIN: Duration = Duration::from_secs(2);

/// `GET /v1/policies`: the explicit policies of the buckets that the client may read.
pub(super) fn all(app: &App, caller: &Caller, request: &Parts) -> Result<Response, Problem> {
    if request.method != Method::GET {
        return Ok(Problem::wrong_method(&request.method, PATH).allowing("GET,HEAD"));
    }
    let rights = caller.reading_rights()?;
    check_no_query(request)?;
    let catalog = app.replica.policies().catalog();
    let buckets = catalog.created().filter(|(name, _)| rights.read_any_of(name));
    let buckets =
        buckets.map(|(name, policy)| (name.to_owned(), Policy { conflicts: policy.to_string() }));
    Ok(as_json(&Policies { buckets: buckets.collect() }).into_response())
}

/// `GET` and `PUT /v1/buckets/{bucket}`: shows the policy of a bucket, or gives it one.
///
/// # Errors
/// 400, 403. 409: it has keys or another policy. 503: that cannot be decided now.
pub(super) async fn one(
    app: &App,
    caller: &Caller,
    request: Request<&mut Upload<'_>>,
) -> Result<Response, Problem> {
    let (request, upload) = request.into_parts();
    let path = request.uri.path();
    if !matches!(request.method, Method::GET | Method::PUT) {
        return Ok(Problem::wrong_method(&request.method, path).allowing("GET,HEAD,PUT"));
    }
    let name = query::bucket_of(path.strip_prefix(BUCKET).unwrap_or_default())?;
    query::named(&name, "any")?;
    check_no_query(&request)?;
    if request.method == Method::PUT {
        let body = upload.receive(app, BODY_BYTES_MAX, |_| bad_policy("it is too long")).await?;
        let policy = policy_in(&body.bytes)?;
        app.ring.create_bucket(&name, policy).await.map_err(|error| problem(&error))?;
    } else {
        caller.may_read_some(&name)?;
        settled(app, &name).await?;
    }
    let conflicts = app.replica.policies().of(&name).to_string();
    Ok(as_json(&NamedPolicy { name, conflicts }).into_response())
}

fn check_no_query(request: &Parts) -> Result<(), Problem> {
    match request.uri.query() {
        None | Some("") => Ok(()),
        Some(_) => {
            let detail = "this route has no parameters: leave them out";
            Err(Problem::bad_request("bad-parameter", detail))
        }
    }
}

fn policy_in(body: &[u8]) -> Result<BucketPolicy, Problem> {
    // serde would also take an array for a struct.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(bad_policy("it is no JSON object"));
    }
    let NewBucket { conflicts } = serde_json::from_slice(body).map_err(bad_policy)?;
    BucketPolicy::parse(&conflicts).ok_or_else(|| bad_policy(format!("{conflicts:?} is no policy")))
}

fn bad_policy(why: impl std::fmt::Display) -> Problem {
    let detail = format!(
        "cannot use the body: {why}: send {{\"conflicts\":\"POLICY\"}} with siblings, lww or \
         linearizable"
    );
    Problem::bad_request("bad-policy", detail)
}

fn problem(error: &CreateError) -> Problem {
    match error {
        CreateError::HasKeys { .. } => Problem::conflict("bucket-has-keys", error)
            .with("conflicts", BucketPolicy::Siblings.word()),
        CreateError::OtherPolicy { policy, .. } => {
            Problem::conflict("other-policy", error).with("conflicts", policy.word())
        }
        CreateError::TooMany => Problem::conflict("too-many-buckets", error),
        CreateError::Unconfirmed(_) | CreateError::Vote(_) | CreateError::Busy => {
            Problem::unavailable("bucket-undecided", error)
        }
    }
}

/// The bucket of a path under `/v1/kv/`. `None` also if all buckets have the default policy.
fn bucket_at(app: &App, path: &str) -> Option<String> {
    if app.replica.policies().are_default() {
        return None;
    }
    query::bucket_of(path.strip_prefix("/v1/kv/")?.split('/').next()?).ok()
}

/// The policy of the key at `path`.
pub(super) fn policy_at(app: &App, path: &str) -> BucketPolicy {
    bucket_at(app, path).map(|bucket| app.replica.policies().of(&bucket)).unwrap_or_default()
}

/// True if `path` is that of a key whose bucket is linearizable, or may be in a moment.
pub(super) fn takes_conditions(app: &App, path: &str) -> bool {
    let policies = app.replica.policies();
    let may = |bucket: String| {
        policies.is_unsettled(&bucket) || policies.of(&bucket) == BucketPolicy::Linearizable
    };
    kv::is_key(path) && bucket_at(app, path).is_some_and(may)
}

/// The bucket of the keys at `path`, if it is being created.
pub(super) fn unsettled_at(app: &App, path: &str) -> Option<String> {
    let policies = Some(app.replica.policies()).filter(|policies| policies.has_unsettled())?;
    bucket_at(app, path).filter(|bucket| policies.is_unsettled(bucket))
}

/// Waits for a moment while `bucket` is being created.
///
/// # Errors
/// 503 if that is not decided by then.
pub(super) async fn settled(app: &App, bucket: &str) -> Result<(), Problem> {
    time::timeout(SETTLED_WITHIN, app.replica.policies().settled(bucket)).await.map_err(|_| {
        let detail = format!(
            "bucket {bucket:?} is getting its policy, which needs all storage nodes: try again, or \
             see `starling status`"
        );
        Problem::unavailable("bucket-undecided", detail).with("outcome", "nothing-written")
    })
}

impl Caller {
    /// Checks that the client may read some key of `bucket`.
    fn may_read_some(&self, bucket: &str) -> Result<(), Problem> {
        match self {
            Self::Holder(token) if !token.rights.read_any_of(bucket) => {
                Err(Problem::no_right(&token.name, Right::Read, Some(&bucket)))
            }
            Self::Trusted | Self::Holder(_) => Ok(()),
            Self::Unknown => Err(Problem::no_access_token()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_named_policy_is_read() {
        assert_eq!(policy_in(br#" {"conflicts": "lww"}"#), Ok(BucketPolicy::Lww));
        let twice = r#"{"conflicts":"lww","conflicts":"siblings"}"#;
        let unknown = r#"{"conflicts":"lww","n":5}"#;
        for wrong in [
            "",
            "{}",
            r#"["lww"]"#,
            r#"{"conflicts":null}"#,
            r#"{"conflicts":"LWW"}"#,
            twice,
            unknown,
        ] {
            assert!(policy_in(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
