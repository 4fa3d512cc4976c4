//! Checks the tables that a manifest names: opens each as a start does, then reads all of it.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use super::{Finding, Outcome, Report};
use crate::manifest::edit::{State, TableMeta};
use crate::table::check::{self as blocks, TableFlaw};
use crate::table::{BlockCache, TableError, TableId, table_path};
use crate::tree::store::Place;
use crate::tree::version::ObsoleteFiles;
use crate::verified::ranges::TokenRange;
use starling_domain::causality::NodeId;
use starling_domain::key::Token;

/// Checks all tables of `state`.
pub(super) async fn check(dir: &Path, id: NodeId, state: &State, report: &mut Report) {
    let place = Place {
        folder: dir.to_path_buf(),
        id,
        cache: Arc::new(BlockCache::new(0)),
        obsolete: Arc::new(ObsoleteFiles::default()),
    };
    for meta in state.tables.values() {
        report.counts.tables += 1;
        report.counts.table_bytes += meta.bytes;
        table(&place, meta, report).await;
    }
}

async fn table(place: &Place, meta: &TableMeta, report: &mut Report) {
    let path = table_path(&place.folder, TableId(meta.id));
    let table = match place.open(meta).await {
        Ok(live) => live.file.table.clone(),
        Err(error) => {
            // The manifest has closer bounds than the error of a file that cannot be read.
            report.add(lost(error, meta.tokens()));
            return;
        }
    };
    if !table.has_filter() {
        report.add(Finding {
            file: path.clone(),
            offset: None,
            what: "its filter is damaged".to_owned(),
            unverified: None,
            outcome: Outcome::Slows,
        });
    }
    let contents = blocks::check(&table, |flaw| report.add(finding(&path, meta, flaw))).await;
    report.counts.blocks += contents.blocks;
    report.counts.entries += contents.entries;
}

/// Returns the finding for a table that cannot be opened.
fn lost(error: TableError, tokens: TokenRange) -> Finding {
    let damaged = |file, offset, what| Finding {
        file,
        offset,
        what,
        unverified: Some(tokens),
        outcome: Outcome::Heals,
    };
    match error {
        TableError::Missing(path) => damaged(path, None, "it is missing".to_owned()),
        TableError::Foreign { path, found, .. } => {
            let what = format!("it is table {} of folder {:016x}", found.table.0, found.folder.0);
            damaged(path, None, what)
        }
        TableError::Damaged { path, offset, what, .. } => {
            damaged(path, Some(offset), what.to_owned())
        }
        TableError::Version { path, found, known } => Finding {
            file: path,
            offset: None,
            what: format!("it has format version {found}, this release reads {known}"),
            unverified: None,
            outcome: Outcome::RefusesNewer,
        },
        TableError::Unreadable { path, offset, source, .. } => Finding {
            file: path,
            offset: Some(offset),
            what: format!("cannot read it: {source}"),
            unverified: Some(tokens),
            outcome: Outcome::Unreadable,
        },
        // A check writes nothing.
        TableError::Write { path, doing, source } => Finding {
            file: path,
            offset: None,
            what: format!("cannot {doing} it: {source}"),
            unverified: None,
            outcome: Outcome::Unreadable,
        },
    }
}

fn finding(path: &Path, meta: &TableMeta, flaw: TableFlaw) -> Finding {
    let tokens =
        |range: RangeInclusive<Token>| TokenRange { first: *range.start(), last: *range.end() };
    match flaw {
        TableFlaw::Noticed(error) => {
            let unverified = error.unverified().map_or(meta.tokens(), tokens);
            lost(error, unverified)
        }
        TableFlaw::Unnoticed { offset, what } => Finding {
            file: path.to_path_buf(),
            offset: Some(offset),
            what: what.to_owned(),
            unverified: Some(meta.tokens()),
            outcome: Outcome::Unnoticed,
        },
    }
}
