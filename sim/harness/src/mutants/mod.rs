//! Mutants: bugs that are planted in the system, to measure which of them simulated runs find.
//!
//! Each is a line with `mutant("name")` in it. That is false unless the run's plan names the
//! mutant, and always false outside of the simulator. So one build has all of them.

mod hunt;
pub(crate) mod search;
mod table;

pub use hunt::{Hunt, Run};
pub use table::{Effort, Row, Table};

pub use crate::catalog::Mutant;
