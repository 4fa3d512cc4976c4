//! Frozen: a program that embeds a node of 4ed1480.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use starling::client::{Client, Request};
use starling::config::{Config, Member};
use starling::domain::key::Key;
use starling::domain::membership::Standing;
use starling::domain::merkle;
use starling::domain::ring::{NodeIndex, PartitionId, Ring};
use starling::node::Node;
use starling::runtime::time;
use starling::storage::Known;

/// Runs a node, and uses it once `ready` is done.
pub(crate) async fn run(
    data: &Path,
    [http, rpc]: [SocketAddr; 2],
    ready: impl Future<Output = ()>,
) {
    let members = vec![Member::new("a", rpc.to_string(), http.to_string())];
    let mut config = Config::new("embedded", "a", members);
    config.data = data.to_owned();
    config.replication.n = 1;
    config.ring.partitions = 8;
    config.timeouts.request_ms = 60_000;
    let node = Node::start(config).await.unwrap();
    ready.await;
    let deadline = time::now() + Duration::from_secs(90);
    let put = Client::new(http).send(Request::put("/v1/kv/fruit/apple", "1"), deadline).await;
    assert_eq!(put.unwrap().status, 200);

    let key = Key::new("fruit", "apple").unwrap();
    let ring = node.ring().clone();
    assert_eq!(home_of(&ring, &key), [NodeIndex(0)]);
    let cluster = node.app().coordinator.cluster();
    assert_eq!(cluster.home(&key).to_vec(), [cluster.me().unwrap()]);
    assert!(cluster.fallbacks(&key).is_empty());
    assert_eq!(node.app().gossip.standing().await, Standing::Member);

    let engine = node.storage();
    let Known { object, doubtful } = engine.known(&key).await.unwrap();
    assert!(!doubtful && engine.doubts().is_empty());
    let object = object.unwrap();
    assert_eq!(merkle::digest(&key, &object), merkle::digest_of(&key, object.digest()));
    engine.remove(&key).unwrap().durable().await.unwrap();
    assert_eq!(engine.known(&key).await.unwrap().object, None);
    engine.put_soon(&key, &object).unwrap().durable().await.unwrap();
    assert_eq!(engine.known(&key).await.unwrap().object, Some(object));
    node.stop().await;
}

fn home_of<'a>(ring: &'a Ring, key: &Key) -> &'a [NodeIndex] {
    let partition: PartitionId = ring.partition_of(key.token());
    ring.home(partition)
}
