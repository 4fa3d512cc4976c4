//! Reads the tar file of `starling debug`.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use starling::http::date::unix_us;

use crate::plan::PlanError;

/// The longest file in a bundle that is read.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Why a file does not become a plan.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BundleError {
    /// It cannot be read, or is no tar file.
    #[error("cannot read it as a tar file: {0}")]
    Tar(#[from] io::Error),
    /// No node's events or gauges are in it.
    #[error("it has no events and no gauges of any node: make it with `starling debug`")]
    Empty,
    /// No node says who the members are.
    #[error("it has no cluster.json with members: make it with `starling debug`")]
    NoMembers,
    /// What was recorded contradicts itself.
    #[error("what was recorded gives no plan: {0}")]
    Plan(#[from] PlanError),
}

/// What each node has recorded, by its name.
#[derive(Debug, Default)]
pub(crate) struct Bundle {
    pub(super) nodes: BTreeMap<String, Recorded>,
}

/// What one node has recorded.
#[derive(Debug, Default)]
pub(super) struct Recorded {
    /// In the order of their times.
    pub(super) events: Vec<Event>,
    /// In the order of their times.
    pub(super) gauges: Vec<Gauges>,
    /// Answer to `GET /v1/cluster`.
    pub(super) cluster: Value,
    /// Answer to `GET /debug/settings`.
    pub(super) settings: Value,
}

/// An event of the flight recorder. The fields that other events have are left out.
#[derive(Debug, Deserialize)]
pub(super) struct Event {
    #[serde(deserialize_with = "time_us")]
    pub(super) time: u64,
    pub(super) event: String,
    /// The member that it is about.
    #[serde(alias = "peer")]
    pub(super) member: Option<String>,
    pub(super) key: Option<String>,
}

/// A sample of a node's gauges. Counts are those since the sample before.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Gauges {
    #[serde(deserialize_with = "time_us")]
    pub(super) time: u64,
    pub(super) reads: u64,
    pub(super) writes: u64,
    pub(super) copies: u32,
    pub(super) partitions: u64,
}

fn time_us<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    let text = String::deserialize(from)?;
    unix_us(&text).ok_or_else(|| serde::de::Error::custom(format!("{text} is no time")))
}

impl Bundle {
    /// Reads a bundle. Files that it does not know are skipped.
    ///
    /// # Errors
    /// It is no tar file.
    pub(crate) fn read(from: impl Read) -> Result<Self, BundleError> {
        let mut bundle = Self::default();
        for entry in tar::Archive::new(from).entries()? {
            let mut entry = entry?;
            let path = entry.path()?.into_owned();
            let (Some(node), Some(file)) = (name(path.parent()), name(Some(&path))) else {
                continue;
            };
            let mut text = String::new();
            entry.by_ref().take(FILE_BYTES_MAX).read_to_string(&mut text)?;
            bundle.add(node, file, &text);
        }
        Ok(bundle)
    }

    /// Adds a file of a node.
    pub(super) fn add(&mut self, node: &str, file: &str, text: &str) {
        let json = || serde_json::from_str(text).unwrap_or_default();
        match file {
            "events.jsonl" => self.node(node).events = lines(text),
            "gauges.jsonl" => self.node(node).gauges = lines(text),
            "cluster.json" => self.node(node).cluster = json(),
            "settings.json" => self.node(node).settings = json(),
            _ => {}
        }
    }

    fn node(&mut self, name: &str) -> &mut Recorded {
        self.nodes.entry(name.to_owned()).or_default()
    }

    /// The times of the first and of the last record.
    pub(super) fn span(&self) -> Option<(u64, u64)> {
        let times = self.nodes.values().flat_map(|node| {
            let events = node.events.iter().map(|event| event.time);
            events.chain(node.gauges.iter().map(|gauges| gauges.time))
        });
        times.fold(None, |span, at| match span {
            None => Some((at, at)),
            Some((first, last)) => Some((at.min(first), at.max(last))),
        })
    }
}

fn name(path: Option<&Path>) -> Option<&str> {
    path?.file_name()?.to_str()
}

/// Reads a JSON object from each line. The last line may be cut off.
fn lines<T: DeserializeOwned>(text: &str) -> Vec<T> {
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}
