//! What surrounds a word that was pasted.

/// True for characters without width that come along with text copied from a web page.
pub fn is_invisible(letter: char) -> bool {
    matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' | '\u{ad}')
}

/// Removes the whitespace, invisible characters and quotes around a pasted secret or token.
pub fn unquoted(text: &str) -> &str {
    let is_quote = |letter| matches!(letter, '"' | '\'' | '`' | '“' | '”' | '‘' | '’');
    text.trim_matches(|c: char| c.is_whitespace() || c == '\0' || is_invisible(c) || is_quote(c))
}
