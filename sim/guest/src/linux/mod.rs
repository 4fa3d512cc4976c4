//! Guests on Linux.
//!
//! A guest is loaded as the kernel would load it, with its own dynamic linker and libc, into a
//! fixed range of the simulator's address space. So it has its own statics, heap and environment,
//! at the same addresses in every run, and all of that is unmapped when it dies. Each thread is
//! one task of the world, which runs the thread up to its next system call and answers that.
//!
//! | module | holds |
//! |---|---|
//! | `cpu` | running guest code; all that depends on the processor. Unsafe |
//! | `memory` | the range of one process, and checked access to it. Unsafe |
//! | `budget` | the limit on the memory of a machine |
//! | `pages` | memory that mappings share. Unsafe |
//! | `function` | calls from one copy of the executable into another. Unsafe |
//! | `executable`, `loader`, `backtrace` | the start of a program; where a thread is |
//! | `supervisor` | the start and the stop of a machine's program |
//! | `machine`, `process`, `thread` | their state, their loops, and how they end |
//! | `schedule`, `spin` | where a thread is preempted, and when it spins |
//! | `descriptor`, `calls` | open files; one module for each family of system calls |
//! | `client` | the guest that performs a client's operations |
//! | `job` | commands beside a machine's program |

mod calls;
mod client;
#[expect(unsafe_code, reason = "it switches between the simulator and guest code")]
mod cpu;
mod fs;
mod ipc;
pub(crate) mod job;
#[expect(unsafe_code, reason = "it maps memory and makes references to it")]
mod memory;
mod net;
mod supervisor;
mod task;
mod time;

use std::io;

pub use calls::CALLS;
pub(crate) use client::perform;
pub(crate) use starling_world::mutant::mutant;
pub(crate) use supervisor::serve;
pub(crate) use task::function::{Function, observe};

/// Why a system call has no result.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Error {
    /// The guest gets this error number.
    Errno(i32),
    /// The world cannot do this form of the call, so the run ends.
    Unsupported(String),
}

type Result<T = u64> = std::result::Result<T, Error>;

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::Errno(error.raw_os_error().unwrap_or(libc::EIO))
    }
}

const fn errno<T>(number: i32) -> Result<T> {
    Err(Error::Errno(number))
}

fn unsupported<T>(form: impl Into<String>) -> Result<T> {
    Err(Error::Unsupported(form.into()))
}

/// Fails with the error `number` unless `is_fine`.
const fn require(is_fine: bool, number: i32) -> Result<()> {
    if is_fine { Ok(()) } else { errno(number) }
}
