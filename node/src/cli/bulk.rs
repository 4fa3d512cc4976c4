//! Sends lines to an [import route](crate::http::import), for `starling import` and `restore`.
//!
//! The node decides for each key whether to write it, and never replaces a value. So a line is
//! simply sent again while its replicas are unavailable.

use std::time::Instant;

use hyper::Method;
use serde::Deserialize;

use super::Failure;
use super::backup::nodes::{self, Nodes};
use crate::client::Request;
use crate::domain::key::{Key, Printable};
use crate::domain::restore::Outcome;
use crate::http::export::ClusterIdentity;

/// One key to write.
pub(super) struct Line {
    pub(super) key: Key,
    /// The line of an export, with its bucket.
    pub(super) text: Vec<u8>,
}

/// Why the cluster does not accept a line. Sending it again does not help.
pub(super) struct Refused {
    pub(super) status: u16,
    pub(super) detail: String,
}

/// One route of a cluster.
pub(super) struct Sender<'a> {
    nodes: &'a Nodes<'a>,
    /// Path and query.
    target: String,
}

#[derive(Deserialize)]
struct Imported {
    cluster: ClusterIdentity,
    results: Vec<ItemResult>,
}

#[derive(Deserialize)]
struct ItemResult {
    status: u16,
    outcome: Option<Outcome>,
    detail: Option<String>,
}

impl<'a> Sender<'a> {
    pub(super) fn new(nodes: &'a Nodes<'a>, target: String) -> Self {
        Self { nodes, target }
    }

    /// A request that changes nothing.
    pub(super) fn probe(&self) -> Request {
        self.request(r#"{"items":[]}"#.into())
    }

    /// Makes all new ETags of the cluster higher than `floor`.
    pub(super) fn raise_etags(&self, floor: u64) -> Result<(), Failure> {
        let body = format!(r#"{{"items":[],"etag_floor":"{floor}"}}"#);
        self.exchange(body.into()).map(drop)
    }

    /// Writes `lines`, and passes the place and the result of each to `report`.
    pub(super) fn write(
        &self,
        lines: &[Line],
        mut report: impl FnMut(usize, Result<Outcome, Refused>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut open: Vec<usize> = (0..lines.len()).collect();
        let mut advanced_at = Instant::now();
        while !open.is_empty() {
            let items = open.iter().map(|at| &*lines[*at].text).collect::<Vec<_>>().join(&b',');
            let results = self.exchange([br#"{"items":["#, &*items, b"]}"].concat())?;
            let sent = std::mem::take(&mut open);
            if results.len() != sent.len() {
                return Err(Failure::unavailable("unexpected response: results are missing"));
            }
            let mut unavailable = None;
            for (&at, ItemResult { status, outcome, detail }) in sent.iter().zip(results) {
                let detail = detail.unwrap_or_else(|| "unexpected response".to_owned());
                match (status, outcome) {
                    (200, Some(outcome)) => report(at, Ok(outcome))?,
                    (400..500, _) => report(at, Err(Refused { status, detail }))?,
                    _ => {
                        unavailable.get_or_insert_with(|| {
                            let (key, detail) = (&lines[at].key, Printable(&detail));
                            Failure::unavailable(format!("cannot write {key}: {detail}"))
                        });
                        open.push(at);
                    }
                }
            }
            match unavailable.filter(|_| open.len() == sent.len()) {
                Some(failure) => self.nodes.pause(advanced_at, failure)?,
                None => advanced_at = Instant::now(),
            }
        }
        Ok(())
    }

    fn exchange(&self, body: Vec<u8>) -> Result<Vec<ItemResult>, Failure> {
        let body = self.nodes.send(&self.request(body))?;
        let Imported { cluster, results } = nodes::parse(&body)?;
        self.nodes.check(&cluster)?;
        Ok(results)
    }

    fn request(&self, body: Vec<u8>) -> Request {
        Request { body: body.into(), ..Request::new(Method::POST, &*self.target) }
    }
}
