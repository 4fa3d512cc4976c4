//! Machines, processes and threads: how they start, take turns, get signals and end.

pub(crate) mod backtrace;
pub(crate) mod budget;
pub(crate) mod children;
pub(crate) mod credentials;
pub(crate) mod executable;
#[expect(unsafe_code, reason = "it calls functions by their addresses")]
pub(crate) mod function;
pub(crate) mod groups;
mod image;
pub(crate) mod limits;
pub(crate) mod loader;
pub(crate) mod machine;
pub(crate) mod output;
pub(crate) mod priorities;
pub(crate) mod process;
pub(crate) mod refusals;
pub(crate) mod schedule;
pub(crate) mod signals;
pub(crate) mod spin;
pub(crate) mod state;
pub(crate) mod stopwatch;
pub(crate) mod tally;
pub(crate) mod thread;
pub(crate) mod timers;
mod turns;
