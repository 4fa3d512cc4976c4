//! Frozen: a program that embeds a node of 8b81fa9f, with the linearizable bucket `cas`.

use std::net::SocketAddr;
use std::path::Path;

use starling::config::Config;
use starling::node::{MustStop, Node};

/// Runs a node until `work` is done.
pub(crate) async fn run(
    data: &Path,
    [http, rpc]: [SocketAddr; 2],
    work: impl Future<Output = ()>,
) -> Result<(), MustStop> {
    let yaml = format!(
        "cluster: embedded\nnode: a\nmembers: [{{ name: a, rpc: '{rpc}', http: '{http}' }}]\n\
         replication: {{ n: 1 }}\nring: {{ partitions: 8 }}\ntimeouts: {{ request_ms: 60000 }}\n\
         buckets: {{ cas: {{ conflicts: linearizable }} }}"
    );
    let mut config = Config::from_yaml(&yaml, &[].into()).unwrap();
    config.data = data.to_owned();
    let node = Node::start(config).await.unwrap();
    node.run_until(work, std::future::pending()).await
}
