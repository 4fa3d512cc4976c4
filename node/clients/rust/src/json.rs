//! Conversion between JSON text and values, which fails where it would change the data.
//!
//! A node stores any JSON text. [`Value`] holds less: 64-bit numbers, valid Unicode, and 127 levels
//! of nesting. serde_json rounds other numbers silently, so they are checked here.

use serde::Serialize;
use serde_json::{Number, Value};

use crate::Error;
use crate::finite::Finite;

/// serde_json replaces an object that has this field by the field's content.
const RESERVED_FIELD: &str = "\"$serde_json::private::RawValue\"";

/// Parses `text`. The error says what a [`Value`] cannot hold.
pub(crate) fn decode(text: &str) -> Result<Value, String> {
    if text.split(RESERVED_FIELD).skip(1).any(|rest| rest.trim_start().starts_with(':')) {
        return Err(format!("serde_json reserves the field name {RESERVED_FIELD}"));
    }
    let value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    match numbers(text).find(|number| !is_exact(number)) {
        Some(number) => Err(format!("the number {number:.40} does not fit in 64 bits")),
        None => Ok(value),
    }
}

/// Serializes `value`, if [`decode`] can read it again.
pub(crate) fn encode(value: &impl Serialize) -> Result<String, Error> {
    let text = value.serialize(Finite).and_then(|()| serde_json::to_string(value));
    let text = text.map_err(|error| Error::Invalid(format!("the value is no JSON: {error}")))?;
    decode(&text).map_err(|why| {
        Error::Invalid(format!("get could not read this value again ({why}): use put_raw"))
    })?;
    Ok(text)
}

/// Returns the number literals of valid JSON.
fn numbers(text: &str) -> impl Iterator<Item = &str> {
    let (mut in_string, mut is_escaped) = (false, false);
    let is_separator = move |letter: char| {
        in_string ^= letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        in_string || !matches!(letter, '0'..='9' | '-' | '+' | '.' | 'e' | 'E')
    };
    // `true` and `false` end with an `e`.
    text.split(is_separator).filter(|word| !matches!(*word, "" | "e"))
}

/// True if parsing and printing `literal` gives the same number.
fn is_exact(literal: &str) -> bool {
    let Ok(number) = literal.parse::<Number>() else { return false };
    let printed = number.to_string();
    let is_float = literal.contains(['.', 'e', 'E']) || literal == "-0";
    // Rounding to the nearest float cannot change the exponent and keep the digits.
    printed == literal || is_float && significant_digits(&printed) == significant_digits(literal)
}

fn significant_digits(literal: &str) -> String {
    let mantissa = literal.split(['e', 'E']).next().unwrap_or_default();
    mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
}
