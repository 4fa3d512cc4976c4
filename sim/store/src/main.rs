//! `cargo sim …`; see [`starling_sim::cli`].

use std::process::ExitCode;

#[cfg(madsim)]
#[global_allocator]
static ALLOCATOR: starling_world::allocator::Allocator = starling_world::allocator::Allocator;

fn main() -> ExitCode {
    ExitCode::from(starling_sim::cli::main())
}
