//! Small helpers for the words of a page.

use crate::effect::Effect;

/// A moment for people: "12.402 s".
pub fn seconds(at_ns: u64) -> String {
    format!("{}.{:03} s", at_ns / 1_000_000_000, at_ns % 1_000_000_000 / 1_000_000)
}

/// The first sentence, with a capital letter, and the others. Data in braces is no part of a
/// sentence.
pub fn split(text: &str) -> (String, Vec<String>) {
    let (head, data) = match text.lines().next().and_then(|line| line.find(": {")) {
        Some(at) => (&text[..at], Some(text[at + 2..].to_owned())),
        None => (text, None),
    };
    let end = head.find(". ").into_iter().chain(head.find('\n')).min().unwrap_or(head.len());
    let first = head[..end].trim().trim_end_matches('.');
    // The names of machines stay small.
    let is_name = first.split(' ').next().is_some_and(|word| word.contains(char::is_numeric));
    let mut letters = first.chars();
    let initial: String = letters.next().into_iter().flat_map(char::to_uppercase).collect();
    let sentence = if is_name { first.to_owned() } else { initial + letters.as_str() };
    let rest = head[end..].trim_start_matches(['.', ' ', '\n']).trim();
    let rest = Some(rest.to_owned()).filter(|rest| !rest.is_empty());
    (format!("{sentence}."), rest.into_iter().chain(data).collect())
}

/// An effect in words.
pub const fn effect_in_words(effect: Effect) -> &'static str {
    match effect {
        Effect::Down => "down",
        Effect::PowerLoss => "without power",
        Effect::RolledBack => "disk rolled back",
        Effect::SilentLoss => "data lost silently",
        Effect::Damaged => "data damaged",
        Effect::Paused => "paused",
        Effect::Isolated => "cut off",
        Effect::DiskTrouble => "disk in trouble",
        Effect::ClockWrong => "clock wrong",
        Effect::LinkCut => "link cut",
        Effect::LinkBad => "link bad",
        Effect::LinkRough => "link a little bad",
        Effect::DatagramsRough => "datagrams lost now and then",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_is_split_into_a_sentence_and_the_rest() {
        let (sentence, rest) = split("the acked write #2 (v9) is lost. The final read shows v1.");
        assert_eq!(sentence, "The acked write #2 (v9) is lost.");
        assert_eq!(rest, ["The final read shows v1."]);
        let (sentence, rest) = split("the ring does not close in time: {\"ring\": 2. }");
        assert_eq!(sentence, "The ring does not close in time.");
        assert_eq!(rest, ["{\"ring\": 2. }"]);
        assert_eq!(split("n3 takes n4 for down").0, "n3 takes n4 for down.");
        assert_eq!(split("panic at a.rs:1: gone"), ("Panic at a.rs:1: gone.".to_owned(), vec![]));
    }
}
