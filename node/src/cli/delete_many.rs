//! `starling delete BUCKET --prefix` and `--all`: lists keys, and deletes each page in a batch.
//!
//! Each delete has the context of the listing. So a value that is written after its key was listed
//! stays, and its key does not count as deleted. Only where the last write wins is the delete a
//! later write that replaces it.

use std::time::Duration;

use axum::http::Method;
use serde::Deserialize;

use serde_json::{Value, json};
use starling_api::data::{Item, Results};

use super::credentials::given_token;
use super::export::{PATIENCE, PAUSE};
use super::list::{Pages, TIMEOUT, unexpected};
use super::node_url::{NodeUrl, ask, failure};
use super::progress::Progress;
use super::status::counted;
use super::{Exit, Failure, note, print};
use crate::client::Request;
use crate::domain::access::rights::Right;
use crate::domain::access::token::AccessToken;
use crate::domain::key::Printable;
use crate::runtime::time;

/// The most bytes of keys and contexts in one batch. JSON may make them six times as long.
const BATCH_BYTES: usize = 1 << 20;

/// Time between two lines of progress if stderr is no terminal.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// One such deletion.
#[derive(Debug)]
pub(super) struct Deletion<'a> {
    pub(super) node: &'a NodeUrl,
    pub(super) bucket: &'a str,
    /// Empty: the whole bucket.
    pub(super) prefix: &'a str,
    /// The query of each batch.
    pub(super) query: String,
    pub(super) dry_run: bool,
    pub(super) json: bool,
}

/// The listed keys so far.
#[derive(Default)]
struct Count {
    deleted: usize,
    /// Those that have a newer value.
    kept: usize,
}

/// The result of one operation.
#[derive(Deserialize)]
struct Done {
    status: u16,
    #[serde(default)]
    detail: String,
}

impl Deletion<'_> {
    pub(super) async fn run(&self) -> Result<Exit, Failure> {
        self.check_rights()?;
        let mut count = Count::default();
        self.delete_all(&mut count).await.map_err(|mut failed| {
            let count = count.deleted;
            if count > 0 && !self.dry_run && !failed.message.is_empty() {
                failed.message +=
                    &format!("\n  {count} keys were deleted; run it again for the rest");
            }
            failed
        })?;
        let Count { deleted: count, kept } = count;
        let done = if self.dry_run { "would delete" } else { "deleted" };
        let keys = if count == 1 { "key" } else { "keys" };
        match self.json {
            true => {
                let mut summary = json!({"keys": count, "dry_run": self.dry_run});
                if kept > 0 {
                    summary["kept"] = kept.into();
                }
                print(&format!("{summary}\n"))?;
            }
            false => note(&format!("{done} {count} {keys} of {}", self.name())),
        }
        if kept > 0 && !self.json {
            note(&format!("kept {} that clients wrote meanwhile", counted(kept as u64, "key")));
        }
        Ok(Exit::Ok)
    }

    fn name(&self) -> String {
        match self.prefix {
            "" => Printable(self.bucket).to_string(),
            prefix => format!("{}/{}*", Printable(self.bucket), Printable(prefix)),
        }
    }

    /// Refuses at once what the node would refuse half-way, or a dry run would not notice.
    fn check_rights(&self) -> Result<(), Failure> {
        match given_token()?.as_deref().and_then(AccessToken::claims) {
            Some(token) if !token.rights.cover(Right::Write, self.bucket, self.prefix) => {
                let (holder, name) = (Printable(&token.name), self.name());
                Err(Failure::usage(format!(
                    "cannot delete {name}: the access token {holder} may not write all of it"
                )))
            }
            Some(_) | None => Ok(()),
        }
    }

    async fn delete_all(&self, count: &mut Count) -> Result<(), Failure> {
        let prefix = Some(self.prefix).filter(|prefix| !prefix.is_empty());
        // The default R may be one, and a single replica may lack a key.
        let parameters = [("prefix", prefix), ("keys_only", Some("true")), ("r", Some("quorum"))];
        let pages = Pages::new(self.node, self.bucket, &parameters).complete();
        let progress = Progress::new();
        let (mut start, mut logged_at) = (None, time::now());
        let mut is_first = true;
        loop {
            let page = match std::mem::take(&mut is_first) {
                true => pages.page(None).await?,
                false => retry(|| pages.page(start.as_deref())).await?,
            };
            let items = page.items.iter().map(|item| serde_json::from_str::<Item>(item.get()));
            let items: Vec<Item> =
                items.collect::<Result<_, _>>().map_err(|error| unexpected(self.node, &error))?;
            for batch in batches(&items) {
                let mut kept = 0;
                if !self.dry_run {
                    retry(|| self.delete(batch)).await?;
                    kept = retry(|| self.count_values(batch)).await?;
                } else if !self.json {
                    let lines = batch.iter().map(|item| format!("{}\n", Printable(&item.key)));
                    Progress::aside(|| print(&lines.collect::<String>()))?;
                }
                (count.deleted, count.kept) =
                    (count.deleted + batch.len() - kept, count.kept + kept);
            }
            let Some(next) = page.next else { return Ok(()) };
            start = Some(next);
            let so_far = format!("{} keys so far", count.deleted);
            progress.show(&so_far);
            if !progress.is_shown() && time::now().since(logged_at) >= LOG_EVERY {
                logged_at = time::now();
                note(&so_far);
            }
        }
    }

    async fn delete(&self, items: &[Item]) -> Result<(), Failure> {
        let delete = |Item { key, context, .. }: &Item| json!({"delete": {"bucket": self.bucket, "key": key, "context": context}});
        let results = self.batch(items.iter().map(delete).collect(), &self.query).await?;
        let failed = results.iter().zip(items).find(|(one, _)| !matches!(one.status, 200 | 412));
        failed.map_or(Ok(()), |(result, item)| Err(self.refused(item, result)))
    }

    /// Counts those of `items` that have a value. The response to a delete does not tell: its
    /// coordinator may have missed a newer write.
    async fn count_values(&self, items: &[Item]) -> Result<usize, Failure> {
        let (mut count, mut open) = (0, Vec::from_iter(items));
        while !open.is_empty() {
            let items = std::mem::take(&mut open);
            let get = |item: &&Item| json!({"get": {"bucket": self.bucket, "key": item.key}});
            let results = self.batch(items.iter().map(get).collect(), "r=quorum").await?;
            for (result, item) in results.iter().zip(&items) {
                match result.status {
                    200 | 300 => count += 1,
                    404 => {}
                    // The values before it have filled the response.
                    413 if open.len() + 1 < items.len() => open.push(item),
                    _ => return Err(self.refused(item, result)),
                }
            }
        }
        Ok(count)
    }

    async fn batch(&self, ops: Vec<Value>, query: &str) -> Result<Vec<Done>, Failure> {
        let (sent, body) = (ops.len(), json!({"ops": ops}).to_string().into());
        let request = Request { body, ..Request::new(Method::POST, format!("/v1/batch?{query}")) };
        let response = ask(self.node, request, TIMEOUT).await?;
        if response.status != 200 {
            return Err(failure(&format!("cannot delete {}", self.name()), &response));
        }
        let Results { results } =
            serde_json::from_slice(&response.body).map_err(|e| unexpected(self.node, &e))?;
        if results.len() != sent {
            return Err(Failure::unavailable("unexpected response: results are missing"));
        }
        Ok(results)
    }

    fn refused(&self, item: &Item, result: &Done) -> Failure {
        let (bucket, key) = (Printable(self.bucket), Printable(&item.key));
        let message = format!("cannot delete {bucket}/{key}: {}", Printable(&result.detail));
        if result.status < 500 { Failure::usage(message) } else { Failure::unavailable(message) }
    }
}

/// Cuts a page into batches of about [`BATCH_BYTES`].
fn batches(items: &[Item]) -> impl Iterator<Item = &[Item]> {
    let largest = items.iter().map(|item| item.key.len() + item.context.len()).max();
    items.chunks((BATCH_BYTES / largest.unwrap_or(0).max(1)).max(1))
}

/// Repeats `attempt` for a while if the cluster is unavailable.
async fn retry<T, F: Future<Output = Result<T, Failure>>>(
    attempt: impl Fn() -> F,
) -> Result<T, Failure> {
    let give_up_at = time::now() + PATIENCE;
    loop {
        match attempt().await {
            Err(failed) if failed.exit == Exit::Unavailable && time::now() < give_up_at => {
                time::sleep(PAUSE).await;
            }
            result => return result,
        }
    }
}
