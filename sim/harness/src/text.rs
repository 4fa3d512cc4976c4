//! Small helpers that turn names and bytes into text for people.

/// What to do when the program was built without the simulated world.
pub const WRONG_BUILD: &str = "\
this program was built without cfg(madsim): there is no simulated world in it.
A cargo alias sets the cfg by `--config build.rustflags`, which RUSTFLAGS or CARGO_ENCODED_RUSTFLAGS in
the environment overrides. Unset them, or add the cfg: RUSTFLAGS=\"$RUSTFLAGS --cfg madsim\" cargo …";

/// The longest text of a message.
#[cfg(madsim)]
pub(crate) const MESSAGE_CHARS_MAX: usize = 600;

/// "a, b and c"; "nothing" for none.
pub fn list(names: &[String]) -> String {
    match names {
        [] => "nothing".to_owned(),
        [only] => only.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// The first `most` characters.
pub(crate) fn shorten(text: &str, most: usize) -> String {
    match text.char_indices().nth(most) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// One line. Each series of bytes that are no text becomes a dot.
#[cfg(madsim)]
pub fn as_text(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(8 * MESSAGE_CHARS_MAX)]);
    let mut letters = Vec::from_iter(text.trim().chars().map(|letter| match letter {
        ' ' | '\t' | '\r' | '\n' => ' ',
        // These would turn the direction of the text.
        '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | char::REPLACEMENT_CHARACTER => '·',
        _ if letter.is_control() => '·',
        _ => letter,
    }));
    letters.dedup_by(|next, last| next == last && [' ', '·'].contains(next));
    shorten(&String::from_iter(letters), MESSAGE_CHARS_MAX)
}
