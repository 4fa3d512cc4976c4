//! What two failures must have in common to count as the same.

/// How the paragraph with a program's last output begins.
pub(crate) const LAST_OUTPUT: &str = "its last output:";

/// Words by which programs report trouble, the gravest first.
const TROUBLE: [&[&str]; 4] = [
    &["panic", "fatal", "assert", "critical"],
    &["exception"],
    &["error", "corrupt"],
    &["warn", "fail", "cannot", "can't", "could not", "unable", "invalid"],
];

/// True for a line of a stack trace of Java, JavaScript or Go.
pub fn is_stack_frame(line: &str) -> bool {
    let text = line.trim_start();
    text.len() < line.len() && (text.starts_with("at ") || text.contains(".go:"))
}

/// How grave a line of output sounds: 0 is the worst. `None`: it names no trouble.
pub(crate) fn severity(line: &str) -> Option<usize> {
    let text = Some(line).filter(|line| !is_stack_frame(line))?.to_lowercase();
    TROUBLE.iter().position(|words| words.iter().any(|word| text.contains(word)))
}

/// The line of the last output in `explanation` that most likely says why the program has ended.
pub fn last_error(explanation: &str) -> Option<&str> {
    let lines = explanation.split_once(LAST_OUTPUT)?.1.lines().skip(1);
    let lines: Vec<&str> = lines.map_while(|line| line.strip_prefix("    ")).collect();
    let go_panic = lines.first().copied().filter(|line| line.starts_with("panic: "));
    go_panic.or(lines.into_iter().rev().min_by_key(|line| severity(line).unwrap_or(TROUBLE.len())))
}

/// `text` without the words that have digits, which are names, counts and times.
pub(crate) fn pattern(text: &str) -> Vec<&str> {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '-' && c != '_');
    words.filter(|word| !word.is_empty() && !word.contains(char::is_numeric)).collect()
}

/// The ids of the operations that `explanation` names, as `#17`.
pub(crate) fn named(explanation: &str) -> Vec<u32> {
    explanation.split_whitespace().filter_map(|word| word.strip_prefix('#')?.parse().ok()).collect()
}

/// True if both explanations name the same requests, and say the same of them.
pub(crate) fn has_same_requests(one: &str, other: &str) -> bool {
    !named(one).is_empty() && named(one) == named(other) && detail(one) == detail(other)
}

/// What tells apart the failures of one check, or two crashes of one program.
pub(crate) fn detail(explanation: &str) -> String {
    let first = explanation.lines().next().unwrap_or_default();
    let Some((_, finding)) = first.split_once("] ").filter(|_| first.starts_with('[')) else {
        let end = first.split_once(" ends with ").and_then(|(_, end)| end.split('.').next());
        let error = pattern(last_error(explanation).unwrap_or_default());
        return end.map(|end| format!("{end}: {}", error.join(" "))).unwrap_or_default();
    };
    let mut words = pattern(finding);
    words.truncate(3);
    let ended = explanation.split_once("ended by itself").and_then(|(_, rest)| last_error(rest));
    words.extend(ended.into_iter().flat_map(pattern));
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_requests_must_go_wrong_in_the_same_way() {
        let lost = "[set] it has lost #7 at 3 s";
        assert!(has_same_requests(lost, "[set] it has lost #7 at 4 s"));
        for other in ["it has lost #8", "it has lost #7 #8", "it has invented #7"] {
            assert!(!has_same_requests(lost, &format!("[set] {other}")), "{other}");
        }
        assert!(!has_same_requests("[set] it has lost 1", "[set] it has lost 1"));
    }

    #[test]
    fn failures_differ_by_their_causes_and_not_by_names_or_times() {
        let crash = |node, code, error| {
            let output = format!("    10:0{node} {error}\n    \tat Fatal.run\n    bye");
            detail(&format!("db-{node} ends with exit code {code}.\n\n{LAST_OUTPUT}\n{output}"))
        };
        assert_eq!(crash(1, 1, "ERROR: no log 7"), crash(2, 1, "ERROR: no log 0a"));
        assert_ne!(crash(1, 1, "ERROR: no log 7"), crash(1, 1, "ERROR: no snapshot 7"));
        assert_ne!(crash(1, 1, "ERROR: no log 7"), crash(1, 2, "ERROR: no log 7"));
        assert_eq!(detail("[set] the set has lost 1 of 2"), detail("[set] the set has lost 3"));
        assert_ne!(
            detail("[progress] node db-1 is not ready in time"),
            detail("[progress] after all faults, Read does not succeed")
        );
    }
}
