//! Siblings of the largest size.

use starling::client::{Request, kv_target};
use starling::domain::key::Key;
use starling::domain::object::Object;

use super::cluster::{Cluster, json, run, text};
use super::wait::until;

const VALUE_BYTES: usize = 1_000_000;

/// The `number`th value.
fn value(number: usize) -> String {
    format!("\"{number}{}\"", "x".repeat(VALUE_BYTES))
}

/// The object that each node has for `key`.
async fn objects(cluster: &Cluster, key: &Key) -> Vec<Object> {
    let mut objects = Vec::new();
    for node in &cluster.nodes {
        let object = node.storage().local_copy(key).await.unwrap().into_unchecked();
        objects.push(object.map(|object| Object::clone(&object)).unwrap_or_default());
    }
    objects
}

#[test]
fn large_siblings_are_refused_with_the_context_that_resolves_them() {
    run(async {
        let cluster = Cluster::start(3, |config| config.limits.pair_bytes = 1 << 20).await;
        let key = Key::new("b", "large").unwrap();
        let path = kv_target("b", "large", &[]);
        let mut taken = 0;
        let refused = loop {
            let put = Request::put(path.clone(), value(taken));
            let answer = cluster.send(taken % 3, put).await;
            if answer.status != 200 {
                break answer;
            }
            taken += 1;
        };
        assert_eq!((refused.status, taken), (409, 2), "{}", text(&refused));
        assert_eq!(json(&refused)["type"], "siblings-too-large");
        assert_eq!(json(&refused)["context"], refused.context.clone().unwrap());
        let both = cluster.send(1, Request::get(path.clone())).await;
        assert_eq!(both.status, 300);

        let merged = Request::put(path.clone(), value(99)).with_context(refused.context);
        assert_eq!(json(&cluster.send(2, merged).await)["siblings"], 1);
        until("all replicas have the merged value only", async || {
            let objects = objects(&cluster, &key).await;
            let equal = objects.iter().all(|object| *object == objects[0]);
            let siblings = objects[0].siblings().len();
            if equal && siblings == 1 { Ok(()) } else { Err(format!("{equal}, {siblings}")) }
        })
        .await;
        cluster.stop().await;
    });
}
