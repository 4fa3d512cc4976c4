//! Reads text files as editors save them, and names the characters that word processors put in.

use std::io::{self, Read as _};
use std::path::Path;

use starling_guest::host_files;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// The text of a file in UTF-8, or in UTF-16 with its mark. Lines end with `\n`.
pub(super) fn read(path: &Path) -> io::Result<String> {
    read_from(host_files::open(path)?)
}

/// The same for an open `file`.
pub(super) fn read_from(file: std::fs::File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    let text = starling_text::decode_lossy(&bytes).map_err(io::Error::other)?;
    if text.contains('\0') {
        return Err(io::Error::other("it has zero bytes: save it as text in UTF-8"));
    }
    Ok(text.trim_end_matches('\x1a').replace("\r\n", "\n").replace('\r', "\n"))
}

/// Advice on the first character of `text` that only looks like syntax.
pub(super) fn look_alike(text: &str) -> Option<String> {
    let before = std::iter::once(' ').chain(text.chars());
    let (letter, what, advice) =
        before.zip(text.char_indices()).find_map(|(before, (at, letter))| {
            let is_prose =
                || text[at..].chars().nth(1) == Some(' ') && !text[..at].trim_end().is_empty();
            let begins_word = !before.is_alphanumeric();
            let (what, advice) = match letter {
                // Emoji and many scripts have such characters within their words.
                _ if !before.is_ascii() => return None,
                '“' | '”' | '„' | '‘' | '’' if begins_word => {
                    ("a curly quote", "type a straight one")
                }
                '–' | '—' | '−' if begins_word && !is_prose() => {
                    ("a long dash", "type - or --")
                }
                '：' | '，' => ("a full-width sign", "type the plain one"),
                '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
                    ("an invisible character", "remove it")
                }
                _ if letter.is_whitespace() && !letter.is_ascii() => {
                    ("a special space", "type a plain one")
                }
                _ => return None,
            };
            Some((letter, what, advice))
        })?;
    let code = u32::from(letter);
    Some(format!("it has {what} (U+{code:04X}): {advice}. If you mean it, put the value in quotes"))
}

/// A likely reason why a line is no YAML.
pub(super) fn suspicion(line: &str) -> Option<String> {
    let content = line.split(" #").next().unwrap_or_default().trim_start();
    let key_len = content.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(0);
    let after_key = if key_len > 0 { &content[key_len..] } else { "" };
    let advice = if content.is_empty() || content.starts_with('#') {
        return None;
    } else if content.starts_with("```") {
        "remove this Markdown fence"
    } else if line[..line.len() - line.trim_start().len()].contains('\t') {
        "indent with spaces, not with tabs"
    } else if after_key.len() > 1 && after_key.starts_with(':') && !after_key.starts_with(": ") {
        "put a space after the colon"
    } else if after_key.trim_start().starts_with('=') {
        "write `key: value`, not `key = value`"
    } else {
        return look_alike(line.split(" #").next().unwrap_or_default());
    };
    Some(advice.to_owned())
}

/// `text` for a terminal: control characters are escaped, and a long text is cut.
pub(crate) fn shown(text: &str) -> String {
    const LETTERS_MAX: usize = 400;
    let escaped =
        |c: char| if c.is_control() { c.escape_default().collect() } else { c.to_string() };
    let more = text.chars().nth(LETTERS_MAX).map(|_| "…".to_owned());
    text.chars().take(LETTERS_MAX).map(escaped).chain(more).collect()
}
