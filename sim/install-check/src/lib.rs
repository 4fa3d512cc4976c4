//! Ends a `cargo install` of `starling-test` or `starling-sim` whose program could not simulate.
//!
//! The build script does all the work. The programs' own build scripts would run after nearly all
//! dependencies, since cargo begins with the crates on which the most others depend. So the
//! programs add this crate below `starling-events`, by its feature `install-check`.
