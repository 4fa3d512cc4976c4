//! Reads query parameters and paths. Unknown parameters are refused.
//!
//! In a query, `+` is a space and `%2B` is a plus: forms, browsers, curl's `--data-urlencode` and
//! most HTTP libraries write them like this. In a path, `+` is a plus.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use percent_encoding::percent_decode_str;

use super::export::split_query;
use super::problem::Problem;
use crate::config::Config;
use crate::domain::key::{Key, Token};
use crate::domain::listing::Listing;
use crate::domain::listing::bucket::Cursor;
use crate::domain::quorum::Level;
use crate::service::coordinator::Wanted;

/// Longest time to live, in seconds: a hundred years.
pub const TTL_MAX_S: u64 = 100 * 365 * 24 * 3600;

/// Highest number of items on a page.
pub(crate) const PAGE_MAX: usize = 1_000;
/// Items on a page without `?limit=`.
pub(super) const PAGE_DEFAULT: usize = 100;

/// Parameters of a request for a key. Missing ones have the node's defaults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parameters {
    /// Number of replicas that must answer: R or W.
    pub required: u8,
    /// The same as the client or the settings say it.
    pub level: Level,
    /// True if fallbacks count as well.
    pub sloppy: bool,
    /// Time until the deadline of the request.
    pub timeout: Duration,
    /// Time to live of the value. None: it does not expire.
    pub ttl: Option<Duration>,
    /// Token that the answer must cover.
    pub after: Option<String>,
    /// Time to wait for a change, or without a token for a value. None: the answer comes at once.
    pub wait: Option<Duration>,
}

impl Parameters {
    /// Returns how many replicas must answer, and which count.
    pub fn wanted(&self) -> Wanted {
        Wanted { level: self.level, sloppy: self.sloppy, datacenter: None }
    }
}

/// Kind of request that parameters belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// GET or HEAD. Takes `r`, `after` and `wait`.
    Get,
    /// The reads of a batch or a listing. Take `r`.
    Read,
    /// PUT or PATCH. Takes `w` and `ttl`.
    Put,
    /// DELETE. Takes `w`.
    Delete,
}

/// Values of `r` and `w`, beside numbers. `local` is the same as `quorum`.
pub(super) const LEVELS: &str = "one, quorum, local, all, each, global";

impl Operation {
    /// Names of its parameters, for error messages and the OpenAPI description.
    pub(super) const fn allowed(self) -> &'static str {
        match self {
            Self::Get => "r, after, wait, sloppy, timeout_ms",
            Self::Read => "r, sloppy, timeout_ms",
            Self::Put => "w, sloppy, ttl, timeout_ms",
            Self::Delete => "w, sloppy, timeout_ms",
        }
    }
}

/// Reads the parameters of a request for a key.
///
/// # Errors
/// 400 for an unknown name or a value that is not allowed.
pub fn parse(
    query: Option<&str>,
    operation: Operation,
    config: &Config,
    replicas: u8,
) -> Result<Parameters, Problem> {
    let default = match operation {
        Operation::Get | Operation::Read => config.replication.r,
        Operation::Put | Operation::Delete => config.replication.w,
    };
    let mut level = default;
    let timeout_max_ms = config.timeouts.request_max_ms;
    let mut parameters = Parameters {
        required: 0,
        level,
        sloppy: config.replication.sloppy,
        timeout: Duration::from_millis(config.timeouts.request_ms),
        ttl: None,
        after: None,
        wait: None,
    };
    for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let wrong = |allowed: &str| {
            let detail = format!("{name}={value} is not allowed: {allowed}");
            Problem::bad_request("bad-parameter", detail)
        };
        let number = || value.parse::<u64>().ok();
        match (name, operation) {
            ("r", Operation::Get | Operation::Read) | ("w", Operation::Put | Operation::Delete) => {
                level = Level::parse(value).ok_or_else(|| {
                    wrong(&format!("use {LEVELS} or a number from 1 to {replicas}"))
                })?;
            }
            ("sloppy", _) => {
                parameters.sloppy = match value {
                    "true" => true,
                    "false" => false,
                    _ => return Err(wrong("use true or false")),
                };
            }
            ("timeout_ms", _) => {
                let ms = number().filter(|ms| (1..=timeout_max_ms).contains(ms));
                let ms = ms.ok_or_else(|| wrong(&one_to(timeout_max_ms, value)))?;
                parameters.timeout = Duration::from_millis(ms);
            }
            ("after", Operation::Get) => {
                if parameters.after.replace(value.to_owned()).is_some_and(|other| other != value) {
                    return Err(wrong("the query has another after before it"));
                }
            }
            ("wait", Operation::Get) => {
                let wait = wait(value).filter(|wait| wait.as_millis() <= timeout_max_ms.into());
                let most = match value.parse::<f64>() {
                    Ok(number) if number > 0.0 => "add a unit, as in 30s or 500ms".to_owned(),
                    _ => format!("use 1ms to {timeout_max_ms}ms, or seconds such as 30s"),
                };
                parameters.wait = Some(wait.ok_or_else(|| wrong(&most))?);
            }
            ("ttl", Operation::Put) => {
                let seconds = value.parse::<f64>().ok().filter(|seconds| seconds.is_finite());
                let seconds =
                    seconds.ok_or_else(|| wrong("use a number of seconds without a unit"))?;
                let ttl = checked_ttl(seconds).map_err(|why| wrong(&why))?;
                if parameters.ttl.replace(ttl).is_some_and(|earlier| earlier != ttl) {
                    return Err(wrong("the query has another ttl before it"));
                }
            }
            _ => {
                let detail =
                    format!("there is no parameter {name} here: use {}", operation.allowed());
                return Err(Problem::bad_request("unknown-parameter", detail));
            }
        }
    }
    parameters.level = level;
    parameters.required = level
        .of(replicas)
        .map_err(|error| Problem::bad_request("bad-parameter", format!("r or w {error}")))?;
    Ok(parameters)
}

/// What to use in place of `value`, which is no whole number from 1 to `most`.
fn one_to(most: u64, value: &str) -> String {
    let is_whole = value.trim_start_matches('-').bytes().all(|byte| byte.is_ascii_digit());
    format!(
        "use 1 to {most}{}",
        if is_whole { "" } else { ", in digits without a point or a unit" }
    )
}

/// Reads a time such as `30s` or `500ms`. None: it is no such time, or zero.
pub fn wait(text: &str) -> Option<Duration> {
    super::date::duration(text)
}

/// Checks a time to live from JSON, where `60.0` is a whole number too.
///
/// # Errors
/// See [`ttl`].
pub(crate) fn ttl_of_json(seconds: f64) -> Result<Duration, Problem> {
    checked_ttl(seconds).map_err(|why| {
        // `Display` would write 1e300 with all its zeros.
        let shown = format!("{seconds:?}");
        let detail = format!("ttl={} is not allowed: {why}", shown.trim_end_matches(".0"));
        Problem::bad_request("bad-parameter", detail)
    })
}

/// Checks a time to live.
///
/// # Errors
/// 400: zero, or more than a hundred years.
pub fn ttl(seconds: u64) -> Result<Duration, Problem> {
    ttl_of_json(seconds as f64)
}

/// The error says what to use instead.
fn checked_ttl(seconds: f64) -> Result<Duration, String> {
    if seconds < 1.0 {
        Err("use a number of seconds, at least 1".to_owned())
    } else if seconds > TTL_MAX_S as f64 {
        Err(format!(
            "use at most {TTL_MAX_S}, which is 100 years: a ttl counts seconds from now, and is \
             no timestamp"
        ))
    } else if seconds.fract() != 0.0 {
        Err("use a whole number of seconds".to_owned())
    } else {
        Ok(Duration::from_secs(seconds as u64))
    }
}

/// Reads the parameters of a batch: first for its reads, then for its writes.
///
/// # Errors
/// See [`parse`].
pub fn batch(
    query: Option<&str>,
    config: &Config,
    replicas: u8,
) -> Result<(Parameters, Parameters), Problem> {
    let without = |name| split_query(query, BATCH, [name]).map(|(_, rest)| rest);
    let reads = parse(Some(&without("w")?), Operation::Read, config, replicas)?;
    let writes = parse(Some(&without("r")?), Operation::Delete, config, replicas)?;
    Ok((reads, writes))
}

/// Reads `?partition=`. None: the request means all partitions.
///
/// # Errors
/// 400 for another parameter, or a value that is no number.
pub fn partition(query: Option<&str>) -> Result<Option<u32>, Problem> {
    let mut partition = None;
    for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let Some(value) = pair.strip_prefix("partition=") else {
            let detail = format!("there is no parameter {pair} here: use {PARTITION}");
            return Err(Problem::bad_request("unknown-parameter", detail));
        };
        let number = value.parse::<u32>().map_err(|_| {
            let detail = format!("partition={value} is not allowed: use a partition's number");
            Problem::bad_request("bad-parameter", detail)
        })?;
        partition = Some(number);
    }
    Ok(partition)
}

/// Reads `?seconds=`. None: the request does not say.
///
/// # Errors
/// 400 for another parameter, or a value that is no number.
pub fn seconds(query: Option<&str>) -> Result<Option<Duration>, Problem> {
    let mut seconds = None;
    for (name, value) in pairs(query)? {
        if name != SECONDS {
            let detail = format!("there is no parameter {name} here: use {SECONDS}");
            return Err(Problem::bad_request("unknown-parameter", detail));
        }
        let number = value.parse::<u32>().map_err(|_| {
            let detail = format!("seconds={value} is not allowed: use a whole number");
            Problem::bad_request("bad-parameter", detail)
        })?;
        seconds = Some(Duration::from_secs(number.into()));
    }
    Ok(seconds)
}

/// Splits a query into names and percent-decoded values.
///
/// # Errors
/// 400 for a value that is not UTF-8.
fn pairs(query: Option<&str>) -> Result<Vec<(&str, String)>, Problem> {
    let pairs = query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    pairs
        .map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value = decoded(&value.replace('+', " ")).ok_or_else(|| {
                let detail = format!("{name} is not UTF-8 after percent-decoding");
                Problem::bad_request("bad-parameter", detail)
            })?;
            Ok((name, value))
        })
        .collect()
}

fn decoded(text: &str) -> Option<String> {
    percent_decode_str(text).decode_utf8().ok().map(std::borrow::Cow::into_owned)
}

/// Reads `?limit=`, from 1 to [`PAGE_MAX`].
pub(super) fn page_limit(value: &str) -> Result<usize, Problem> {
    value.parse().ok().filter(|limit| (1..=PAGE_MAX).contains(limit)).ok_or_else(|| {
        let detail = format!("limit={value} is not allowed: {}", one_to(PAGE_MAX as u64, value));
        Problem::bad_request("bad-parameter", detail)
    })
}

/// Encodes the last item of a page as `next`, the token for the next page. It has only letters that
/// URLs do not escape, so a client may percent-encode it or not.
pub fn page_token(place: &str) -> String {
    URL_SAFE_NO_PAD.encode(place)
}

/// Reads where a page begins: after an item, or after the item of a [`page_token`]. An item holds
/// `mark`, a token does not.
///
/// # Errors
/// 404: the value is neither.
pub fn place_of(value: String, mark: char) -> Result<String, Problem> {
    if value.contains(mark) {
        return Ok(value);
    }
    let place = URL_SAFE_NO_PAD.decode(&value).ok().and_then(|place| String::from_utf8(place).ok());
    place.filter(|place| place.contains(mark)).ok_or_else(|| Problem::no_such_page(&value))
}

/// Parameters of a batch.
pub(super) const BATCH: &str = "r, w, sloppy, timeout_ms";
/// Parameters of a listing.
pub(super) const LISTING: &str = "prefix, start, limit, reverse, keys_only, r, timeout_ms";
/// Parameters of `/v1/cluster/conflicts`.
pub(super) const CONFLICTS: &str = "bucket, after, limit";
/// Parameter of `/v1/admin/repair`.
pub(super) const PARTITION: &str = "partition";
/// Parameter of `/debug/events` and `/debug/gauges`.
pub(super) const SECONDS: &str = "seconds";

/// Conflicts that a request asks for.
#[derive(Debug, PartialEq, Eq)]
pub struct Conflicts {
    /// Only of this bucket. None: of all.
    pub bucket: Option<String>,
    /// Only after this key. None: from the start.
    pub after: Option<Key>,
    /// Highest number of them.
    pub limit: usize,
}

/// Reads the parameters of `/v1/cluster/conflicts`.
///
/// # Errors
/// 400 for an unknown name or a value that is not allowed.
pub fn conflicts(query: Option<&str>) -> Result<Conflicts, Problem> {
    let mut wanted = Conflicts { bucket: None, after: None, limit: PAGE_DEFAULT };
    for (name, value) in pairs(query)? {
        match name {
            "bucket" => wanted.bucket = Some(named(&value, "any")?.bucket().to_owned()),
            "after" => {
                let place = place_of(value, '/')?;
                let (bucket, name) = place.split_once('/').unwrap_or_default();
                wanted.after = Some(named(bucket, name)?);
            }
            "limit" => wanted.limit = page_limit(&value)?,
            _ => {
                let detail = format!("there is no parameter {name} here: use {CONFLICTS}");
                return Err(Problem::bad_request("unknown-parameter", detail));
            }
        }
    }
    Ok(wanted)
}

/// Keys that a listing asks for.
#[derive(Debug)]
pub enum Keys {
    /// Those with a prefix. The caller sets `entries` and `bytes`.
    Prefixed(Listing),
    /// All keys of the bucket from here on.
    All(Cursor),
}

/// What a request for a listing asks for.
pub(super) struct PageWanted {
    pub(super) keys: Keys,
    /// The prefix of names, if it holds no whole tag. Empty: there is none.
    pub(super) filter: String,
    pub(super) keys_only: bool,
    pub(super) limit: usize,
    pub(super) parameters: Parameters,
}

/// Reads the parameters of a listing of `bucket`. Returns the keys to list, the number of items on
/// the page, and the parameters that all reads have.
///
/// # Errors
/// 400 for an unknown name, a value that is not allowed, or a prefix without a whole tag. 404 for a
/// `start` that belongs to another listing.
pub fn listing(
    bucket: &str,
    query: Option<&str>,
    config: &Config,
    replicas: u8,
) -> Result<(Keys, usize, Parameters), Problem> {
    let wanted = page_wanted(bucket, query, config, replicas)?;
    if !wanted.filter.is_empty() {
        return Err(Problem::bad_request("bad-prefix", "the prefix must hold a whole {tag}"));
    }
    Ok((wanted.keys, wanted.limit, wanted.parameters))
}

/// Like [`listing`], with any prefix.
pub(super) fn page_wanted(
    bucket: &str,
    query: Option<&str>,
    config: &Config,
    replicas: u8,
) -> Result<PageWanted, Problem> {
    let bad = |detail: &str| Problem::bad_request("bad-parameter", detail);
    let flag = |name: &str, value: &str| {
        value.parse().map_err(|_| bad(&format!("{name} is not allowed so: use true or false")))
    };
    let mut keys_only = false;
    let mut prefix = None;
    let mut start = None;
    let mut limit = PAGE_DEFAULT;
    let mut reverse = false;
    let mut rest = Vec::new();
    for (name, value) in pairs(query)? {
        match name {
            "prefix" if value.is_empty() => prefix = None,
            "prefix" => prefix = Some(named(bucket, &value)?),
            "start" => start = Some(value),
            "limit" => limit = page_limit(&value)?,
            "reverse" => reverse = flag(name, &value)?,
            "keys_only" => keys_only = flag(name, &value)?,
            "r" | "timeout_ms" => rest.push(format!("{name}={value}")),
            _ => {
                let detail = format!("there is no parameter {name} here: use {LISTING}");
                return Err(Problem::bad_request("unknown-parameter", detail));
            }
        }
    }
    let parameters = parse(Some(&rest.join("&")), Operation::Read, config, replicas)?;
    let filter = prefix.take_if(|prefix| !prefix.is_tagged());
    let filter = filter.map(|prefix| prefix.name().to_owned()).unwrap_or_default();
    let keys = match prefix {
        Some(prefix) => Keys::Prefixed(prefixed(bucket, prefix, start, reverse)?),
        None if reverse => return Err(bad("reverse=true needs a prefix that holds a whole {tag}")),
        None => Keys::All(start.map_or(Ok(Cursor::before(Token(0))), |at| cursor(bucket, at))?),
    };
    Ok(PageWanted { keys, filter, keys_only, limit, parameters })
}

/// Returns the listing of the keys with `prefix`, which begins behind the item `start`.
fn prefixed(
    bucket: &str,
    prefix: Key,
    start: Option<String>,
    reverse: bool,
) -> Result<Listing, Problem> {
    let start = start.map(|start| place_of(start, '{')).transpose()?;
    let after = start.as_ref().map(|start| named(bucket, start)).transpose()?;
    if after.as_ref().is_some_and(|after| after.token() != prefix.token()) {
        return Err(Problem::no_such_page(&start.unwrap_or_default()));
    }
    Ok(Listing { prefix, after, reverse, entries: 0, bytes: 0 })
}

/// Reads the `start` of a page of a whole bucket.
fn cursor(bucket: &str, start: String) -> Result<Cursor, Problem> {
    let place = place_of(start, '/')?;
    Cursor::parse(bucket, &place).ok_or_else(|| Problem::no_such_page(&place))
}

/// Percent-decodes the name of a bucket.
///
/// # Errors
/// 400 when it is not UTF-8.
pub fn bucket_of(path: &str) -> Result<String, Problem> {
    decoded(path).ok_or_else(|| {
        Problem::bad_request("bad-key", "bucket is not UTF-8 after percent-decoding")
    })
}

/// Returns the key of `name` in `bucket`.
///
/// # Errors
/// 400 when one of the names is not allowed.
pub fn named(bucket: &str, name: &str) -> Result<Key, Problem> {
    Key::new(bucket, name).map_err(|error| Problem::bad_request("bad-key", error))
}

/// Reads a key from `{bucket}/{key}`, the rest of a path, and percent-decodes both.
///
/// # Errors
/// 400 when the names are not allowed.
pub fn key_of(rest: &str) -> Result<Key, Problem> {
    let bad = |detail: String| Problem::bad_request("bad-key", detail);
    let (bucket, name) =
        rest.split_once('/').ok_or_else(|| bad("the path lacks a key: /{bucket}/{key}".into()))?;
    let decode = |text: &str, what: &str| {
        decoded(text).ok_or_else(|| bad(format!("{what} is not UTF-8 after percent-decoding")))
    };
    let bucket = decode(bucket, "bucket")?;
    let name = decode(name, "key")?;
    named(&bucket, &name)
}
