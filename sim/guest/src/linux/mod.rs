//! Guests on Linux.
//!
//! A guest is loaded as the kernel would load it, with its own dynamic linker and libc, into a
//! fixed range of the simulator's address space. So it has its own statics, heap and environment,
//! at the same addresses in every run, and all of that is unmapped when it dies. Each thread is
//! one task of the world, which runs the thread up to its next system call and answers that.
//!
//! A module imports only from its own row and those below it.
//!
//! | modules | hold |
//! |---|---|
//! | `supervisor`, `client`, `job`, `debugger` | what the harness starts or asks for |
//! | `calls` | the table of system calls, which decodes their arguments |
//! | `task`, `fs`, `net`, `ipc` | processes and threads; files; sockets; futexes and System V |
//! | `cpu`, `time` | running guest code, and all that depends on the processor; clocks |
//! | `memory` | the mappings of a process, and checked access to them |

mod calls;
mod client;
#[expect(unsafe_code, reason = "it switches between the simulator and guest code")]
mod cpu;
mod debugger;
mod fs;
mod ipc;
pub(crate) mod job;
#[expect(unsafe_code, reason = "it maps memory and makes references to it")]
mod memory;
mod net;
mod script;
mod supervisor;
mod task;
mod time;

use std::io;
use std::pin::Pin;

use starling_world::system;

pub use calls::CALLS;
pub(crate) use client::perform;
pub use cpu::host_probe;
pub(crate) use script::set_script;
pub(crate) use starling_world::mutant::mutant;
pub(crate) use supervisor::serve;
pub(crate) use task::function::{Function, observe};
pub use task::tally::{FaultyCall, Place, Tally, take_tally};

/// The harness knows this event, and does not blame the program.
const NOT_SIMULATED: &str = "not_simulated";

/// Why a system call has no result.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Error {
    /// The guest gets this error number.
    Errno(i32),
    /// The guest gets this error number for the named feature, which most Linux systems have.
    Withheld(i32, &'static str),
    /// The world cannot do this form of the call, so the run ends.
    Unsupported(String),
}

type Result<T = u64> = std::result::Result<T, Error>;

/// An operation of a trait object that may wait.
type Waiting<'a, T = u64> = Pin<Box<dyn Future<Output = Result<T>> + 'a>>;

/// An operation that need not wait.
fn done<'a, T: 'a>(result: Result<T>) -> Waiting<'a, T> {
    Box::pin(std::future::ready(result))
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::Errno(error.raw_os_error().unwrap_or(libc::EIO))
    }
}

const fn errno<T>(number: i32) -> Result<T> {
    Err(Error::Errno(number))
}

const fn withheld<T>(number: i32, feature: &'static str) -> Result<T> {
    Err(Error::Withheld(number, feature))
}

fn unsupported<T>(form: impl Into<String>) -> Result<T> {
    Err(Error::Unsupported(form.into()))
}

/// Fails with the error `number` unless `is_fine`.
const fn require(is_fine: bool, number: i32) -> Result<()> {
    if is_fine { Ok(()) } else { errno(number) }
}

/// Ends the run with the verdict `harness`: a limit of the simulation or of the host is the cause.
fn give_up(explanation: String) -> ! {
    system::count(NOT_SIMULATED);
    system::fail(explanation)
}
