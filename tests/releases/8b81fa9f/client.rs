//! Frozen: the calls that the Rust client of 8b81fa9f added.

use std::time::Duration;

use serde_json::json;
use serde_json::value::RawValue;
use starling_client::{Error, Level, Operation, Options, Outcome, Quorum, Store};

const MINUTE: Duration = Duration::from_secs(60);

pub(crate) async fn run(url: &str) -> Result<(), Error> {
    let store = Store::new(&[url], Options { timeout: MINUTE, ..Options::default() })?;

    let cas = store.bucket("cas").expiring_after(10 * MINUTE);
    let first = cas.create("rust", &1).await?.unwrap();
    assert_eq!(cas.create("rust", &2).await?, None);
    let second = cas.compare_and_set("rust", &first, &2).await?.unwrap();
    assert!(second.parse::<u64>().unwrap() > first.parse().unwrap());
    assert_eq!(cas.compare_and_set("rust", &first, &3).await?, None);
    assert_eq!(cas.update_exactly("rust", |number: Option<u8>| Some(number? + 1)).await?, Some(3));
    cas.prolong("rust", 15 * MINUTE, "").await?;
    assert!(!cas.compare_and_delete("rust", &second).await?);
    assert!(cas.compare_and_delete("rust", &cas.get_raw("rust").await?.etag.unwrap()).await?);

    let quorum = Quorum::default().r(Level::One).w(Level::All).sloppy(false);
    let plain = store.bucket("rust").with_quorum(quorum);
    let (end, large) = ("2100-01-01T00:00:00.000Z", RawValue::from_string("1e400".into()).unwrap());
    let context = plain.clone().expiring_at(end)?.put_raw("{a}1", &large, "").await?;
    let entry = plain.get_after("{a}1", &context).await?;
    assert_eq!((entry.values[0].get(), entry.expires_at.as_deref()), ("1e400", Some(end)));
    plain.prolong("{a}1", 10 * MINUTE, &entry.context).await?;
    assert!(plain.get_raw("{a}1").await?.expires_at.unwrap().as_str() < end);
    assert!(matches!(plain.prolong("none", MINUTE, "").await, Err(Error::NotFound { .. })));

    let operations = [
        Operation::put("rust", "{a}2", &2, "")?.expiring_after(10 * MINUTE),
        Operation::get("rust", "none"),
        Operation::delete("rust", "other", ""),
    ];
    let results = store.batch(&operations, quorum).await;
    assert!(matches!(&results[1], Ok(Outcome::Read(entry)) if entry.values.is_empty()));
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    let watched = plain.watch("{a}2", "", MINUTE).await?.unwrap();
    assert_eq!(watched.parse()?.one()?, json!(2));
    assert!(plain.watch("{a}2", &watched.context, Duration::from_millis(50)).await?.is_none());

    plain.put("{a}3", &3, "").await?;
    let mut listing = plain.list("{a}").reverse().start_after("{a}3").page_size(1);
    assert_eq!(listing.next().await?.unwrap().key, "{a}2");
    assert_eq!(listing.next_raw().await?.unwrap().key, "{a}1");
    assert!(listing.next().await?.is_none());
    Ok(())
}
