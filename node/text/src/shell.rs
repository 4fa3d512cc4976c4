//! Shell quoting for the commands that messages suggest.

use std::fmt::Write as _;

use super::misleads;

/// Quotes `text` so that a shell reads it as one literal word.
///
/// A terminal acts on control characters even inside quotes. Text that has some is written as
/// `$'…'` with octal escapes. Quotes are escaped that way too, so a shell without `$'…'` still
/// sees one word and runs nothing.
pub fn quote(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:,@+=".contains(letter);
    // zsh expands a leading `=`.
    if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) {
        return text.to_owned();
    }
    if !text.contains(misleads) {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    let mut quoted = String::from("$'");
    for letter in text.chars() {
        if misleads(letter) || matches!(letter, '\'' | '\\' | '!') {
            for byte in letter.encode_utf8(&mut [0; 4]).bytes() {
                let _infallible = write!(quoted, "\\{byte:03o}");
            }
        } else {
            quoted.push(letter);
        }
    }
    quoted + "'"
}
