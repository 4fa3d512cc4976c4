//! Finds the value of an operation in bytes, whatever protocol or file format they have.

use memchr::memmem::Finder;

use super::messages::forms;

/// A number with fewer digits is in many places by chance.
const DIGITS_MIN: usize = 6;
/// One with fewer digits is not looked for in binary, and has no other digit next to it.
const DIGITS_RARE: usize = 8;

/// A number, with the forms in which programs store it: as text, in base64, or in binary.
pub(super) struct Value {
    pub(super) text: String,
    /// The first is the text.
    forms: Vec<Finder<'static>>,
}

impl Value {
    /// The last long number in the `Debug` text of an operation. That of a compare-and-set is the
    /// one that it writes.
    pub(super) fn of(op: &str) -> Option<Self> {
        let text =
            op.rsplit(|c: char| !c.is_ascii_digit()).find(|word| word.len() >= DIGITS_MIN)?;
        let mut all = vec![text.as_bytes().to_vec()];
        all.extend(forms(text).filter(|form| form != text).map(String::into_bytes));
        if let Ok(number) = text.parse::<u32>()
            && text.len() >= DIGITS_RARE
        {
            // A number of 64 bits has these bytes too.
            all.extend([number.to_le_bytes().to_vec(), number.to_be_bytes().to_vec()]);
        }
        let forms = all.iter().map(|form| Finder::new(form).into_owned()).collect();
        Some(Self { text: text.to_owned(), forms })
    }

    /// Where it is in `bytes`.
    pub(super) fn find(&self, bytes: &[u8]) -> Option<usize> {
        let is_digit = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_digit);
        let stands_alone = |at: &usize| {
            let has_neighbour = is_digit(at.wrapping_sub(1)) || is_digit(at + self.text.len());
            self.text.len() >= DIGITS_RARE || !has_neighbour
        };
        let (text, others) = self.forms.split_first()?;
        let as_text = text.find_iter(bytes).find(stands_alone);
        as_text.or_else(|| others.iter().find_map(|form| form.find(bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_found_as_text_in_base64_and_in_binary() {
        let value = Value::of("Add(641417435)").unwrap();
        let binary = [641_417_435_u64.to_le_bytes(), 641_417_435_u64.to_be_bytes()];
        for bytes in [b"$9\r\n641417435\r\n", &b"\"NjQxNDE3NDM1\""[..], &binary[0], &binary[1]] {
            assert!(value.find(bytes).is_some(), "{bytes:?}");
        }
        assert_eq!(value.find(b"641417436"), None);
    }

    #[test]
    fn a_short_value_is_no_part_of_another_number() {
        let value = Value::of("CompareAndSet { expected: Some(111111), value: 243231 }").unwrap();
        assert_eq!(value.find(b"1767243231 2432310 243231"), Some(19));
        assert!(Value::of("Add(24323)").is_none());
    }
}
