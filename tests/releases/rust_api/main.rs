//! Lists what a source tree adds to the public Rust API of its releases, or what it breaks of a
//! list.
//!
//! ```text
//! cargo run -p starling-tests --example rust-api -- SOURCE [LIST]
//! ```
//!
//! Its tests compare today's source with the list of each release.

#[cfg(not(madsim))]
mod compare;
#[cfg(not(madsim))]
mod faults;
#[cfg(not(madsim))]
mod index;
#[cfg(not(madsim))]
mod shape;

#[cfg(not(madsim))]
fn main() -> std::io::Result<()> {
    use std::io::{Error, Write as _};

    let mut arguments = std::env::args_os().skip(1);
    let source = arguments.next().ok_or_else(|| Error::other("usage: rust-api SOURCE [LIST]"))?;
    let index = index::Index::read(source.as_ref());
    let lines = match arguments.next() {
        None => compare::additions(&compare::of_releases(source.as_ref(), "rust-api.txt")?, &index),
        Some(list) => compare::breaks(&std::fs::read_to_string(list)?, &index),
    };
    let text: String = lines.into_iter().map(|line| line + "\n").collect();
    std::io::stdout().write_all(text.as_bytes())
}

/// The source is the same in both worlds, so only the real one builds the parser.
#[cfg(madsim)]
fn main() {}
