//! Frozen: a program for the Rust client of c791a8d.

use std::time::Duration;

use serde_json::json;
use starling_client::{Entry, Error, Options, Store, merges};

pub(crate) async fn run(url: &str) -> Result<(), Error> {
    let options = Options { token: None, authority: None, timeout: Duration::from_secs(60) };
    let stored = Store::new(&[url], options)?.bucket("rust");
    assert_eq!(stored.update("counter", |count| count + 1, &merges::Counter).await?, 15);
    assert_eq!(json!(stored.get("set").await?.merged(&merges::Set)?), json!(["milk"]));
    assert_eq!(json!(stored.get("map").await?.merged(&merges::Map)?), json!({"name": "Ada"}));
    let stored = stored.expiring_after(Duration::from_secs(600));
    assert_eq!(stored.update("cart", |cart| cart, &merges::Cart).await?["milk"], 3);

    stored.put("{a}1", &1, "").await?;
    stored.put("{a}1", &2, "").await?;
    let Err(Error::Conflict { key, values, context }) = stored.get("{a}1").await?.one() else {
        panic!("two writes without a context are siblings");
    };
    assert_eq!(values.len(), 2);
    stored.put(&key, &3, &context).await?;
    let Entry { key, values, context } = stored.get("{a}1").await?;
    assert_eq!(values, [json!(3)]);
    stored.delete(&key, &context).await?;
    assert!(matches!(stored.get(&key).await.and_then(Entry::one), Err(Error::NotFound { .. })));
    let refused = stored.put("large", &"x".repeat(11_000), "").await;
    assert!(matches!(refused, Err(Error::Refused { status: 413, .. })), "{refused:?}");
    Ok(())
}
