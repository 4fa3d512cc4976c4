//! Frozen: a program that embeds a node of c791a8d.

use std::net::SocketAddr;
use std::path::Path;

use starling::config::{Bucket, Config, Conflicts, Detector, Gossip, Member, Replication};
use starling::domain::quorum::Level;
use starling::node::{MustStop, Node};

/// Runs a node until `work` is done.
pub(crate) async fn run(
    data: &Path,
    [http, rpc]: [SocketAddr; 2],
    work: impl Future<Output = ()>,
) -> Result<(), MustStop> {
    let members = vec![Member::new("a", rpc.to_string(), http.to_string())];
    let mut config = Config {
        data: data.to_owned(),
        replication: Replication { n: 1, r: Level::One, w: Level::All, sloppy: true },
        buckets: [("sessions".to_owned(), Bucket { conflicts: Conflicts::Lww })].into(),
        ..Config::new("embedded", "a", members)
    };
    config.gossip = Gossip { detector: Detector::Count, missed_beats: 5, ..config.gossip };
    config.ring.partitions = 8;
    config.timeouts.request_ms = 60_000;
    config.check().unwrap();
    let node = Node::start(config).await.unwrap();
    assert_eq!(node.view().ring().partitions(), 8);
    assert_eq!(node.storage().stats().keys, 0);
    assert!(node.app().is_ready());
    node.run_until(work, std::future::pending()).await
}
