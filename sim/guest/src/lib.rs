//! Runs unmodified programs, with their dependencies, under [`starling_harness`].
//!
//! A *guest* is a program whose system calls the simulated world answers. It keeps its own tokio,
//! threads, files and C libraries, and gets seeded faults, replay, shrinking and reports.
//!
//! ```no_run
//! use starling_guest::{Guests as _, Program};
//! use starling_harness::register::{Op, Register, Response};
//! use starling_harness::{Outcome, Sim, linearizable};
//! # mod app { pub fn main() {} }
//!
//! async fn call(op: Op) -> Outcome<Response> {
//!     // Any tokio client, such as reqwest, calls http://app:8080.
//! #   Outcome::Failed
//! }
//!
//! #[starling_harness::test(seeds = 200)]
//! fn writes_survive(sim: &mut Sim) {
//!     sim.program("db", 1, |_| Program::new("/usr/bin/valkey-server")).ready_on(6379);
//!     sim.program("app", 2, |_| Program::call(app::main).env("DB", "db:6379")).ready_on(8080);
//!     sim.tokio_clients(4, Op::draw, call);
//!     sim.check(linearizable(Register::default()).by_key(Op::key));
//! }
//! ```
//!
//! Guests run on Linux 5.11 or later, on x86-64, with glibc 2.34 or later. Elsewhere the crate
//! builds, and a run says so. It is no security sandbox. The guide is `sim/docs/guests.md`.
#![deny(unsafe_code)]

#[doc(hidden)]
pub mod host_files;
#[doc(hidden)]
pub mod internal;
#[cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
mod linux;
#[cfg(not(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu")))]
#[path = "unsupported.rs"]
mod platform;
mod program;
mod root;

use std::borrow::BorrowMut;
use std::fmt::Debug;
use std::future::Future;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starling_harness::{Clients, Control, Count, Outcome, Rng, Role, ScriptResult, Server, Sim};

#[cfg(all(madsim, target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]
use linux as platform;
#[doc(hidden)]
pub use platform::CALLS;
pub use program::Program;

/// Adds guests to a [`Sim`].
pub trait Guests {
    /// Adds machines that run a program, as [`Sim::role`] does. `program` is called for each start.
    ///
    /// The program starts in `/data`, on the disk of its machine. It is stopped with SIGTERM, and
    /// killed if it is still there ten seconds later.
    fn program(
        &mut self,
        name: &str,
        count: impl Into<Count>,
        program: impl Fn(&Server) -> Program + Send + Sync + 'static,
    ) -> &mut Role;

    /// Adds the clients, as [`Sim::clients`] does. Each is a guest that runs `call` on a tokio
    /// runtime. It has its own statics, so one of them can hold its connections.
    fn tokio_clients<Op, R, F>(
        &mut self,
        count: impl Into<Count>,
        draw: impl Fn(&mut Rng) -> Op + Send + Sync + 'static,
        call: fn(Op) -> F,
    ) -> &mut Clients
    where
        Op: Data,
        R: Data,
        F: Future<Output = Outcome<R>> + 'static;

    /// Sets the script, as [`Sim::script`] does. It is a guest with a tokio runtime, so it can use
    /// any client library. It shares no memory with the test, and so must capture no variable.
    fn tokio_script(&mut self, script: impl AsyncFn(Control) -> ScriptResult + Copy + 'static)
    where
        Self: BorrowMut<Sim>,
    {
        const fn check<S>(_: &S) {
            const { assert!(size_of::<S>() == 0, "a guest's script must capture no variable") };
        }
        check(&script);
        platform::set_script(self.borrow_mut(), script);
    }
}

impl Guests for Sim {
    fn program(
        &mut self,
        name: &str,
        count: impl Into<Count>,
        program: impl Fn(&Server) -> Program + Send + Sync + 'static,
    ) -> &mut Role {
        let program = std::sync::Arc::new(program);
        let process = move |server| {
            let program = std::sync::Arc::clone(&program);
            async move { platform::serve(program(&server)).await }
        };
        self.role(name, count, process).stops_itself()
    }

    fn tokio_clients<Op, R, F>(
        &mut self,
        count: impl Into<Count>,
        draw: impl Fn(&mut Rng) -> Op + Send + Sync + 'static,
        call: fn(Op) -> F,
    ) -> &mut Clients
    where
        Op: Data,
        R: Data,
        F: Future<Output = Outcome<R>> + 'static,
    {
        self.clients(count, draw, move |op| platform::perform(call, op))
    }
}

/// A value that can pass between a guest and the test. It does so as JSON.
pub trait Data: Serialize + DeserializeOwned + Debug + Send + Sync + 'static {}

impl<T: Serialize + DeserializeOwned + Debug + Send + Sync + 'static> Data for T {}

/// Shows `value` to [`Sim::always`] and [`Sim::sometimes`]. For a client, or for the function of
/// [`Program::call`]. Outside of a guest it does nothing.
pub fn observe<T: Data>(value: &T) {
    platform::observe(value);
}

/// True if this run has switched on the [mutant](Sim::mutant) `name`. For the function that makes a
/// [`Program`], which can then give it a wrong setting. In a guest it is false.
pub fn mutant(name: &'static str) -> bool {
    platform::mutant(name)
}
