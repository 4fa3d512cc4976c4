//! Plays the table of cases with the client for Rust.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{join, join_all};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map as Object, Value, json};
use starling::runtime::task;
use starling_client::merges::{Cart, Counter, Map, Merge, Set};
use starling_client::{Bucket, Error, Level, Operation, Options, Outcome, Quorum, RawEntry, Store};

const LAST: &str = "of the last step";

/// Plays all cases. Panics if one fails.
pub(super) fn play(table: &Value, cluster: &Value) {
    let list = |name: &str| table[name].as_array().unwrap();
    for case in list("merges") {
        match case["merge"].as_str().unwrap() {
            "counter" => merge_case(case, &Counter),
            "set" => merge_case(case, &Set),
            "map" => merge_case(case, &Map),
            _ => merge_case(case, &Cart),
        }
    }
    task::block_on(1, async {
        for case in list("cases") {
            play_steps(case, &case["steps"], cluster).await;
        }
        count_together(&table["together"], cluster).await;
    })
    .unwrap();
}

fn merge_case<M: Merge<Stored: Clone + Serialize, Seen: Serialize>>(case: &Value, merge: &M) {
    let stored: Result<Vec<M::Stored>, _> = serde_json::from_value(case["values"].clone());
    let Ok(values) = stored else {
        assert!(case["fails"].is_string(), "{case}");
        return;
    };
    for at in 0..values.len().max(1) {
        let [end, start] = [&values[at..], &values[..at]];
        let merged = merge.merge([end, start, end].concat());
        assert_eq!(json!(merged), case["gives"], "{case}");
        assert_eq!(json!(merge.read(&merged)), case["reads"], "{case}");
    }
}

async fn play_steps(case: &Value, steps: &Value, cluster: &Value) {
    let player = Player::new(case, cluster);
    for step in steps.as_array().unwrap() {
        player.play(step).await;
    }
}

fn store(nodes: &Value, token: &str, timeout_s: f64, cluster: &Value) -> Store {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let nodes = nodes.as_array().unwrap().iter().map(text);
    let nodes: Vec<String> = nodes.map(|name| text(&cluster["nodes"][name])).collect();
    let options = Options {
        token: Some(cluster["tokens"][token].as_str().unwrap_or(token).to_owned()),
        authority: Some(text(&cluster["authority"]).into()),
        timeout: Duration::from_secs_f64(timeout_s),
    };
    Store::new(&nodes, options).unwrap()
}

/// Plays the steps of one case.
struct Player<'a> {
    case: &'a Value,
    cluster: &'a Value,
    store: Store,
    name: &'a str,
    quorum: Quorum,
    bucket: Bucket,
    /// By their names in the table.
    contexts: RefCell<BTreeMap<String, String>>,
    /// Of the last read.
    expires_at: RefCell<Option<String>>,
}

impl<'a> Player<'a> {
    fn new(case: &'a Value, cluster: &'a Value) -> Self {
        let all = json!(["first", "second", "third"]);
        let nodes = case.get("nodes").unwrap_or(&all);
        let token = case["token"].as_str().unwrap_or("all");
        let store = store(nodes, token, case["timeout"].as_f64().unwrap_or(10.0), cluster);
        let name = case["bucket"].as_str().unwrap_or("rust");
        let quorum = case.get("quorum").map(quorum).unwrap_or_default();
        let bucket = store.bucket(name).with_quorum(quorum);
        let (contexts, expires_at) = Default::default();
        Self { case, cluster, store, name, quorum, bucket, contexts, expires_at }
    }

    async fn play(&self, step: &Value) {
        let outcome = match step["merge"].as_str() {
            Some("counter") => self.merge(step, &Counter).await,
            Some("set") => self.merge(step, &Set).await,
            Some("map") => self.merge(step, &Map).await,
            Some(_) => self.merge(step, &Cart).await,
            None => self.call(step).await,
        };
        self.expect(step, outcome);
    }

    fn expect(&self, step: &Value, outcome: Result<Value, Error>) {
        let found = match outcome {
            Ok(found) => json!({ "gives": found }),
            Err(error) => json!({ "fails": self.describe(&error, &step["fails"]["says"]) }),
        };
        let gives = json!({ "gives": step["gives"] });
        let expected = step.get("fails").map_or(gives, |fails| json!({ "fails": fails }));
        assert_eq!(found, expected, "{}: {:.500}", self.case["case"], step.to_string());
    }

    /// Describes an error as the table does. `says` is a part of its text.
    fn describe(&self, error: &Error, says: &Value) -> Value {
        match error {
            Error::NotFound { .. } => json!({ "error": "NotFound" }),
            Error::Conflict { values, context, .. } => {
                self.remember(&Value::Null, context);
                let mut values = values.clone();
                values.sort_by_key(Value::to_string);
                json!({ "error": "Conflict", "values": values })
            }
            Error::Refused { text, .. }
                if says.as_str().is_some_and(|says| text.contains(says)) =>
            {
                json!({ "error": "Refused", "says": says })
            }
            Error::Unavailable { outcome_unknown, reason }
                if says.as_str().is_some_and(|says| reason.contains(says)) =>
            {
                json!({ "error": "Unavailable", "outcome_unknown": outcome_unknown, "says": says })
            }
            Error::Unavailable { outcome_unknown, .. } => {
                json!({ "error": "Unavailable", "outcome_unknown": outcome_unknown })
            }
            Error::Refused { .. } | Error::Foreign { .. } | Error::Invalid(_) => {
                json!(error.to_string())
            }
        }
    }

    async fn merge<M>(&self, step: &Value, merge: &M) -> Result<Value, Error>
    where
        M: Merge<Seen: Serialize + DeserializeOwned>,
    {
        let Some(key) = step["update"].as_str() else {
            let entry = self.bucket.get(&self.key(&step["get"])).await?;
            return Ok(json!(entry.merged(merge)?));
        };
        let Self { case, cluster, .. } = *self;
        let change_with = |others, seen: M::Seen| {
            if let Some(steps) = step.get(others) {
                // In a thread of its own, since this one waits for the change.
                let others = || task::block_on(1, play_steps(case, steps, cluster)).unwrap();
                std::thread::scope(|scope| scope.spawn(others).join()).unwrap();
            }
            serde_json::from_value(changed(&json!(seen), &step["change"])).unwrap()
        };
        if step.get("first").is_some() {
            let key = self.key(&step["update"]);
            let first = self.bucket.update(&key, |seen| change_with("first", seen), merge).await;
            assert!(matches!(first, Err(Error::Refused { status: 412, .. })), "{step}");
        }
        let change = |seen| change_with("meanwhile", seen);
        Ok(json!(self.bucket.update(&self.key(&json!(key)), change, merge).await?))
    }

    async fn call(&self, step: &Value) -> Result<Value, Error> {
        if let Some(steps) = step["batch"].as_array() {
            let operations: Vec<_> = steps.iter().map(|one| self.operation(one)).collect();
            let results = self.store.batch(&operations, self.quorum).await;
            assert_eq!(results.len(), steps.len());
            for (one, result) in steps.iter().zip(results) {
                self.expect(one, result.and_then(|outcome| self.show(one, outcome)));
            }
            return Ok(Value::Null);
        }
        if let Some(prefix) = step.get("list").or(step.get("keys")) {
            return self.list(prefix.as_str().unwrap(), step).await;
        }
        let (key, context) = (self.key_of(step), self.context_of(step));
        let outcome = if step.get("watch").is_some() {
            let wait = Duration::from_secs_f64(step["wait"].as_f64().unwrap_or(60.0));
            let others = step["meanwhile"].as_array().into_iter().flatten();
            let others = join_all(others.map(|other| Box::pin(self.play(other))));
            let (found, _) = join(self.bucket.watch(&key, &context, wait), others).await;
            let Some(found) = found? else { return Ok(json!("no news")) };
            Outcome::Read(found)
        } else if step.get("put").is_some() {
            let mut bucket = self.bucket.clone();
            if let Some(ttl) = ttl(step) {
                bucket = bucket.expiring_after(ttl);
            } else if step.get("expires").is_some() {
                bucket = bucket.expiring_at(&self.expires_at.take().unwrap())?;
            }
            Outcome::Written(bucket.put(&key, &step["value"], &context).await?)
        } else if step.get("prolong").is_some() {
            Outcome::Written(self.bucket.prolong(&key, ttl(step).unwrap(), &context).await?)
        } else if step.get("delete").is_some() {
            return self.bucket.delete(&key, &context).await.map(|()| Value::Null);
        } else {
            Outcome::Read(self.bucket.get_after(&key, &context).await?)
        };
        self.show(step, outcome)
    }

    async fn list(&self, prefix: &str, step: &Value) -> Result<Value, Error> {
        let mut listing = self.bucket.list(prefix);
        if step["reverse"] == true {
            listing = listing.reverse();
        }
        if let Some(key) = step["start_after"].as_str() {
            listing = listing.start_after(key);
        }
        if let Some(keys) = step["page_size"].as_u64() {
            listing = listing.page_size(keys as usize);
        }
        let (mut keys, mut found) = (Vec::new(), Object::new());
        while let Some(entry) = listing.next().await? {
            keys.push(entry.key.clone());
            found.insert(entry.key.clone(), entry.one()?);
        }
        Ok(if step.get("keys").is_some() { json!(keys) } else { Value::Object(found) })
    }

    fn operation(&self, step: &Value) -> Operation {
        let (key, context) = (self.key_of(step), self.context_of(step));
        if step.get("put").is_some() {
            let put = Operation::put(self.name, &key, &step["value"], &context).unwrap();
            ttl(step).into_iter().fold(put, Operation::expiring_after)
        } else if step.get("delete").is_some() {
            Operation::delete(self.name, &key, &context)
        } else {
            Operation::get_after(self.name, &key, &context)
        }
    }

    /// Returns an outcome as the table has it.
    fn show(&self, step: &Value, outcome: Outcome) -> Result<Value, Error> {
        if let Outcome::Written(context) = &outcome {
            self.remember(step, context);
        }
        let Outcome::Read(found) = outcome else { return Ok(Value::Null) };
        assert_eq!(found.key, self.key_of(step));
        self.remember(step, &found.context);
        self.expires_at.replace(found.expires_at.clone());
        let entry = found.parse()?;
        if step.get("expiry").is_some() {
            Ok(json!(hours_left(&found)))
        } else if step["merge"] == "counter" {
            Ok(json!(entry.merged(&Counter)?))
        } else {
            entry.one()
        }
    }

    fn remember(&self, step: &Value, context: &str) {
        let names = [step["as"].as_str().unwrap_or(LAST), LAST];
        self.contexts.borrow_mut().extend(names.map(|name| (name.to_owned(), context.to_owned())));
    }

    fn context_of(&self, step: &Value) -> String {
        let name = step["context"].as_str().or(step["after"].as_str()).unwrap_or_default();
        self.contexts.borrow().get(name).map_or(name, String::as_str).to_owned()
    }

    fn key_of(&self, step: &Value) -> String {
        let calls = ["get", "expiry", "watch", "put", "prolong", "delete"];
        self.key(calls.iter().find_map(|call| step.get(call)).unwrap())
    }

    /// Each case has keys of its own.
    fn key(&self, name: &Value) -> String {
        let name = name.as_str().unwrap();
        if name.starts_with('{') || self.case.get("bucket").is_some() {
            return name.to_owned();
        }
        format!("{}/{name}", self.case["case"].as_str().unwrap())
    }
}

fn quorum(of: &Value) -> Quorum {
    let level = |level: &Value| {
        let count = level.as_u64().map(|count| Level::Count(count as u8));
        count.or((level == "all").then_some(Level::All)).unwrap()
    };
    Quorum::default().r(level(&of["r"])).w(level(&of["w"])).sloppy(of["sloppy"] == true)
}

fn ttl(step: &Value) -> Option<Duration> {
    step["ttl"].as_u64().map(Duration::from_secs)
}

fn hours_left(found: &RawEntry) -> Option<i64> {
    let end: jiff::Timestamp = found.expires_at.as_ref()?.parse().unwrap();
    Some((jiff::Timestamp::now().duration_until(end).as_mins() + 30) / 60)
}

/// Returns `value` with a change of the table.
fn changed(value: &Value, change: &Value) -> Value {
    if let Some(number) = value.as_i64() {
        return json!(number + change.as_i64().unwrap());
    }
    let texts = value.as_array().map(|texts| {
        texts.iter().map(|text| (text.as_str().unwrap().to_owned(), json!(true))).collect()
    });
    let is_set = texts.is_some();
    let mut all: Object<String, Value> =
        texts.unwrap_or_else(|| value.as_object().unwrap().clone());
    all.extend(change.as_object().unwrap().clone());
    all.retain(|_, now| !now.is_null());
    if is_set { json!(all.keys().collect::<Vec<_>>()) } else { Value::Object(all) }
}

/// Counts one key up, as the clients for other languages do now.
async fn count_together(together: &Value, cluster: &Value) {
    let write = |_| async {
        let nodes = json!(["first", "second", "third"]);
        let shared = store(&nodes, "all", 60.0, cluster).bucket("shared");
        for _ in 0..together["times"].as_u64().unwrap() {
            shared.update("count", |count| count + 1, &Counter).await.unwrap();
        }
    };
    join_all((0..together["writers"].as_u64().unwrap()).map(write)).await;
}
