//! Fits a failure on one screen. A replay prints all of it.
//!
//! The first finding comes with its proof, and each other check that failed with one line. Then
//! comes the evidence. All sections get their lines in turns, so that a long one hides no other.

use crate::report::{LAST_LINES, Report, THREADS};
use crate::symptom::LAST_OUTPUT;
use crate::text::shorten;

/// With the line before it and the two lines around a failure, a screen has 30.
const LINES_MAX: usize = 26;
/// The most further checks that get a line each. All others share one.
const CHECKS_MAX: usize = 6;
const CHECK_CHARS_MAX: usize = 160;
/// A section is left out if it cannot have so many lines below its head.
const BODY_MIN: usize = 3;

/// Some lines below a head.
struct Section {
    head: String,
    body: Vec<String>,
    /// Its last lines matter most, as in a program's output.
    keeps_end: bool,
    /// The number of the body's lines that fit.
    shown: usize,
}

/// The lines of a failure.
pub(super) fn lines(report: &Report) -> Vec<String> {
    let mut paragraphs = report.explanation.split("\n\n").peekable();
    let first = paragraphs.next().unwrap_or_default();
    let output = paragraphs.next_if(|second| second.starts_with(LAST_OUTPUT)).unwrap_or_default();
    let others: Vec<&str> = paragraphs.collect();
    let checks = other_checks(report, first, &others);

    let mut sections = vec![Section::of_text(first)];
    sections.extend((!output.is_empty()).then(|| Section::of_text(output)));
    let finding = sections.len();
    let shown = format!("{first}\n{output}");
    for excerpt in report.evidence_beside(&shown) {
        sections.push(Section {
            head: format!("{}:", excerpt.title),
            body: excerpt.lines.iter().map(|line| format!("    {line}")).collect(),
            keeps_end: LAST_LINES.iter().any(|start| excerpt.title.starts_with(start)),
            shown: 0,
        });
    }
    // Such as the backtrace of a crash, or the same check on another node.
    let unnamed = others.iter().filter(|text| !checks.iter().any(|line| is_of(line, text)));
    let place = sections.iter().position(|one| one.head.starts_with(THREADS));
    let place = place.unwrap_or(sections.len());
    sections.splice(place..place, unnamed.map(|text| Section::of_text(text)));

    let is_cut = fit(&mut sections, LINES_MAX - checks.len());
    let mut lines: Vec<String> = sections[..finding].iter().flat_map(Section::lines).collect();
    lines.extend(checks);
    lines.extend(sections[finding..].iter().flat_map(Section::lines));
    lines.extend(is_cut.then(|| "(shortened: a replay prints all)".to_owned()));
    lines
}

/// The name of the check that a paragraph is about.
fn check_of(paragraph: &str) -> Option<&str> {
    Some(paragraph.strip_prefix('[')?.split_once("] ")?.0)
}

/// True if `line` stands for this paragraph.
fn is_of(line: &str, paragraph: &str) -> bool {
    line == first_line(paragraph)
}

fn first_line(paragraph: &str) -> String {
    shorten(paragraph.lines().next().unwrap_or_default(), CHECK_CHARS_MAX)
}

/// Names each check that has failed, beside that of the `first` paragraph.
fn other_checks(report: &Report, first: &str, others: &[&str]) -> Vec<String> {
    let (mut named, mut lines) = (Vec::from_iter(check_of(first)), Vec::new());
    let mut rest = Vec::new();
    for paragraph in others {
        let Some(check) = check_of(paragraph).filter(|check| !named.contains(check)) else {
            continue;
        };
        named.push(check);
        if lines.len() < CHECKS_MAX { lines.push(first_line(paragraph)) } else { rest.push(check) }
    }
    // A crash has no paragraphs for the checks.
    let is_named = |name: &&str| named.iter().any(|check| check.contains(*name));
    rest.extend(report.violated.values().map(String::as_str).filter(|name| !is_named(name)));
    lines.extend((!rest.is_empty()).then(|| format!("also failed: {}", rest.join(", "))));
    lines
}

/// Shares `room` lines among the sections, and drops those that get none. True if not all fit. One
/// line is left then.
fn fit(sections: &mut Vec<Section>, room: usize) -> bool {
    let is_cut = sections.iter().map(|one| 1 + one.body.len()).sum::<usize>() > room;
    let mut room = room - usize::from(is_cut);
    sections.retain_mut(|section| {
        section.shown = section.body.len().min(BODY_MIN);
        let left = room.checked_sub(1 + section.shown);
        room = left.unwrap_or(room);
        left.is_some()
    });
    while room > 0 && sections.iter().any(Section::is_cut) {
        for section in sections.iter_mut().filter(|section| section.is_cut()).take(room) {
            section.shown += 1;
            room -= 1;
        }
    }
    is_cut
}

impl Section {
    /// A paragraph of an explanation. Its first line is the head.
    fn of_text(paragraph: &str) -> Self {
        let mut lines = paragraph.lines().map(str::to_owned);
        let head = lines.next().unwrap_or_default();
        // A proof ends with the request that is wrong, and a backtrace begins with its place.
        let keeps_end = check_of(&head).is_some() || paragraph.contains(LAST_OUTPUT);
        Self { head, body: lines.collect(), keeps_end, shown: 0 }
    }

    const fn is_cut(&self) -> bool {
        self.shown < self.body.len()
    }

    fn lines(&self) -> Vec<String> {
        let from = if self.keeps_end { self.body.len() - self.shown } else { 0 };
        let body = self.body[from..from + self.shown].iter().cloned();
        [self.head.clone()].into_iter().chain(body).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::{Excerpt, Verdict};

    fn excerpt(title: &str, lines: usize) -> Excerpt {
        let lines = (1..=lines).map(|number| format!("{title} line{}", "s".repeat(number)));
        Excerpt { title: title.to_owned(), lines: lines.collect(), is_proof: false }
    }

    #[test]
    fn a_short_failure_is_shown_whole() {
        let mut report =
            Report::broken(Verdict::Safety, "[a] one\n    proof\n\n[b] two".to_owned());
        report.evidence = vec![excerpt("what", 1)];
        assert_eq!(lines(&report), ["[a] one", "    proof", "[b] two", "what:", "    what lines"]);
    }

    #[test]
    fn a_long_failure_names_each_check_and_keeps_the_end_of_output() {
        let proof = "\n    proof".repeat(50);
        let paragraphs = Vec::from_iter((1..=20).map(|number| format!("[c{number}] fails{proof}")));
        let mut report = Report::broken(Verdict::Safety, paragraphs.join("\n\n"));
        report.evidence = vec![excerpt("where", 9), excerpt("the last output of db", 40)];
        report.evidence.extend((0..6).map(|_| excerpt("the threads of db", 500)));
        let lines = lines(&report);
        assert_eq!(lines.len(), LINES_MAX);
        let text = lines.join("\n") + ",";
        for number in 1..=20 {
            let forms = [format!("[c{number}]"), format!(" c{number},"), format!(" c{number}\n")];
            assert!(forms.iter().any(|form| text.contains(form)), "c{number}:\n{text}");
        }
        assert!(text.contains("where lines\n") && text.contains(&"s".repeat(40)), "{text}");
    }
}
