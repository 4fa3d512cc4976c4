//! Tests of contexts, objects and minting together.
//!
//! - `history`: random histories of replicas, clients and crashes, checked against a model of sets;
//! - `laws`: laws of merging and encoding over such histories;
//! - `contexts`: [`CausalContext`](super::causality::CausalContext) against a plain set of dots;
//! - `classic`: cases from papers and from bug reports of other stores.

mod classic;
mod contexts;
mod history;
mod laws;
