//! The names of messages. A name leaves out what varies between runs of the same code, such as ids
//! and values.

use crate::text::{as_text, shorten};

pub(crate) const NAME_CHARS_MAX: usize = 100;

/// True if `bytes` begin with a record of TLS.
pub fn is_tls(bytes: &[u8]) -> bool {
    matches!(bytes, [20..=23, 3, 0..=4, ..])
}

/// The method and the path of a `request`.
pub fn without_query(request: &str) -> &str {
    request.split_once('?').map_or(request, |(path, _)| path)
}

/// `text` with a star for each literal in single quotes, and for each id.
pub fn name_of(text: &str) -> String {
    // Two quotes in a row stand for one within a literal.
    let text = as_text(text.as_bytes()).replace("''", "");
    let bare = Vec::from_iter(text.split('\'').step_by(2)).join("*");
    shorten(&masked(&bare), NAME_CHARS_MAX)
}

/// `text` with a star for each word with a digit. The version of an API stays.
pub(crate) fn masked(text: &str) -> String {
    let is_letter = |c: char| c.is_alphanumeric() || "-_".contains(c);
    let mut masked = String::new();
    for piece in text.split_inclusive(|c| !is_letter(c)) {
        let word = piece.trim_end_matches(|c| !is_letter(c));
        let is_version = word.len() == 2 && word.starts_with('v') && masked.ends_with('/');
        masked += if word.contains(char::is_numeric) && !is_version { "*" } else { word };
        masked += &piece[word.len()..];
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_no_ids_or_values() {
        assert_eq!(name_of("GET /v1/orders/0a1b-cdef-77/items"), "GET /v1/orders/*/items");
        assert_eq!(name_of("SET a = 'it''s',\n b = -1.5"), "SET a = *, b = *.*");
    }
}
