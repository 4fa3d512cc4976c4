//! Asks a healed cluster for the counts of its buckets, between two listings of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use starling::client::{Request, bucket_target};
use starling_world::{machine, time};
use tokio::sync::oneshot;

use super::policies;
use crate::dice::Dice;
use crate::evidence::operator::BucketProbe;
use crate::plan::ClusterPlan;
use crate::run::cluster::Cluster;
use crate::run::cluster::encryption::{Caller, client};

/// The share of runs that ask, in percent. The listings take time.
const PERCENT: u64 = 25;
/// The timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Attempts for one page.
const ATTEMPTS: usize = 3;
/// A listing of registers may take several round trips between datacenters. With a shorter request
/// timeout there, their bucket is left out.
const REGISTERS_TIMEOUT_MS: u64 = 2_000;

#[derive(Deserialize)]
struct Page {
    #[serde(alias = "buckets")]
    items: Vec<Box<RawValue>>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct Item {
    #[serde(default)]
    key: String,
    value: Option<Box<RawValue>>,
    #[serde(default)]
    siblings: Vec<Item>,
}

/// Returns what one node says; `None`: this run does not ask.
pub(crate) async fn probe(plan: &Arc<ClusterPlan>, cluster: &Cluster) -> Option<BucketProbe> {
    let mut die = Dice::new(plan.seed).stream("buckets", 0, 0);
    let keys = plan.keys();
    if keys.is_empty() || !die.chance(PERCENT) {
        return None;
    }
    let mut client = client(plan, cluster.http_address(die.pick(&plan.node_numbers())));
    let key = &keys[die.index(keys.len())];
    let (bucket, name) = key.split_once('/')?;
    let length = die.within(1, name.chars().count() as u64) as usize;
    let prefix = (bucket.to_owned(), name.chars().take(length).collect());
    let buckets = keys.iter().filter_map(|key| Some(key.split_once('/')?.0.to_owned())).collect();
    let limit = die.within(1, 20).to_string();
    let unlisted = unlisted(plan);
    let (tell, told) = oneshot::channel();
    machine::start(cluster.observer(), move || async move {
        // An error says that the run is over.
        tell.send(ask_all(&mut client, buckets, prefix, &limit, unlisted).await).ok();
    });
    Some(told.await.ok()?.unwrap_or_default())
}

/// The bucket that the probe leaves out.
fn unlisted(plan: &ClusterPlan) -> Option<&'static str> {
    let is_hurried = plan.settings.request_timeout_ms < REGISTERS_TIMEOUT_MS;
    let is_far = plan.links.across_datacenters.is_some();
    (is_hurried && is_far && plan.registers.is_some()).then_some(super::registers::BUCKET)
}

async fn ask_all(
    client: &mut Caller,
    mut buckets: BTreeSet<String>,
    (bucket, prefix): (String, String),
    limit: &str,
    unlisted: Option<&str>,
) -> Option<BucketProbe> {
    // Faults write to buckets of their own.
    buckets.extend(count(client).await?.into_keys());
    // A creation may still be open, and `oracle::policies` judges those buckets.
    let is_listed =
        |bucket: &str| Some(bucket) != unlisted && !bucket.starts_with(policies::PREFIX);
    buckets.retain(|bucket| is_listed(bucket));
    let before = sizes(client, &buckets).await?;
    let mut counted = count(client).await?;
    counted.retain(|bucket, _| is_listed(bucket));
    let query = [("prefix", &*prefix), ("keys_only", "true"), ("limit", limit)];
    let mut listed = Vec::new();
    for item in items(client, &bucket_target(&bucket, &query)).await? {
        listed.push(format!("{bucket}/{}", serde_json::from_str::<Item>(item.get()).ok()?.key));
    }
    let prefixed = (format!("{bucket}/{prefix}"), listed);
    Some(BucketProbe {
        is_complete: true,
        lacks_registers: unlisted.is_some(),
        before,
        counted,
        prefixed,
        after: sizes(client, &buckets).await?,
    })
}

async fn count(client: &mut Caller) -> Option<BTreeMap<String, (u64, u64, bool)>> {
    let mut counted = BTreeMap::new();
    for row in items(client, "/v1/buckets?limit=1").await? {
        let row: Value = serde_json::from_str(row.get()).ok()?;
        let totals = (row["keys"].as_u64()?, row["bytes"].as_u64()?, row["exact"] == true);
        counted.insert(row["name"].as_str()?.to_owned(), totals);
    }
    Some(counted)
}

/// Lists the buckets. Returns the bytes of each key's name and values.
async fn sizes(client: &mut Caller, buckets: &BTreeSet<String>) -> Option<BTreeMap<String, u64>> {
    let mut sizes = BTreeMap::new();
    for bucket in buckets {
        for item in items(client, &bucket_target(bucket, &[("limit", "1000")])).await? {
            let item: Item = serde_json::from_str(item.get()).ok()?;
            let values = item.siblings.iter().chain([&item]).filter_map(|one| one.value.as_ref());
            let bytes = item.key.len() + values.map(|value| value.get().len()).sum::<usize>();
            sizes.insert(format!("{bucket}/{}", item.key), bytes as u64);
        }
    }
    Some(sizes)
}

/// The items of all pages of `target`, from all replicas.
async fn items(client: &mut Caller, target: &str) -> Option<Vec<Box<RawValue>>> {
    let (mut all, mut start) = (Vec::new(), String::new());
    loop {
        let page = page(client, &format!("{target}&r=all{start}")).await?;
        all.extend(page.items);
        let Some(next) = page.next else { return Some(all) };
        start = format!("&start={next}");
    }
}

/// One page. It is requested again if that fails, since links of a healed cluster may lose packets.
async fn page(client: &mut Caller, target: &str) -> Option<Page> {
    for _ in 0..ATTEMPTS {
        let response = client.send(Request::get(target), time::now() + TIMEOUT).await.ok();
        if let Some(page) = response.and_then(|got| serde_json::from_slice(&got.body).ok()) {
            return Some(page);
        }
        time::sleep(Duration::from_secs(1)).await;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_timeout_across_datacenters_leaves_the_registers_out() {
        let mut plan = (1..).map(ClusterPlan::draw).find(|plan| plan.registers.is_some()).unwrap();
        for (timeout_ms, is_far, is_left_out) in
            [(1_999, true, true), (2_000, true, false), (1_999, false, false)]
        {
            plan.settings.request_timeout_ms = timeout_ms;
            plan.links.across_datacenters = is_far.then_some(plan.links.within_zone);
            assert_eq!(unlisted(&plan).is_some(), is_left_out, "{timeout_ms} ms, {is_far}");
        }
    }
}
