//! The options of a plan, and their checks.

use serde::{Deserialize, Serialize};

use super::outage;
use super::{ClusterPlan, RingChange};
use crate::machine::NodeNo;

/// How nodes use DNS. They find their seeds by name, and listen at all IPv4 addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Names {
    /// Each node advertises its address, as a pod does, and not its name.
    pub advertise_address: bool,
    /// Each name has an IPv6 address too, which comes first.
    pub dual_stack: bool,
}

/// A cluster of two nodes with the same name, secret and node names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Neighbor {
    /// When this node moves, its namesake restarts at its first address.
    pub node: NodeNo,
    /// The namesake has an empty disk then.
    pub wiped: bool,
}

/// The numbers of clients at one key. The seed decides which of them give up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Crowd {
    pub watchers: u32,
    pub writers: u32,
}

impl Crowd {
    /// False if the plan itself may refuse or delay their requests.
    pub fn fits(plan: &ClusterPlan) -> bool {
        let (settings, links) = (&plan.settings, plan.links);
        let is_clean = [links.within_zone, links.across_zones, links.clients]
            .iter()
            .all(|link| link.loss_ppm == 0 && link.reorder_ppm == 0);
        is_clean
            && links.across_datacenters.is_none()
            && plan.clients.iter().any(|client| client.patience_ms >= 2_000)
            && settings.requests_in_flight_max.is_none()
            && settings.peer_requests_max.is_none()
            && settings.peer_queue_bytes.is_none()
            && !plan.rare.iter().any(|name| name == crate::events::node::RareRivalProposer::NAME)
    }
}

/// The clients of the linearizable bucket. The seed decides their requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Registers {
    pub clients: u32,
    pub keys: u32,
    /// All clients send a request at each multiple of this, so that they race.
    pub every_ms: u64,
    /// One more client exports and imports the keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bulk: Option<Bulk>,
    /// The share of the writes that have a TTL; `None`: 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_percent: Option<u8>,
    /// When the clients begin and end; `None`: with the faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub during_ms: Option<[u64; 2]>,
}

/// The client that exports and imports registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Bulk {
    /// Its lines have ETags of the past.
    Past,
    /// Some have ETags that are ahead of all clocks.
    Ahead,
}

/// One request that creates a bucket, and the clients that race it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Creation {
    pub at_ms: u64,
    /// The number of the bucket, from 1. Creations with one number compete.
    pub bucket: u32,
    /// The node that gets the request.
    pub node: NodeNo,
    pub conflicts: Conflicts,
    /// When the clients begin to write.
    pub write_ms: u64,
    /// The node of each client.
    pub writers: Vec<NodeNo>,
}

/// The policy of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Conflicts {
    Siblings,
    Lww,
    Linearizable,
}

/// An option of the ring changes that have this `at_ms`. Without such a change it does nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeOption {
    pub(crate) at_ms: u64,
    /// A storage node.
    pub node: NodeNo,
    pub what: Adjustment,
}

/// What a [`ChangeOption`] does to its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Adjustment {
    /// `--weight`: its new number of vnodes.
    Weight(u32),
    /// `--zone`: its new zone.
    Zone(u32),
    /// `--replace`: it goes in this change, and the named node joins.
    Replace(NodeNo),
}

/// One `may-stop` request, and the graceful stop that follows a yes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stop {
    pub at_ms: u64,
    /// The node that is to stop.
    pub node: NodeNo,
    /// The node that gets the request.
    pub asked: NodeNo,
    /// How long it stays down.
    pub for_ms: u64,
}

impl ClusterPlan {
    /// The options of `change`.
    pub fn options_of(&self, change: &RingChange) -> Vec<ChangeOption> {
        self.change_options.iter().copied().filter(|option| option.at_ms == change.at_ms).collect()
    }

    /// The nodes that join by themselves.
    pub fn autojoining(&self) -> &[NodeNo] {
        self.autojoin_s.and(self.changes.first()).map_or(&[], |first| &first.join)
    }

    /// Says which option is impossible.
    pub(super) fn check_options(&self) -> Result<(), String> {
        self.access.map_or(Ok(()), |access| access.check(self))?;
        let mut clients = self.global_clients.iter().chain(&self.creation_clients);
        clients.try_for_each(|client| self.check_client(*client))?;
        let mut named = self.stops.iter().flat_map(|stop| [stop.node, stop.asked]);
        named.try_for_each(|node| self.check_node(node))?;
        self.neighbor.map_or(Ok(()), |neighbor| self.check_node(neighbor.node))?;
        if self.names.is_none() && !self.movers().is_empty() {
            return Err("the fault `new_address` needs `names`".into());
        }
        if self.inspect_every_ms.is_some_and(|ms| !(100..=86_400_000).contains(&ms)) {
            return Err("`inspect_every_ms` takes 100 ms to a day".into());
        }
        for mark in &self.deadlines {
            mark.at.iter().chain(&mark.without).try_for_each(|node| self.check_node(*node))?;
            let times = [mark.to_ms, mark.read_ms, mark.write_ms, mark.fallback_ms, mark.wan_ms];
            if mark.from_ms > mark.to_ms || times.iter().any(|ms| *ms > 86_400_000) {
                return Err(
                    "each of `deadlines` needs `from_ms` before `to_ms`, and no time over a day"
                        .into(),
                );
            }
        }
        if self.first_memtable_bytes.is_some_and(|bytes| !(1 << 10..=1 << 30).contains(&bytes)) {
            return Err("`first_memtable_bytes` takes 1 KiB to 1 GiB".into());
        }
        if self.changes_copies() && !(self.global_clients.is_empty() && self.stops.is_empty()) {
            return Err("`global_clients` and `stops` need a constant replication factor".into());
        }
        if let Some(Registers { clients, keys, every_ms, .. }) = self.registers {
            if !(1..=16).contains(&clients) || !(1..=64).contains(&keys) || every_ms == 0 {
                return Err("`registers` needs 1 to 16 clients, 1 to 64 keys and a pause".into());
            } else if self.settings.requests_in_flight_max.is_some() {
                return Err("`registers` cannot go with `requests_in_flight_max`".into());
            }
        }
        if self.checkup && self.may_fail_any_request() {
            return Err("`checkup` needs links without loss, and no lowered limit of requests \
                        or queues"
                .into());
        }
        if self.crowd.is_some_and(|crowd| crowd.watchers > 16 || crowd.writers > 128) {
            return Err("`crowd` takes up to 16 watchers and 128 writers".into());
        }
        for Creation { bucket, node, writers, .. } in &self.creations {
            writers.iter().chain([node]).try_for_each(|node| self.check_node(*node))?;
            if *bucket == 0 || self.settings.requests_in_flight_max.is_some() {
                return Err(
                    "`creations` needs buckets from 1, and no `requests_in_flight_max`".into()
                );
            }
        }
        if let Some(seconds) = self.autojoin_s {
            if !(1..=AUTOJOIN_S_MAX).contains(&seconds) {
                return Err(format!("`autojoin_s` is {seconds}: use 1 to {AUTOJOIN_S_MAX}"));
            }
            let is_plain =
                |first| RingChange::only_joins(first) && self.options_of(first).is_empty();
            if !self.changes.first().is_some_and(is_plain) {
                return Err(
                    "`autojoin_s` needs a first ring change in which nodes only join".into()
                );
            }
        }
        outage::check(&self.outages, self)?;
        self.check_change_options()
    }

    /// True if its links or limits may fail a request while there is no fault.
    fn may_fail_any_request(&self) -> bool {
        let near = [self.links.within_zone, self.links.across_zones, self.links.clients];
        let mut links = near.into_iter().chain(self.links.across_datacenters);
        links.any(|link| link.loss_ppm > 0)
            || self.settings.requests_in_flight_max.is_some()
            || self.settings.peer_requests_max.is_some()
            || self.settings.peer_queue_bytes.is_some()
    }

    fn check_change_options(&self) -> Result<(), String> {
        for (at, change) in self.changes.iter().enumerate() {
            for ChangeOption { at_ms, node, what } in self.options_of(change) {
                let goes = change.leave.contains(&node) || change.remove.contains(&node);
                let stays = self.owners_after(at).contains(&node) && !goes;
                let problem = match what {
                    _ if change.copies.is_some() => "cannot go with `copies`",
                    Adjustment::Weight(0) => "has the weight 0",
                    Adjustment::Weight(_) | Adjustment::Zone(_) if !stays => {
                        "needs a storage node that stays"
                    }
                    Adjustment::Replace(new) if !goes || !change.join.contains(&new) => {
                        "needs a change in which that node goes and the other one joins"
                    }
                    Adjustment::Weight(_) | Adjustment::Zone(_) | Adjustment::Replace(_) => {
                        continue;
                    }
                };
                return Err(format!("the change option for {node} at {at_ms} ms {problem}"));
            }
        }
        Ok(())
    }
}

/// With a longer wait, nodes need not have joined when a run ends.
const AUTOJOIN_S_MAX: u64 = 10;

#[cfg(test)]
mod tests {
    use super::super::ClusterPlan;

    #[test]
    fn drawn_scenarios_can_run_and_have_every_extra() {
        let mut texts = Vec::new();
        for seed in 0..400 {
            let mut plan = ClusterPlan::draw(seed);
            plan.check().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            plan.operations.truncate(20);
            assert_eq!(ClusterPlan::from_json(&plan.to_json()).unwrap(), plan);
            texts.push(plan.to_json());
        }
        let fields = [
            "revoke_ms",
            "rotate_ms",
            "autojoin_s",
            "global_clients",
            "creation_clients",
            "stops",
            "weight",
        ];
        let others = ["replace", r#""what":{"zone""#, r#""partitions":1024"#, "n11"];
        for part in fields.into_iter().chain(others) {
            let count = texts.iter().filter(|text| text.contains(part)).count();
            assert!((2..120).contains(&count), "{count} of 400 seeds have {part}");
        }
    }

    #[test]
    fn impossible_extras_are_refused_by_name() {
        let option = |what: &str| {
            let change = r#""changes":[{"at_ms":5,"asked":["n1"]}]"#;
            format!(r#"{change},"change_options":[{{"at_ms":5,"node":"n1","what":{what}}}]"#)
        };
        for (extra, expected) in [
            (r#""access":{"expire_s":1}"#, "needs a cluster secret"),
            (r#""registers":{"clients":0,"keys":1,"every_ms":9}"#, "needs 1 to 16 clients"),
            (r#""outages":[{"node":"n9","how":"crash"}]"#, "there is no node n9"),
            (r#""outages":[{"node":"n1","how":"crash"},{"node":"n1","how":"pause"}]"#, "n1 twice"),
            (r#""outages":[{"node":"n1","how":"crash"},{"node":"n2","how":"pause"}]"#, "leave 2"),
            (r#""autojoin_s":0"#, "use 1 to 10"),
            (r#""autojoin_s":1"#, "needs a first ring change"),
            (r#""global_clients":["c9"]"#, "there is no client c9"),
            (r#""stops":[{"at_ms":0,"node":"n1","asked":"n9","for_ms":1}]"#, "there is no node n9"),
            (&option(r#"{"weight":0}"#), "has the weight 0"),
            (&option(r#"{"replace":"n2"}"#), "that node goes and the other one joins"),
        ] {
            let text = include_str!("canonical.json").replacen('{', &format!("{{{extra},"), 1);
            let error = ClusterPlan::from_json(&text).unwrap_err().to_string();
            assert!(error.contains(expected), "{extra}: {error}");
        }
    }
}
