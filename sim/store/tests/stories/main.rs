//! Scripted tests that show how the store works. Run them with `cargo stories`.
//!
//! Each file tells of some sections of `node/docs/architecture.md`. A story runs production nodes
//! under the store's oracle, and must fail with its mutant. In its snapshot, the lines of the
//! script begin at the margin, and messages and events of nodes are indented. The nodes have
//! `replication.sloppy`, so that fallbacks count unless a request is `strict`.
#![cfg(madsim)]

mod anti_entropy;
mod buckets;
mod explored;
mod found;
mod gossip;
mod hinted_handoff;
mod reads;
mod ring;
mod storage;
mod tombstones;
mod versioning;
mod writes;

const SECOND: std::time::Duration = std::time::Duration::from_secs(1);
