//! Three scripts for the store as any user would write them, with [`starling_harness::Sim`]. They
//! have none of the store's checks, but `explore` can add each fault at each of their steps.

mod gossip;
mod hinted_handoff;
mod partition;
mod store;
