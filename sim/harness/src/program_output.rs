//! Reads what the programs under test print: which line names the error, and what of it stays the
//! same from run to run.

use std::cmp::Ordering;

/// An error with more numbers than this is a dump of data, and compares nothing.
const AMOUNTS_MAX: usize = 4;

/// What may stand around a number.
const PUNCTUATION: [char; 9] = ['.', ',', ':', ';', '(', ')', '`', '"', '\''];
const BRACKETS: [char; 4] = ['[', ']', '{', '}'];

/// The words after which a number is an id or a place.
const BEFORE_IDS: &str = "account at for from id in index item job key line message node offset on order pid port row to user";

/// Words by which programs report trouble, the gravest first.
const TROUBLE: [&[&str]; 4] = [
    &["panic", "fatal", "assert", "critical"],
    &["exception"],
    &["error", "corrupt"],
    &["warn", "fail", "cannot", "can't", "could not", "unable", "invalid"],
];

/// What an error says of amounts. It tells too few from too many, whatever the numbers are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Amounts {
    /// How the last amount compares to the one before it.
    order: Option<Ordering>,
    is_zero: bool,
}

impl Amounts {
    /// An amount is a whole number that is no id, or the length of a list in brackets. What stands
    /// in braces is data. `None`: there is no amount.
    pub(crate) fn of(error: &str) -> Option<Self> {
        let mut amounts: Vec<i64> = Vec::new();
        // The brackets and braces that are open.
        let mut open: Vec<char> = Vec::new();
        for piece in error.split_inclusive(BRACKETS) {
            let inside = piece.trim_end_matches(BRACKETS);
            if open.is_empty() {
                amounts.extend(numbers(inside));
            } else if let (['['], Some(length)) = (&open[..], amounts.last_mut()) {
                let is_first = *length == 0 && piece != "]";
                *length += inside.matches(',').count() as i64 + i64::from(is_first);
            }
            match piece.chars().next_back() {
                Some(bracket @ ('[' | '{')) => open.push(bracket),
                Some(_) | None => _ = open.pop(),
            }
            if open == ['['] && piece.ends_with('[') {
                amounts.push(0);
            }
        }
        let (last, earlier) = amounts.split_last().filter(|_| amounts.len() <= AMOUNTS_MAX)?;
        Some(Self { order: earlier.last().map(|before| last.cmp(before)), is_zero: *last == 0 })
    }
}

/// The whole numbers in `text` that are no ids.
fn numbers(text: &str) -> Vec<i64> {
    let (mut numbers, mut before) = (Vec::new(), String::new());
    for word in text.split([' ', '=']).map(|word| word.trim_matches(PUNCTUATION)) {
        if !BEFORE_IDS.split(' ').any(|known| known == before) {
            numbers.extend(word.parse::<i64>());
        }
        before = word.to_lowercase();
    }
    numbers
}

/// True for a line of a stack trace of Java, JavaScript or Go.
pub fn is_stack_frame(line: &str) -> bool {
    let text = line.trim_start();
    text.len() < line.len() && (text.starts_with("at ") || text.contains(".go:"))
}

/// How grave a line of output sounds: 0 is the worst. `None`: it names no trouble.
pub fn severity(line: &str) -> Option<usize> {
    let text = Some(line).filter(|line| !is_stack_frame(line))?.to_lowercase();
    TROUBLE.iter().position(|words| words.iter().any(|word| text.contains(word)))
}

/// The one of a program's last `lines` that most likely says why it has ended.
pub(crate) fn last_error(lines: &[String]) -> Option<&str> {
    let go_panic = lines.first().filter(|line| line.starts_with("panic: "));
    let gravest = lines.iter().rev().min_by_key(|line| severity(line).unwrap_or(TROUBLE.len()));
    Some(go_panic.or(gravest)?.trim())
}

/// `text` without the words that are names, counts and times: those with digits, and the names of
/// temporary files.
pub(crate) fn pattern(text: &str) -> Vec<&str> {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '-' && c != '_');
    let is_name = |word: &str| word.contains(char::is_numeric) || word.starts_with("tmp");
    words.filter(|word| !word.is_empty() && !is_name(word)).collect()
}
