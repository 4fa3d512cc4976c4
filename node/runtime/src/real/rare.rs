//! Rare paths for the simulator. In the real world they are as rare as they are.

/// True if this run takes the path `name` although nothing asks for it: a batch ends early, a cache
/// misses. Only for what is right at any time, but seldom happens. In production this is always
/// false, and the compiler removes it.
///
/// `FoundationDB` calls this "buggify". Starling's are declared in `node/domain/src/event/rare.rs`.
#[inline(always)]
pub const fn path(_name: &'static str) -> bool {
    false
}

/// Waits a moment if this run does so at the place `name`, so that other tasks get in between. In
/// production it never waits.
#[inline(always)]
pub async fn pause(_name: &'static str) {}

/// A random number that is the same throughout a run, if the run has switched `name` on. In
/// production there is none.
#[doc(hidden)]
#[inline(always)]
pub const fn knob(_name: &'static str) -> Option<u32> {
    None
}
