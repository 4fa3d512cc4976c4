//! `starling list`: lists the keys of a bucket, or those that begin with a prefix.

use std::time::Duration;

use hyper::header::{HeaderMap, HeaderValue};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::value::RawValue;
use starling_api::data::Item;
use starling_text::misleads;

use super::node_url::{NodeUrl, ask_with, failure};
use super::{Exit, Failure, block_on, print};
use crate::client::Request;
use crate::domain::key::Printable;
use crate::http::prefer;

/// Time for one page.
pub(super) const TIMEOUT: Duration = Duration::from_secs(61);

/// Arguments of `starling list`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The bucket
    bucket: String,
    /// Only keys that begin so. If it holds a whole {tag}, they come in order
    prefix: Option<String>,
    /// Any node of the cluster
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
    /// Print only the keys
    #[arg(long)]
    keys_only: bool,
    /// Start with the last key of a {tag}
    #[arg(long, requires = "prefix")]
    reverse: bool,
    /// Replicas that must answer: one, quorum, all, each, global or a number
    #[arg(long, value_name = "R")]
    r: Option<String>,
    /// Print one JSON object a line
    #[arg(long)]
    json: bool,
}

/// One page of a listing, whose items are passed on as they are.
pub(super) type Page = starling_api::data::Page<Box<RawValue>>;

/// Asks a node for the pages of a listing.
#[derive(Debug)]
pub(super) struct Pages<'a> {
    node: &'a NodeUrl,
    bucket: &'a str,
    /// The listing's own parameters, each after a `&`.
    parameters: String,
    headers: HeaderMap,
}

impl<'a> Pages<'a> {
    pub(super) fn new(
        node: &'a NodeUrl,
        bucket: &'a str,
        parameters: &[(&str, Option<&str>)],
    ) -> Self {
        let given = parameters.iter().filter_map(|(name, value)| Some((name, (*value)?)));
        let parameters = given.map(|(name, value)| format!("&{name}={}", quoted(value))).collect();
        Self { node, bucket, parameters, headers: HeaderMap::new() }
    }

    /// For a command that claims to have seen all keys: a copy that may lack some does not count.
    pub(super) fn complete(mut self) -> Self {
        self.headers.insert(prefer::PREFER, HeaderValue::from_static(prefer::COMPLETE));
        self
    }

    /// Returns the page that begins at `start`, or the first one.
    pub(super) async fn page(&self, start: Option<&str>) -> Result<Page, Failure> {
        let Self { node, bucket, parameters, headers } = self;
        let start = start.map(|start| format!("&start={}", quoted(start))).unwrap_or_default();
        let target = format!("/v1/kv/{}?limit=1000{parameters}{start}", quoted(bucket));
        let (answer, _) = ask_with(node, Request::get(target), headers.clone(), TIMEOUT).await?;
        if answer.status != 200 {
            return Err(failure(&format!("cannot list {}", Printable(bucket)), &answer));
        }
        serde_json::from_slice(&answer.body).map_err(|error| unexpected(node, &error))
    }
}

fn quoted(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

pub(super) fn unexpected(node: &NodeUrl, error: &serde_json::Error) -> Failure {
    Failure::unavailable(format!("unexpected answer of {node}: {error}"))
}

/// Puts JSON on one line. Text in it has no line breaks: JSON escapes them.
pub(super) fn one_line(json: &RawValue) -> String {
    json.get().replace(['\n', '\r'], " ")
}

/// Puts JSON on one line for a terminal. Control characters in its strings become JSON escapes.
pub(super) fn printable(json: &RawValue) -> String {
    let mut line = String::new();
    for letter in json.get().chars() {
        match letter {
            '\n' | '\r' | '\t' => line.push(' '),
            _ if misleads(letter) => line.push_str(&format!("\\u{:04x}", u32::from(letter))),
            _ => line.push(letter),
        }
    }
    line
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    block_on(list(args))
}

async fn list(args: &Args) -> Result<Exit, Failure> {
    let parameters = [
        ("prefix", args.prefix.as_deref()),
        ("reverse", args.reverse.then_some("true")),
        ("keys_only", args.keys_only.then_some("true")),
        ("r", args.r.as_deref()),
    ];
    let pages = Pages::new(&args.node, &args.bucket, &parameters);
    let mut start = None;
    loop {
        let page = pages.page(start.as_deref()).await?;
        let mut lines = String::new();
        for item in page.items {
            lines += &match args.json {
                true => one_line(&item) + "\n",
                false => {
                    let item = serde_json::from_str(item.get());
                    line(&item.map_err(|error| unexpected(&args.node, &error))?)
                }
            };
        }
        print(&lines)?;
        if page.next.is_none() {
            return Ok(Exit::Ok);
        }
        start = page.next;
    }
}

/// Formats a key, a tab, and its value or the number of its values.
fn line(item: &Item) -> String {
    let key = Printable(&item.key);
    match &item.value {
        Some(value) => format!("{key}\t{}\n", printable(value)),
        None if item.siblings.is_empty() => format!("{key}\n"),
        None => format!("{key}\t({} values)\n", item.siblings.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn item_is_one_line() {
        let one = serde_json::from_str(r#"{"key":"{t}a","value":{"x":1},"context":"c"}"#).unwrap();
        assert_eq!(line(&one), "{t}a\t{\"x\":1}\n");
        let broken = serde_json::from_str("{\"key\":\"a\",\"value\":[1,\n2]}").unwrap();
        assert_eq!(line(&broken), "a\t[1, 2]\n");
        let null = serde_json::from_str(r#"{"key":"a","value":null}"#).unwrap();
        assert_eq!(line(&null), "a\tnull\n");
        let two =
            serde_json::from_str(r#"{"key":"{t}b","siblings":[{},{}],"context":"c"}"#).unwrap();
        assert_eq!(line(&two), "{t}b\t(2 values)\n");
        let escaped =
            serde_json::from_str(r#"{"key":"{t}\nx\u001b[2J","value":1,"context":"c"}"#).unwrap();
        assert_eq!(line(&escaped), "{t}\\nx\\u{1b}[2J\t1\n");
    }
}
