//! `starling get`, `put`, `delete` and `prolong`: read, write and delete one key, and change how
//! long its value lives.
//!
//! The value goes to stdout with exactly the bytes that were written. The causal context and
//! siblings go to stderr. With `--json` the whole answer goes to stdout as one JSON object.
//!
//! `put` and `delete` replace all values of the key, unless an option says otherwise. So the next
//! `get` shows what was put.

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{HeaderMap, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use serde::Serialize;
use serde_json::value::RawValue;
use starling_api::data::{Acks, Sibling, Siblings, Written};
use starling_text::shell;

use super::buckets::level;
use super::delete_many::Deletion;
use super::list::printable;
use super::node_url::{NodeUrl, ask_with, failure};
use super::{Exit, Failure, block_on, note, print_bytes};
use crate::client::{Request, Response, kv_target};
use crate::domain::causality::CausalContext;
use crate::domain::context_token;
use crate::domain::key::{Key, Printable};
use crate::http::kv::condition;
use crate::http::query;

mod prolong;
#[cfg(test)]
mod tests;

pub(super) use prolong::{ProlongArgs, prolong};

/// Highest number of bytes that `put BUCKET KEY -` reads. No node takes a longer value.
const STDIN_BYTES_MAX: u64 = 2 * crate::config::PAIR_BYTES_MAX as u64;

/// Stands for a context that covers all values.
const ALL: &str = "*";

/// Time to wait for an answer after the deadline of the request.
const EXTRA_TIME: Duration = Duration::from_secs(1);

/// Time to wait for an answer if the node sets the deadline of the request.
const TIMEOUT: Duration = Duration::from_secs(61);

/// Arguments of all three commands.
#[derive(Debug, clap::Args)]
struct KeyArgs {
    /// Name of the bucket
    bucket: String,
    /// Name of the key. It may contain slashes
    key: String,
    #[command(flatten)]
    request: RequestArgs,
}

/// Options of any request.
#[derive(Clone, Debug, clap::Args)]
struct RequestArgs {
    /// Any node of the cluster
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
    /// Count fallbacks in place of replicas that are down [default: the node's replication.sloppy]
    #[arg(long, value_name = "BOOL")]
    sloppy: Option<bool>,
    /// Milliseconds until the request fails [default: the node's timeouts.request_ms]
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=60_000))]
    timeout_ms: Option<u64>,
    /// Print the answer as one JSON object
    #[arg(long)]
    json: bool,
}

/// Arguments of `starling get`.
#[derive(Debug, clap::Args)]
pub(super) struct GetArgs {
    #[command(flatten)]
    at: KeyArgs,
    /// Replicas that must answer: one, quorum, all, each, global or a number
    #[arg(long, value_name = "R")]
    r: Option<String>,
    /// Causal context of an earlier answer about this key: get what it covers, or newer
    #[arg(long, value_name = "TOKEN")]
    after: Option<String>,
    /// Wait this long for a change, such as 30s. Without --after: for the key to have a value
    #[arg(long, value_name = "TIME", value_parser = parse_wait)]
    wait: Option<Duration>,
}

/// Arguments of `starling put`.
#[derive(Debug, clap::Args)]
pub(super) struct PutArgs {
    #[command(flatten)]
    at: KeyArgs,
    /// Value, in JSON. With - it is read from stdin
    #[arg(allow_hyphen_values = true)]
    value: String,
    #[command(flatten)]
    write: WriteArgs,
    /// Seconds after which the value expires
    #[arg(long, value_name = "SECONDS")]
    ttl: Option<u64>,
    /// Keep the values of the key, and add this one as a sibling
    #[arg(long, conflicts_with = "context")]
    beside: bool,
    /// In a linearizable bucket: write only if the key has no value
    #[arg(long, conflicts_with_all = ["context", "beside", "if_match"])]
    if_absent: bool,
}

/// Arguments of `starling delete`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("keys").required(true).args(["key", "prefix", "all"]))]
pub(super) struct DeleteArgs {
    /// Name of the bucket
    bucket: String,
    /// Name of the key. It may contain slashes
    key: Option<String>,
    /// Delete all keys that begin so
    #[arg(long, conflicts_with_all = ["context", "if_match"], value_parser = clap::builder::NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Delete all keys of the bucket
    #[arg(long, conflicts_with_all = ["context", "if_match"])]
    all: bool,
    /// With --prefix or --all: print the keys, and delete nothing
    #[arg(long, conflicts_with = "key")]
    dry_run: bool,
    #[command(flatten)]
    request: RequestArgs,
    #[command(flatten)]
    write: WriteArgs,
}

#[derive(Debug, clap::Args)]
struct WriteArgs {
    /// Replicas that must ack: one, quorum, all, each, global or a number
    #[arg(long, value_name = "W")]
    w: Option<String>,
    /// Causal context of a get: replace only the values that it showed [default: replace all]
    #[arg(long, value_name = "TOKEN")]
    context: Option<String>,
    #[command(flatten)]
    condition: ConditionArgs,
}

#[derive(Debug, clap::Args)]
struct ConditionArgs {
    /// In a linearizable bucket: do it only if the value has this ETag
    #[arg(long, value_name = "ETAG", conflicts_with = "context", value_parser = parse_etag)]
    if_match: Option<u64>,
}

impl ConditionArgs {
    fn headers(&self) -> HeaderMap {
        self.if_match.map(|etag| (IF_MATCH, etag.into())).into_iter().collect()
    }
}

fn parse_etag(text: &str) -> Result<u64, String> {
    condition::version(text).map_err(|_| match context_token::is_token(text) {
        true => "this is a causal context, not an ETag: pass it as --context".to_owned(),
        false => "use the number that get or put printed as etag".to_owned(),
    })
}

impl WriteArgs {
    fn replaces(&self) -> String {
        self.context.clone().unwrap_or_else(|| ALL.to_owned())
    }
}

impl KeyArgs {
    fn target(&self, own: &[(&'static str, Option<String>)]) -> String {
        let shared = [
            ("sloppy", self.request.sloppy.map(|sloppy| sloppy.to_string())),
            ("timeout_ms", self.request.timeout_ms.map(|ms| ms.to_string())),
        ];
        let all: Vec<(&str, &str)> = own
            .iter()
            .chain(&shared)
            .filter_map(|(name, value)| Some((*name, value.as_deref()?)))
            .collect();
        kv_target(&self.bucket, &self.key, &all)
    }

    /// Sends a request that waits for `wait` before its deadline begins. Also returns the ETag.
    fn send(
        &self,
        request: Request,
        headers: HeaderMap,
        wait: Duration,
    ) -> Result<(Response, Option<String>), Failure> {
        let timeout =
            self.request.timeout_ms.map_or(TIMEOUT, |ms| Duration::from_millis(ms) + EXTRA_TIME);
        block_on(async {
            Ok(ask_with(&self.request.node, request, headers, wait + timeout).await?)
        })
    }

    /// The context that replaces no value. Unlike a missing one, it also holds in a linearizable
    /// bucket. `None`: the node will refuse the key.
    fn empty_context(&self) -> Option<String> {
        let key = Key::new(&self.bucket, &self.key).ok()?;
        Some(context_token::encode(&CausalContext::new(), 0, &key))
    }

    fn name(&self) -> String {
        format!("{}/{}", Printable(&self.bucket), Printable(&self.key))
    }

    /// Returns the command lines that read this key and resolve its siblings.
    fn commands(&self) -> (String, String) {
        let names = format!("{} {}", shell::quote(&self.bucket), shell::quote(&self.key));
        if self.bucket.starts_with('-') || self.key.starts_with('-') {
            let put = format!("starling put --context TOKEN -- {names} VALUE");
            return (format!("starling get -- {names}"), put);
        }
        (format!("starling get {names}"), format!("starling put {names} VALUE --context TOKEN"))
    }
}

/// Output of `get --json`.
#[derive(Debug, Serialize)]
struct GetAnswer<'a> {
    status: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    siblings: Vec<Sibling>,
    context: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    etag: Option<&'a str>,
}

/// Output and exit code of a command.
#[derive(Debug, PartialEq, Eq)]
struct Output {
    stdout: Vec<u8>,
    stderr: String,
    exit: Exit,
}

impl Output {
    fn print(self) -> Result<Exit, Failure> {
        print_bytes(&self.stdout)?;
        if !self.stderr.is_empty() {
            note(&self.stderr);
        }
        Ok(self.exit)
    }
}

fn parse_wait(text: &str) -> Result<Duration, String> {
    query::wait(text).ok_or_else(|| "use a time such as 30s or 500ms".to_owned())
}

pub(super) fn get(args: &GetArgs) -> Result<Exit, Failure> {
    let wait = args.wait.map(|wait| format!("{}ms", wait.as_millis()));
    let own = [("r", args.r.clone()), ("after", args.after.clone()), ("wait", wait)];
    let wait = args.wait.unwrap_or_default();
    let (answer, etag) =
        args.at.send(Request::get(args.at.target(&own)), HeaderMap::new(), wait)?;
    output_of_get(&args.at, &answer, etag.as_deref())?.print()
}

fn output_of_get(at: &KeyArgs, answer: &Response, etag: Option<&str>) -> Result<Output, Failure> {
    let name = at.name();
    let context = answer.context.as_deref();
    let exit = match answer.status {
        200 => Exit::Ok,
        300 => Exit::Conflict,
        304 => Exit::NothingNew,
        404 => Exit::NotFound,
        _ => return Err(failure(&format!("cannot read {name}"), answer)),
    };
    let unexpected =
        |error| Failure::unavailable(format!("cannot read {name}: unexpected answer: {error}"));
    let siblings = match exit {
        Exit::Conflict => serde_json::from_slice::<Siblings>(&answer.body).map_err(unexpected)?,
        Exit::Ok | Exit::NotFound | Exit::Unavailable | Exit::NothingNew | Exit::Usage => {
            Siblings::default()
        }
    };
    if at.request.json {
        let value = match exit {
            Exit::Ok => Some(serde_json::from_slice(&answer.body).map_err(unexpected)?),
            Exit::Conflict
            | Exit::NotFound
            | Exit::Unavailable
            | Exit::NothingNew
            | Exit::Usage => None,
        };
        let siblings = siblings.siblings;
        let expires_at = answer.expires_at.as_deref();
        let answer =
            GetAnswer { status: answer.status, value, siblings, context, expires_at, etag };
        let mut stdout = serde_json::to_vec(&answer).map_err(unexpected)?;
        stdout.push(b'\n');
        return Ok(Output { stdout, stderr: String::new(), exit });
    }
    let context = context.map(|token| format!("context: {token}"));
    Ok(match exit {
        Exit::Conflict => {
            let stderr =
                siblings_text(at, &siblings.siblings, context.as_deref().unwrap_or_default());
            Output { stdout: Vec::new(), stderr, exit }
        }
        Exit::NotFound => {
            let known = context.map(|context| format!("\n{context}")).unwrap_or_default();
            let stderr = format!("there is no {name}{known}");
            Output { stdout: Vec::new(), stderr, exit }
        }
        Exit::NothingNew => {
            let stderr = format!("nothing new came for {name}");
            Output { stdout: Vec::new(), stderr, exit }
        }
        Exit::Ok | Exit::Unavailable | Exit::Usage => {
            let mut stdout = answer.body.to_vec();
            stdout.push(b'\n');
            let expiry = answer.expires_at.as_ref().map(|at| format!("\nexpires: {at}"));
            let etag = etag.map(|etag| format!("\netag: {etag}")).unwrap_or_default();
            let stderr = context.unwrap_or_default() + &expiry.unwrap_or_default() + &etag;
            Output { stdout, stderr, exit }
        }
    })
}

fn siblings_text(at: &KeyArgs, siblings: &[Sibling], context: &str) -> String {
    let name = at.name();
    let mut lines = format!("{name} has {} siblings, written concurrently:\n", siblings.len());
    for sibling in siblings {
        let value = match &sibling.value {
            Some(value) => &printable(value),
            None if sibling.deleted => "(deleted)",
            None => "(unknown)",
        };
        let when = match sibling.written_at.as_str() {
            "" => String::new(),
            at => format!("  # {at}"),
        };
        lines.push_str(&format!("  {value}{when}\n"));
    }
    let (_, put) = at.commands();
    format!("{lines}{context}\nto resolve it: {put}")
}

pub(super) fn put(args: &PutArgs) -> Result<Exit, Failure> {
    let value = value_of(&args.value)?;
    let own = [("w", args.write.w.clone()), ("ttl", args.ttl.map(|ttl| ttl.to_string()))];
    let beside = args.beside && args.write.condition.if_match.is_none();
    let replaces = if beside { args.at.empty_context() } else { Some(args.write.replaces()) };
    let request = Request::put(args.at.target(&own), value).with_context(replaces);
    let mut headers = args.write.condition.headers();
    headers.extend(args.if_absent.then_some((IF_NONE_MATCH, HeaderValue::from_static("*"))));
    let (answer, _) = args.at.send(request, headers, Duration::ZERO)?;
    if beside && answer.status == 412 {
        let name = args.at.name();
        return Err(failure(
            &format!("cannot add a sibling to the linearizable key {name}"),
            &answer,
        ));
    }
    output_of_write(&args.at, "write", "stored", &answer)?.print()
}

pub(super) fn delete(args: &DeleteArgs) -> Result<Exit, Failure> {
    let Some(key) = args.key.clone() else { return delete_many(args) };
    let at = KeyArgs { bucket: args.bucket.clone(), key, request: args.request.clone() };
    let request = Request::delete(at.target(&[("w", args.write.w.clone())]));
    let request = request.with_context(Some(args.write.replaces()));
    let (answer, _) = at.send(request, args.write.condition.headers(), Duration::ZERO)?;
    output_of_write(&at, "delete", "deleted", &answer)?.print()
}

fn delete_many(args: &DeleteArgs) -> Result<Exit, Failure> {
    let RequestArgs { node, sloppy, timeout_ms, json } = &args.request;
    let w = args.write.w.as_deref().map(level).transpose();
    let w = w.map_err(|allowed| Failure::usage(format!("--w is not allowed so: {allowed}")))?;
    let query = [
        w.map(|w| format!("w={w}")),
        sloppy.map(|sloppy| format!("sloppy={sloppy}")),
        timeout_ms.map(|ms| format!("timeout_ms={ms}")),
    ];
    let query = query.into_iter().flatten().collect::<Vec<_>>().join("&");
    let (bucket, prefix) = (&args.bucket, args.prefix.as_deref().unwrap_or_default());
    block_on(Deletion { node, bucket, prefix, query, dry_run: args.dry_run, json: *json }.run())
}

/// Returns the bytes to store: the argument, or all of stdin. The node checks that they are JSON.
/// The argument is also checked here, to explain a common error: text without quotes.
fn value_of(argument: &str) -> Result<Bytes, Failure> {
    if argument == "-" {
        let mut bytes = Vec::new();
        let read = std::io::stdin().lock().take(STDIN_BYTES_MAX).read_to_end(&mut bytes);
        read.map_err(|error| Failure::usage(format!("cannot read the value: {error}")))?;
        return Ok(Bytes::from(bytes));
    }
    match serde_json::from_str::<&RawValue>(argument) {
        Ok(_) => Ok(Bytes::copy_from_slice(argument.as_bytes())),
        Err(error) => {
            let quoted = shell::quote(&serde_json::Value::from(argument).to_string());
            Err(Failure::usage(format!(
                "the value is not JSON: {error}\n  text needs two pairs of quotes: {quoted}"
            )))
        }
    }
}

fn output_of_write(
    at: &KeyArgs,
    doing: &str,
    done: &str,
    answer: &Response,
) -> Result<Output, Failure> {
    if answer.status != 200 {
        let failed = failure(&format!("cannot {doing} {}", at.name()), answer);
        // A write needs no existing key, so a 404 does not come from a Starling node.
        let exit = if answer.status == 404 { Exit::Usage } else { failed.exit };
        return Err(Failure { exit, ..failed });
    }
    let exit = Exit::Ok;
    if at.request.json {
        let stdout = [answer.body.trim_ascii_end(), b"\n"].concat();
        return Ok(Output { stdout, stderr: String::new(), exit });
    }
    let written: Written = serde_json::from_slice(&answer.body).unwrap_or_default();
    let Acks { required, received, hinted } = written.acks;
    let hinted = match hinted {
        0 => String::new(),
        count => format!(", {count} of them by fallbacks"),
    };
    let mut stderr = format!("{done}: {received} acks{hinted}, {required} required");
    if written.siblings > 1 {
        let (get, put) = at.commands();
        let count = written.siblings;
        stderr.push_str(&format!(
            "\nthe key now has {count} siblings; to resolve it, read it, and write with that \
             context:\n  {get}\n  {put}"
        ));
    }
    if let Some(context) = &answer.context {
        stderr.push_str(&format!("\ncontext: {context}"));
    }
    stderr.extend(written.etag.map(|etag| format!("\netag: {etag}")));
    Ok(Output { stdout: Vec::new(), stderr, exit })
}
