//! `cargo sim …`; see [`starling_sim::cli`].

use std::process::ExitCode;

#[cfg(madsim)]
#[global_allocator]
static ALLOCATOR: starling_world::allocator::Allocator = starling_world::allocator::Allocator;

fn main() -> ExitCode {
    if !cfg!(debug_assertions) {
        eprintln!(
            "warning: built without debug assertions, so runs do not check those of the node. \
             Add `-C debug-assertions` to RUSTFLAGS"
        );
    }
    ExitCode::from(starling_sim::cli::main())
}
