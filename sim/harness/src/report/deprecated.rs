//! Converts a report that has only words.
//!
//! Programs may set [`Report::explanation`](super::Report::explanation) themselves, and the store's
//! released report has no other field for it. Our own checks give typed findings.

use super::Finding;

/// The findings of an explanation. One begins with the first paragraph, and one with each
/// paragraph that begins with `[CHECK] `.
pub(super) fn findings_of(explanation: &str) -> Vec<Finding> {
    let mut findings: Vec<Finding> = Vec::new();
    for paragraph in explanation.split("\n\n").filter(|_| !explanation.is_empty()) {
        let labelled = paragraph.strip_prefix('[').and_then(|rest| rest.split_once("] "));
        match (labelled, findings.last_mut()) {
            (Some((label, text)), _) => findings.push(of_check(label, text)),
            (None, Some(last)) => last.text.extend(["\n\n", paragraph]),
            (None, None) => findings.push(without_check(paragraph)),
        }
    }
    findings
}

fn of_check(label: &str, text: &str) -> Finding {
    let (invariant, check) = match label.split_once('/') {
        Some((invariant, check)) => (invariant, Some(check.to_owned())),
        None => (label, None),
    };
    let (invariant, variant) = (Some(invariant.to_owned()), Some(String::new()));
    Finding { invariant, check, variant, ..Finding::new(text) }
}

fn without_check(text: &str) -> Finding {
    let place = text.strip_prefix("panic at ").and_then(|rest| rest.split_once(": "));
    Finding { location: place.and_then(|(place, _)| place.parse().ok()), ..Finding::new(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_become_findings_that_print_the_same_words() {
        let text = "panic at a.rs:3:1: gone\n\n  a stack\n\n[b/x] n1\n    proof\n\n[a] late";
        let findings = findings_of(text);
        assert_eq!(findings[0].location, "a.rs:3:1".parse().ok());
        let labels = Vec::from_iter(findings.iter().map(Finding::label));
        assert_eq!(labels, [None, Some("b/x".to_owned()), Some("a".to_owned())]);
        assert_eq!(Vec::from_iter(findings.iter().map(Finding::to_string)).join("\n\n"), text);
        assert_eq!(findings_of(""), []);
    }
}
