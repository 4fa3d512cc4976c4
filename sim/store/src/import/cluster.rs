//! The nodes and settings of the recorded cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use starling::http::date::rfc3339;

use super::Window;
use super::bundle::{Bundle, BundleError, Gauges, Recorded};
use crate::machine::NodeNo;
use crate::plan::{Detector, Level, NodePlan, Settings};

/// The recorded cluster, as a plan describes it.
#[derive(Debug)]
pub(super) struct Cluster {
    /// The members, in the order of their numbers.
    names: Vec<String>,
    pub(super) nodes: Vec<NodePlan>,
    pub(super) settings: Settings,
    /// Settings that a plan cannot have.
    left_out: Vec<String>,
}

impl Cluster {
    pub(super) fn of(bundle: &Bundle, window: Window) -> Result<Self, BundleError> {
        let mut members: BTreeMap<&str, &Value> = BTreeMap::new();
        for node in bundle.nodes.values() {
            let listed = node.cluster["members"].as_array().into_iter().flatten();
            members.extend(listed.filter_map(|member| Some((member["name"].as_str()?, member))));
        }
        if members.is_empty() {
            return Err(BundleError::NoMembers);
        }
        let mut members: Vec<(&str, &Value)> = members.into_iter().collect();
        // n10 comes after n9.
        members.sort_by_key(|(name, _)| (name.len(), *name));
        let numbers = |field: &'static str| {
            let of = move |member: &Value| member[field].as_str().unwrap_or_default().to_owned();
            let all: BTreeSet<String> = members.iter().map(|(_, member)| of(member)).collect();
            move |member: &Value| {
                1 + all.iter().position(|one| *one == of(member)).unwrap_or(0) as u32
            }
        };
        let (zone, datacenter) = (numbers("zone"), numbers("datacenter"));
        let node = |(name, member): &(&str, &Value)| {
            let proxy = member["vnodes"] == 0;
            NodePlan {
                zone: zone(member),
                datacenter: datacenter(member),
                drift_ppm: 0,
                proxy,
                spare: !proxy && !held_data(bundle.nodes.get(*name), member, window),
            }
        };
        let nodes = members.iter().map(node).collect();
        let mut left_out = Vec::new();
        let settings = settings(bundle, window, &mut left_out);
        let names = members.iter().map(|(name, _)| (*name).to_owned()).collect();
        let mut cluster = Self { names, nodes, settings, left_out };
        cluster.add_lost_holders(bundle, window);
        Ok(cluster)
    }

    /// A datacenter that stores data has a node for each replica. If too few are known to have held
    /// data, the rest was on members that have recorded nothing and were removed from the ring.
    fn add_lost_holders(&mut self, bundle: &Bundle, window: Window) {
        let mut holders: BTreeMap<u32, u32> = BTreeMap::new();
        for node in self.nodes.iter().filter(|node| !node.spare && !node.proxy) {
            *holders.entry(node.datacenter).or_default() += 1;
        }
        for (name, node) in self.names.iter().zip(&mut self.nodes) {
            let has_too_few =
                holders.get(&node.datacenter).is_some_and(|count| *count < self.settings.replicas);
            let gauges = bundle.nodes.get(name).and_then(|own| first_in(&own.gauges, window));
            if node.spare && has_too_few && gauges.is_none() {
                node.spare = false;
                self.left_out.push(format!("when {name} held data: in the plan it always does"));
            }
        }
    }

    /// The number that the node of this name has in the plan.
    pub(super) fn number(&self, name: &str) -> Option<NodeNo> {
        self.names.iter().position(|known| known == name).map(NodeNo::at_index)
    }

    /// The name of a node of the plan.
    pub(super) fn name(&self, node: NodeNo) -> &str {
        &self.names[node.index()]
    }

    /// The names of all nodes, each with its number.
    pub(super) fn legend(&self) -> String {
        let all =
            NodeNo::first(self.names.len()).map(|node| format!("{node} is {}", self.name(node)));
        all.collect::<Vec<_>>().join(", ")
    }

    pub(super) fn notes(&self, window: Window) -> Vec<String> {
        let seconds = window.ms(window.to_us) / 1_000;
        let from = rfc3339(window.from_us / 1_000);
        let mut notes = vec![format!("{seconds} s from {from} on"), self.legend()];
        notes.extend(self.left_out.iter().map(|left| format!("not taken over: {left}")));
        notes
    }
}

/// True if the node held data when the window began.
fn held_data(recorded: Option<&Recorded>, member: &Value, window: Window) -> bool {
    match recorded.and_then(|node| first_in(&node.gauges, window)) {
        Some(gauges) => gauges.partitions > 0,
        // It answered nothing, and the others know what it holds now.
        None => member["replicas"].as_u64().unwrap_or(0) > 0,
    }
}

fn first_in(gauges: &[Gauges], window: Window) -> Option<&Gauges> {
    gauges.iter().find(|gauges| window.has(gauges.time))
}

fn settings(bundle: &Bundle, window: Window, left_out: &mut Vec<String>) -> Settings {
    let defaults = Settings::default();
    let nodes = || bundle.nodes.values();
    let Some(recorded) = nodes().map(|node| &node.settings).find(|settings| settings.is_object())
    else {
        left_out.push("the settings, which no node has shown: the plan has defaults".to_owned());
        return defaults;
    };
    let number = |section: &str, name: &str| recorded[section][name].as_u64();
    let mut level = |name: &str| {
        let value = &recorded["replication"][name];
        level_of(value.as_str().unwrap_or_default()).unwrap_or_else(|| {
            left_out.push(format!("replication.{name}: {value}, in place of which it is quorum"));
            Level::Quorum
        })
    };
    let (read_quorum, write_quorum) = (level("r"), level("w"));
    let copies =
        nodes().filter_map(|node| first_in(&node.gauges, window)).map(|first| first.copies);
    let replicas = copies.max().filter(|copies| *copies > 0);
    let per_datacenter = number("replication", "n").map(|n| n as u32);
    let several = nodes().any(|node| {
        node.cluster["ring"]["datacenters"].as_object().is_some_and(|all| all.len() > 1)
    });
    Settings {
        // The nodes count the replicas of all datacenters together.
        replicas: if several { per_datacenter } else { replicas.or(per_datacenter) }
            .unwrap_or(defaults.replicas),
        read_quorum,
        write_quorum,
        partitions: number("ring", "partitions").map_or(defaults.partitions, |n| n as u32),
        vnodes: number("ring", "vnodes").map_or(defaults.vnodes, |n| n as u32),
        sync_always: recorded["storage"]["sync"] != "interval",
        request_timeout_ms: number("timeouts", "request_ms").unwrap_or(defaults.request_timeout_ms),
        tls: recorded["secret_file"].as_str().is_some_and(|path| !path.is_empty()),
        segment_bytes: number("storage", "segment_bytes").unwrap_or(defaults.segment_bytes),
        pair_bytes_max: number("limits", "pair_bytes").unwrap_or(defaults.pair_bytes_max),
        siblings_max: number("limits", "siblings").map_or(defaults.siblings_max, |n| n as u32),
        gossip_interval_ms: number("gossip", "interval_ms"),
        detector: match recorded["gossip"]["detector"].as_str() {
            Some("phi") => Some(Detector::Phi),
            Some("count") => Some(Detector::Count),
            _ => None,
        },
        anti_entropy_ms: number("anti_entropy", "period_ms"),
        hint_age_s: number("hints", "age_s"),
        ..defaults
    }
}

fn level_of(text: &str) -> Option<Level> {
    match text {
        "one" => Some(Level::One),
        "quorum" => Some(Level::Quorum),
        "all" => Some(Level::All),
        "each" => Some(Level::Each),
        _ => text.parse().ok().map(Level::Count),
    }
}
