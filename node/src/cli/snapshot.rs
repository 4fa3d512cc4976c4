//! `starling snapshot`: makes a node write a snapshot of its data, and explains how to restore it.

use std::time::Duration;

use axum::http::Method;
use starling_api::admin::Snapshot;

use super::node_url::{NodeUrl, ask, failure};
use super::status::{counted, size};
use super::{Exit, Failure, block_on, print, print_bytes};
use crate::client::Request;
use crate::storage::CheckpointError;
use crate::storage::checkpoint::is_name;

/// Time for the snapshot. The node writes its memtables, and links its tables.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Arguments of `starling snapshot`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The node to ask
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
    /// Name of the snapshot. It is written to snapshots/NAME in the data folder of the node
    #[arg(long, value_name = "NAME")]
    name: String,
    /// Print the answer of the node, which is JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    let name = &args.name;
    let node = &args.node;
    if !is_name(name) {
        return Err(Failure::usage(format!("{}; it was {name:?}", CheckpointError::Name)));
    }
    let request = Request::new(Method::POST, format!("/v1/admin/snapshots/{name}"));
    let answer = block_on(ask(node, request, TIMEOUT))?;
    let doing = format!("cannot make the snapshot {name} of {node}");
    if answer.status != 201 {
        // 404 and 405: it is no node. 409: the name is taken.
        let failed = failure(&doing, &answer);
        let usage = matches!(answer.status, 404 | 405 | 409);
        return Err(Failure { exit: if usage { Exit::Usage } else { failed.exit }, ..failed });
    }
    if args.json {
        print_bytes(&[answer.body.trim_ascii_end(), b"\n"].concat())?;
        return Ok(Exit::Ok);
    }
    let made: Snapshot = serde_json::from_slice(&answer.body).map_err(|error| {
        Failure::unavailable(format!("{doing}: unexpected answer: {error}; see it with --json"))
    })?;
    print(&page(&made))?;
    Ok(Exit::Ok)
}

fn page(made: &Snapshot) -> String {
    let folder = &made.folder;
    let entries = match made.entries {
        1 => "1 entry".to_owned(),
        entries => format!("{entries} entries"),
    };
    let tables = counted(made.tables, "table");
    let hints = counted(made.hints, "hint");
    format!(
        "{folder}\n\
         on the node's machine: {entries} in {tables} ({}), {hints}\n\
         to restore: stop the node, move its data folder away, copy this folder to its place, \
         start\n\
         to delete it: remove the folder; until then it may take disk space\n",
        size(made.bytes)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_explains_how_to_restore_the_snapshot() {
        let body = r#"{"folder":"/d/snapshots/m","tables":2,"entries":10,"bytes":2048,"x":1}"#;
        insta::assert_snapshot!(page(&serde_json::from_str(body).unwrap()), @r"
        /d/snapshots/m
        on the node's machine: 10 entries in 2 tables (2.0 KiB), 0 hints
        to restore: stop the node, move its data folder away, copy this folder to its place, start
        to delete it: remove the folder; until then it may take disk space
        ");
    }
}
