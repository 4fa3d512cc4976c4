//! Masks the values of the user's variables in all that a run tells, as CI systems do in logs.
//!
//! Programs get the true values. A value is replaced by `${NAME}` where output and messages become
//! text. Checks need the true responses, so the free text of their report and its page is masked
//! when the run has ended. A value is found as it is, percent-encoded or escaped for JSON, and also
//! where the text was cut within it. A program that encodes it otherwise shows it.

use std::cmp::Reverse;
use std::fmt::Write as _;
use std::sync::OnceLock;

use serde_json::Value;

/// A shorter value, such as a port or `true`, is in too much other text.
pub const SECRET_BYTES_MIN: usize = 6;

/// One way in which a value may be written.
struct Spelling {
    text: String,
    /// What is shown in its place.
    mask: String,
}

/// The longest first, since one value may be a part of another.
static SPELLINGS: OnceLock<Vec<Spelling>> = OnceLock::new();

/// Masks these values for the rest of the process. Each comes after the name of its variable.
pub fn hide_values(variables: &[(String, String)]) {
    SPELLINGS.get_or_init(|| spellings(variables));
}

/// `text` without the hidden values.
pub(crate) fn masked(text: String) -> String {
    replace(SPELLINGS.get().map_or(&[], Vec::as_slice), text)
}

fn spellings(variables: &[(String, String)]) -> Vec<Spelling> {
    let mut all = Vec::new();
    for (name, value) in variables {
        let quoted = Value::from(value.as_str()).to_string();
        let mut texts = vec![quoted[1..quoted.len() - 1].to_owned(), percent_encoded(value)];
        // Output is read line by line, and a private key has many.
        texts.extend(value.lines().map(|line| line.trim().to_owned()));
        texts.sort();
        texts.dedup();
        for text in texts {
            if text.len() >= SECRET_BYTES_MIN && value.len() >= SECRET_BYTES_MIN {
                all.push(Spelling { text, mask: format!("${{{name}}}") });
            }
        }
    }
    all.sort_by_key(|spelling| Reverse(spelling.text.len()));
    all
}

fn percent_encoded(text: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(byte.into());
        } else {
            write!(encoded, "%{byte:02X}").expect("a string takes all text");
        }
    }
    encoded
}

fn replace(spellings: &[Spelling], mut text: String) -> String {
    for Spelling { text: secret, mask } in spellings {
        let start = secret.char_indices().map(|(at, _)| at).find(|at| *at >= SECRET_BYTES_MIN);
        let start = &secret[..start.unwrap_or(secret.len())];
        let mut from = 0;
        while let Some(found) = text[from..].find(start) {
            let at = from + found;
            let same = text[at..].chars().zip(secret.chars()).take_while(|(a, b)| a == b);
            let end = at + same.map(|(letter, _)| letter.len_utf8()).sum::<usize>();
            if end - at == secret.len() || text[end..].starts_with('…') {
                text.replace_range(at..end, mask);
                from = at + mask.len();
            } else {
                from = at + start.chars().next().map_or(1, char::len_utf8);
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_found_in_each_spelling_and_where_it_is_cut() {
        let variables =
            [("KEY", "top \"secret\"/é"), ("PEM", "first line\nsecond line"), ("N", "8080")];
        let spellings = spellings(&variables.map(|(name, value)| (name.into(), value.into())));
        for (text, expected) in [
            ("a top \"secret\"/é, top \"secret\"/é", "a ${KEY}, ${KEY}"),
            (r#"{"key":"top \"secret\"/é"}"#, r#"{"key":"${KEY}"}"#),
            ("GET /?key=top%20%22secret%22%2F%C3%A9", "GET /?key=${KEY}"),
            ("cut: top \"sec…", "cut: ${KEY}…"),
            ("> second line", "> ${PEM}"),
            ("top \"second\" at 8080", "top \"second\" at 8080"),
        ] {
            assert_eq!(replace(&spellings, text.to_owned()), expected);
        }
    }
}
