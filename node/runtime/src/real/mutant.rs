//! Mutants for the simulator. In the real world there are none.

/// True if the simulator has switched on the mutant `name`: a bug that is planted to see whether a
/// simulated run finds it. In production this is always false, and the compiler removes it.
///
/// If you read a line with a mutant, leave the mutant out: `a && !mutant("…")` means `a`. If you
/// change such a line, keep the mutant if it is easy. If not, remove it here and in
/// `sim/store/src/mutants/list.rs`. A test compares the two.
#[inline(always)]
pub const fn mutant(_name: &'static str) -> bool {
    false
}
