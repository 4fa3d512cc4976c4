//! Three scripted tests that show how the store works. Run them with `cargo stories`.
#![cfg(madsim)]

mod gossip;
mod hinted_handoff;
mod partition;
mod searches;
mod store;
