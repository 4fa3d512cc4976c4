//! Text from users and for them. The node and the simulator share it.
#![forbid(unsafe_code)]

mod decode;
pub mod shell;

pub use decode::{Encoding, TextError, decode, decode_lossy, reader};

/// True for control characters, line and paragraph separators, and characters that change the
/// direction of text.
pub fn misleads(letter: char) -> bool {
    match letter {
        '\u{200e}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => true,
        _ => letter.is_control(),
    }
}
