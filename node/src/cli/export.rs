//! `starling export`: prints all keys of a bucket, one JSON object a line.
//!
//! The lines are the items of a listing. `starling import` reads them:
//!
//! ```text
//! {"key":"a","value":1,"context":"…","expires_at":"2030-01-01T00:00:00.000Z"}
//! {"key":"b","siblings":[{"value":1,"written_at":"…"},{"value":2,"written_at":"…"}],"context":"…"}
//! ```
//!
//! It is no snapshot: each key is as it was at some moment of the export.

use std::time::Duration;

use starling_text::shell::quote;

use super::list::{Pages, one_line};
use super::node_url::NodeUrl;
use super::progress::Progress;
use super::{Exit, Failure, block_on, note, print, program};
use crate::runtime::time;

/// Time for which a page is asked for again while the cluster does not answer.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
/// Time between two tries.
pub(super) const PAUSE: Duration = Duration::from_millis(500);

/// Arguments of `starling export`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The bucket
    bucket: String,
    /// Any node of the cluster
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
    /// Replicas that must answer: one, quorum, all, each, global or a number
    #[arg(long, value_name = "R")]
    r: Option<String>,
    /// Go on with an export that failed. It printed this
    #[arg(long, value_name = "PLACE")]
    start: Option<String>,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    super::private_output::prefer_private_stdout();
    block_on(export(args))
}

async fn export(args: &Args) -> Result<Exit, Failure> {
    let bucket = &args.bucket;
    let pages = Pages::new(&args.node, bucket, &[("r", args.r.as_deref())]).complete();
    let mut start = args.start.clone();
    let mut answered_at = time::now();
    let mut count = 0;
    let progress = Progress::new();
    loop {
        let page = match pages.page(start.as_deref()).await {
            Ok(page) => page,
            Err(failed) if failed.exit != Exit::Unavailable => return Err(failed),
            Err(failed) if time::now().since(answered_at) >= PATIENCE => {
                return Err(unfinished(failed, bucket, start.as_deref()));
            }
            Err(_) => {
                time::sleep(PAUSE).await;
                continue;
            }
        };
        answered_at = time::now();
        let lines: String = page.items.iter().map(|item| one_line(item) + "\n").collect();
        print(&lines)?;
        count += page.items.len();
        progress.show(&format!("{count} keys"));
        if page.next.is_none() {
            break;
        }
        start = page.next;
    }
    drop(progress);
    note(&format!("exported {count} keys of {bucket}"));
    Ok(Exit::Ok)
}

/// Adds the command that goes on where the export ended.
fn unfinished(failed: Failure, bucket: &str, start: Option<&str>) -> Failure {
    let Some(start) = start else { return failed };
    let (program, bucket, start) = (program(), quote(bucket), quote(start));
    let rest = format!("the rest is missing: {program} export {bucket} --start {start} >> FILE");
    Failure { message: format!("{}\n  {rest}", failed.message), ..failed }
}
