//! System calls: the thin layer between a guest's registers and the subsystems.
//!
//! [`table`] gives each argument of each call a type of [`arguments`] or of [`flags`], which
//! decodes and prints it. The other modules answer the calls that need more than a line there.

mod arguments;
mod contents;
mod copies;
mod descriptors;
mod entry;
mod flags;
mod mappings;
mod messages;
mod option_names;
mod poll;
mod probes;
mod processes;
mod sockets;
mod system;
mod table;
mod threads;
mod time;
mod transfer;
mod users;
mod vocabulary;

use crate::linux::task::machine::Run;

pub use table::CALLS;
pub(crate) use table::{current, name};

/// How each thread of a machine runs.
pub(crate) const RUN: Run = |t| Box::pin(entry::run(t));
