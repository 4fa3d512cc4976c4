//! The operations of each model, with the Rust client.

use std::collections::{BTreeMap, BTreeSet};
use std::env::var;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::{Value, json};
use starling_client::{Bucket, Error, Lock, LockOptions, Options, Store, merges};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Op {
    op: String,
    id: usize,
    key: String,
    value: String,
    expected: String,
    amount: i64,
    owner: String,
    lease_ms: u64,
}

struct Client {
    merged: [Bucket; 2],
    lww: Bucket,
    exact: Bucket,
    /// By owner. Dropping the sender releases the lock.
    held: BTreeMap<String, (oneshot::Sender<()>, JoinHandle<Value>)>,
}

impl Client {
    async fn register(&self, op: Op) -> Result<Value, Error> {
        if op.op == "write" {
            return self.exact.put(&op.key, &op.value, "*").await.map(Value::from);
        }
        loop {
            let entry = self.exact.get_raw(&op.key).await?;
            let value = found(entry.parse())?.and_then(|mut entry| entry.values.pop());
            if op.op == "read" {
                return Ok(value.into());
            }
            let Some(etag) = entry.etag.filter(|_| value == Some(json!(op.expected))) else {
                return Ok(false.into());
            };
            if self.exact.compare_and_set(&op.key, &etag, &op.value).await?.is_some() {
                return Ok(true.into());
            }
        }
    }

    async fn set(&self, op: Op) -> Result<Value, Error> {
        if op.op == "add" {
            let add = |old: BTreeSet<String>| &old | &BTreeSet::from([op.value.clone()]);
            let slowly = |old| {
                std::thread::sleep(Duration::from_millis(100));
                add(old)
            };
            match self.exact.update("cleared", slowly, &merges::Set).await {
                Ok(_) | Err(Error::Refused { status: 412, .. }) => {}
                Err(error) => return Err(error),
            }
            match self.merged.get(op.id % 3) {
                Some(bucket) => drop(bucket.update("set", add, &merges::Set).await?),
                None => drop(self.lww.put(&format!("set/{}", op.value), &op.value, "").await?),
            }
            return Ok(Value::Null);
        }
        let (mut all, mut listing) = (Vec::new(), self.lww.list("set/"));
        for bucket in &self.merged {
            if let Some(entry) = found(bucket.get("set").await)? {
                all.extend(entry.merged(&merges::Set)?.into_iter().map(Value::from));
            }
        }
        while let Some(entry) = listing.next().await? {
            all.push(entry.one()?);
        }
        Ok(all.into())
    }

    async fn counter(&self, op: Op) -> Result<Value, Error> {
        if op.op == "add" {
            let add = |old: i64| old + op.amount;
            let exactly = |old: Option<i64>| Some(add(old.unwrap_or(0)));
            return Ok(match self.merged.get(op.id % 3) {
                Some(bucket) => json!(bucket.update("counter", add, &merges::Counter).await?),
                None => json!(self.exact.update_exactly("number", exactly).await?),
            });
        }
        let number = found(self.exact.get("number").await)?;
        let mut sum = number.and_then(|entry| entry.values[0].as_i64()).unwrap_or(0);
        for bucket in &self.merged {
            if let Some(entry) = found(bucket.get("counter").await)? {
                sum += entry.merged(&merges::Counter)?;
            }
        }
        Ok(sum.into())
    }

    async fn lock(&mut self, op: Op) -> Result<Value, Error> {
        if op.op == "release" {
            let Some((release, task)) = self.held.remove(&op.owner) else { return Ok(Value::Null) };
            drop(release);
            return Ok(task.await.expect("a panic fails the run"));
        }
        let options = LockOptions::default()
            .ttl(Duration::from_millis(op.lease_ms))
            .wait(Duration::from_secs(op.id as u64 % 3));
        let Some(lock) = self.exact.lock("lock", options).await? else { return Ok(false.into()) };
        let (token, (release, released)) = (lock.token(), oneshot::channel());
        self.held.insert(op.owner, (release, tokio::spawn(hold(lock, released))));
        Ok(token.into())
    }
}

/// Returns the result of the release.
async fn hold(lock: Lock, released: oneshot::Receiver<()>) -> Value {
    let since = Instant::now();
    let result = tokio::select! {
        biased;
        _ = lock.lost() => json!({ "lost_after_ms": since.elapsed().as_millis() }),
        _ = released => Value::Null,
    };
    lock.release().await;
    result
}

fn found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    if let Err(Error::NotFound { .. }) = result { Ok(None) } else { result.map(Some) }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let runtime = tokio::runtime::Runtime::new()?;
    let options = Options {
        token: var("STARLING_TOKEN").ok(),
        authority: var("STARLING_AUTHORITY").ok().map(Into::into),
        timeout: Duration::from_secs(3),
    };
    let store = Store::new(&Vec::from_iter(var("URLS")?.split(',')), options)?;
    let mut client = Client {
        merged: ["siblings", "linearizable"].map(|name| store.bucket(name)),
        lww: store.bucket("lww"),
        exact: store.bucket("linearizable"),
        held: BTreeMap::new(),
    };
    for line in std::io::stdin().lines() {
        let op = serde_json::from_str(&line?)?;
        let result = match &*var("MODEL")? {
            "register" => runtime.block_on(client.register(op)),
            "set" => runtime.block_on(client.set(op)),
            "counter" => runtime.block_on(client.counter(op)),
            _ => runtime.block_on(client.lock(op)),
        };
        let reply = if let Err(Error::Unavailable { reason, outcome_unknown }) = result {
            json!({ "status": if outcome_unknown { "unknown" } else { "failed" }, "error": reason })
        } else {
            json!({ "status": "ok", "value": result? })
        };
        println!("{reply}");
    }
    Ok(())
}
