//! Measurements: the quality of failure detectors, the staleness of reads, and the behaviour of a
//! cluster of a thousand nodes.
//!
//! | module | what it measures | command |
//! |---|---|---|
//! | [`detectors`] | failure detectors alone, ours and two others | `cargo sim detectors` |
//! | `large` | a thousand whole nodes without faults | `cargo sim large` |
//! | `staleness` | reads that miss a write when R + W <= N | `cargo sim staleness` |
//! | `regions` | the age of reads in another datacenter | `cargo sim staleness` |
//!
//! The last three exist only in the simulated world. They alone can fail: `large` if the cluster
//! does not form or a node is suspected, `staleness` if a read misses a write although R + W > N,
//! and `regions` if a write is not seen elsewhere within a minute. The promises of the store are
//! checked by `oracle`.

pub mod detectors;
#[cfg(madsim)]
pub mod large;
#[cfg(madsim)]
mod nodes;
#[cfg(madsim)]
pub mod regions;
#[cfg(madsim)]
pub mod staleness;
