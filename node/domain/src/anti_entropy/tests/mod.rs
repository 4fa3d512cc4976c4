//! Tests of trees, builds, the schedule, and exchanges between two replicas in memory.

mod building;
mod exchanges;
mod figures;
mod replica;
mod trees;
mod turns;
