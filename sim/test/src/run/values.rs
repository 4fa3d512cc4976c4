//! The texts that stand for the numbers of a model, and the meaning of results.
//!
//! A value is its number, and perhaps a dash and letters. These follow from the seed and the
//! number, so a plan stays small, and a read shows any damage.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::Value;
use starling_harness::dice::Dice;

/// What a result should have been.
pub(super) type Decoded<T> = Result<T, &'static str>;

/// The values of one run.
#[derive(Clone, Copy)]
pub(super) struct Values {
    pub(super) seed: u64,
    pub(super) bytes_max: Option<u64>,
    pub(super) is_base64: bool,
    /// Numbers from here on get no letters. Probes write them before a branch has its seed.
    pub(super) bare_from: u64,
}

impl Values {
    /// A key or an owner, as it travels.
    pub(super) fn name(self, text: impl ToString) -> String {
        if self.is_base64 { BASE64.encode(text.to_string()) } else { text.to_string() }
    }

    pub(super) fn text(self, number: u64) -> String {
        self.name(self.plain(number))
    }

    fn plain(self, number: u64) -> String {
        let (mut text, dice) = (number.to_string(), Dice::new(self.seed));
        let Some(most) = self.bytes_max.filter(|_| number < self.bare_from) else { return text };
        let (mut of_run, mut own) = (dice.stream("sizes", 0, 0), dice.stream("value", 0, number));
        let most = if of_run.chance(40) { most } else { of_run.magnitude(1, most) };
        let len = if own.chance(10) { most } else { own.magnitude(1, most) } as usize;
        // A linear congruential generator (Knuth's MMIX) is quick enough for megabytes.
        let mut state = own.within(0, u64::MAX >> 1);
        let letters = std::iter::repeat_with(|| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            char::from(b'a' + (state >> 56) as u8 % 26)
        });
        text.extend(std::iter::once('-').chain(letters).take(len.saturating_sub(text.len())));
        text
    }

    /// The text of a scalar. `None`: there is nothing.
    fn scalar(self, result: &Value) -> Decoded<Option<String>> {
        let text = match result {
            Value::Null => return Ok(None),
            Value::Number(number) => number.to_string(),
            Value::String(text) if self.is_base64 => {
                String::from_utf8_lossy(&BASE64.decode(text).map_err(|_| "base64")?).into_owned()
            }
            Value::String(text) => text.clone(),
            Value::Bool(_) | Value::Array(_) | Value::Object(_) => {
                return Err("a text, a number or null (for HTTP, `result` points to it)");
            }
        };
        Ok(Some(text).filter(|text| !text.is_empty()))
    }

    /// The number of a value. `None`: there is no value.
    pub(super) fn value(self, result: &Value) -> Decoded<Option<u64>> {
        let Some(text) = self.scalar(result)? else { return Ok(None) };
        let number = text.split('-').next().and_then(|digits| digits.parse().ok());
        number
            .filter(|number| self.plain(*number) == text)
            .map(Some)
            .ok_or("a value as it was written")
    }

    /// The offsets and values in a read of a log.
    pub(super) fn records(self, result: &Value) -> Decoded<Vec<(u64, u64)>> {
        const WANTED: &str =
            "an array of records, each [offset, value] or an object with those keys";
        let record = |item: &Value| {
            let part = |at: usize, name: &str| item.get(at).or(item.get(name)).ok_or(WANTED);
            Ok((offset(part(0, "offset")?)?, self.value(part(1, "value")?)?.ok_or(WANTED)?))
        };
        if result.is_null() {
            Ok(Vec::new())
        } else {
            result.as_array().ok_or(WANTED)?.iter().map(record).collect()
        }
    }

    /// The numbers of the values in an array, or in a text with spaces or commas between them.
    pub(super) fn all<C: FromIterator<u64>>(self, result: &Value) -> Decoded<C> {
        let one = |item: &Value| self.value(item).transpose();
        if let Value::String(text) = result {
            let words = text.split(|c: char| c == ',' || c.is_whitespace());
            return words.filter_map(|word| one(&word.into())).collect();
        } else if result.is_object() {
            return Err("an array (for HTTP, `result` points to it)");
        }
        result
            .as_array()
            .map_or(std::slice::from_ref(result), Vec::as_slice)
            .iter()
            .filter_map(one)
            .collect()
    }
}

/// A count or a token. Nothing counts as 0.
pub(super) fn number(result: &Value) -> Decoded<u64> {
    let nothing = (result.is_null() || *result == "" || *result == false).then_some(0);
    let whole = || {
        result.as_f64().filter(|real| *real >= 0.0 && real.fract() == 0.0).map(|real| real as u64)
    };
    let number =
        result.as_u64().or_else(whole).or_else(|| result.as_str()?.parse().ok()).or(nothing);
    number.ok_or("a whole number from 0 on (for HTTP, `result` points to it)")
}

pub(super) fn offset(result: &Value) -> Decoded<u64> {
    let is_there = result.is_number() || result.as_str().is_some_and(|text| !text.is_empty());
    number(result)
        .ok()
        .filter(|_| is_there)
        .ok_or("an offset: a whole number from 0 on (for HTTP, `result` points to it)")
}

/// Whether a compare-and-set or an acquisition has succeeded.
pub(super) fn success(result: &Value) -> Decoded<bool> {
    let is_true = *result == true || *result == "OK";
    if is_true {
        Ok(true)
    } else {
        number(result).map(|number| number > 0).map_err(|_| "true or false")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn seeds_vary_the_sizes_up_to_the_limit() {
        let largest = |seed| {
            let values =
                Values { seed, bare_from: u64::MAX, bytes_max: Some(5_000), is_base64: false };
            (1..50).map(|number| values.text(number).len()).max().unwrap()
        };
        let sizes: BTreeSet<usize> = (0..20).map(largest).collect();
        assert!(sizes.first() < Some(&100) && sizes.last() == Some(&5_000), "{sizes:?}");
    }

    #[test]
    fn a_value_is_read_back_unless_it_is_damaged() {
        for (seed, number) in (0..10).zip(100..) {
            let values = Values {
                seed,
                bare_from: u64::MAX,
                bytes_max: Some(5_000),
                is_base64: seed % 2 == 0,
            };
            assert_eq!(values.value(&values.text(number).into()), Ok(Some(number)));
            let mut text = values.plain(number);
            text.pop();
            for damaged in [text.clone(), text + "\0"] {
                assert_ne!(values.value(&values.name(damaged).into()), Ok(Some(number)));
            }
        }
    }
}
