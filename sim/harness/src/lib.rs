//! Deterministic simulation testing for Rust services: seeded faults, replay, shrinking, reports.
//!
//! A service gets its sockets, timers, files and random numbers from `starling-runtime`. A test
//! describes its processes, its clients and what must hold:
//!
//! ```no_run
//! use starling_harness::register::{Op, Register, Response};
//! use starling_harness::{Fault, Faults, Outcome, Sim, linearizable};
//! # mod db { pub async fn main(_: starling_harness::Server) {} }
//! # async fn call(_: &str, _: Op) -> Outcome<Response> { Outcome::Failed }
//!
//! #[starling_harness::test(seeds = 200)]
//! fn writes_survive(sim: &mut Sim) {
//!     sim.role("db", 1..=3, db::main).ready_on(6379);
//!     sim.clients(4, Op::draw, async |op: Op| call("db:6379", op).await);
//!     sim.faults(Faults::usual().on("db", Fault::DiskFull));
//!     sim.check(linearizable(Register::default()).by_key(Op::key));
//! }
//! ```
//!
//! A [scripted test](Sim::script) chooses its faults itself.
//!
//! The guide is `sim/docs/your-system.md`.
//!
//! # Layers
//!
//! ```text
//! seed ──draw──> Plan ──run──> evidence ──checks──> Report ──sweep──> Summary
//! ```
//!
//! A module imports only from the rows above its own. `tests/tidy.rs` checks that.
//!
//! | modules | what they are |
//! |---|---|
//! | [`dice`], [`machine`], `catalog` | seeded RNGs; the names of machines, invariants, mutants |
//! | `secrets` | masks the values of the user's variables |
//! | `text`, `program_output`, [`output`], `confinement` | words, printing, a hook for sandboxes |
//! | [`effect`], `host`, [`twins`] | what faults did; the real machine; the determinism check |
//! | [`plan`] | the parts that all plans have: machines, links, faults |
//! | [`report`] | the result of one run |
//! | [`page`] | the page that explains it |
//! | `summary` | the results of many runs |
//! | [`subject`] | what the harness needs of a system. `Sim` is one; Starling is another |
//! | `run` | the driver: machines, supervision, fault injection (simulated world only) |
//! | [`sweep`] | many runs, one process each |
//! | `runner` | runs the plans of a subject for a search |
//! | `corpus` | the rules for regression plans and known failures |
//! | [`shrink`], `causality`, `explore`, [`mutants`] | the searches |
//! | [`cli`], `system` | parses commands and prints results; [`Sim`], a ready-made subject |
//! | `linearizability`, `models` | operations and their checks, such as [`register`], [`queue`] |
//! | [`testing`] | the commands as a `#[test]` |
#![deny(unsafe_code)]

mod catalog;
mod causality;
pub mod cli;
mod confinement;
mod corpus;
pub mod dice;
pub mod effect;
mod explore;
#[doc(hidden)]
pub mod host;
mod linearizability;
pub mod machine;
mod models;
pub mod mutants;
pub mod output;
pub mod page;
pub mod plan;
mod program_output;
pub mod report;
#[cfg(madsim)]
pub mod run;
mod runner;
mod secrets;
pub mod shrink;
pub mod subject;
mod summary;
pub mod sweep;
mod sync;
#[cfg_attr(not(madsim), expect(dead_code, reason = "only simulated runs use all of it"))]
mod system;
pub mod testing;
mod text;
pub mod twins;

pub use dice::Die as Rng;
pub use linearizability::{Linearizable, Model, linearizable, register};
pub use models::{counter, lock, log, queue, set, transactions};
pub use plan::rows::Fault;
pub use starling_macros::test;
pub use system::describe::Sim;
pub use system::describe::check::{Call, Check, Checked, Outcome, Violation, invariant};
pub use system::describe::clients::{Client, Clients, client};
pub use system::describe::control::{Control, ScriptResult};
pub use system::describe::faults::Faults;
pub use system::describe::orders::{Injected, NamedFault, When};
pub use system::describe::role::{Count, Role, Server};
pub use system::draw::script::Script;

/// The real files that a run reads.
#[doc(hidden)]
pub mod inputs {
    pub use crate::host::inputs::{Digests, note_file, note_folder, note_timed_work};
    pub use crate::report::recording::read_by;
}

/// What `starling-test` needs beyond the public interface.
#[doc(hidden)]
pub mod internal {
    pub use crate::cli::gdb::debug_with;
    pub use crate::cli::record::{Recording, record};
    pub use crate::confinement::{allows as runs_can_read, confine_runs};
    pub use crate::output::plain;
    pub use crate::plan::aim::Aim;
    pub use crate::plan::date::Date;
    pub use crate::plan::step::{Class, Step, grpc_status};
    pub use crate::program_output::{is_stack_frame, severity};
    pub use crate::report::damage::Damage;
    pub use crate::report::finding::Attempted;
    pub use crate::report::steps::{Effect, Medium};
    #[cfg(madsim)]
    pub use crate::run::decode::names::{is_tls, name_of, without_query};
    #[cfg(madsim)]
    pub use crate::run::decode::{Detector, Frame, FrameKind, Heading, Next, Protocol, frames_of};
    #[cfg(madsim)]
    pub use crate::run::trial::{only_fault, pause_faults};
    pub use crate::secrets::{SECRET_BYTES_MIN, hide_values};
    pub use crate::summary::tolerated::KnownFailure;
    pub use crate::sweep::watch::tell_early;
    pub use crate::sync::lock;
    pub use crate::system::describe::clients::explain;
    pub use crate::system::describe::control::{AnyScript, Command, with_causes};
    pub use crate::system::describe::job::Job;
    pub use crate::system::describe::recovery::{FIRST_PROBE, Latest, Recovery};
    pub use crate::system::describe::role::{FileSystem, Prepared};
    pub use crate::system::describe::role::{address_of, check_name};
    pub use crate::system::describe::stated::{Demand, Stated};
    pub use crate::system::draw::aims::aimed_faults;
    #[cfg(madsim)]
    pub use crate::system::run::director::{End, Line, ScriptTarget, ShownMessage, execute, play};
    #[cfg(madsim)]
    pub use crate::system::run::orchestrator::{
        is_disturbed, is_out_of_rotation, note_disturbance,
    };
    #[cfg(madsim)]
    pub use crate::text::as_text;
}

/// Runs the command line for the simulation that `describe` sets up. For a program; a test uses
/// [`macro@test`].
pub fn main(describe: impl FnOnce(&mut Sim)) -> std::process::ExitCode {
    host::launch::restart_with_usual_layout();
    cli::main(&Sim::described(describe)).into()
}
