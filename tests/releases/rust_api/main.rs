//! Lists the public Rust API of a source tree, or what the tree breaks of such a list.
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
    let text = match arguments.next() {
        None => compare::list(&index),
        Some(list) => {
            let breaks = compare::breaks(&std::fs::read_to_string(list)?, &index);
            breaks.into_iter().map(|line| line + "\n").collect()
        }
    };
    std::io::stdout().write_all(text.as_bytes())
}

/// The source is the same in both worlds, so only the real one builds the parser.
#[cfg(madsim)]
fn main() {}
