//! Fits a failure on one screen. A replay prints all of it.
//!
//! The first finding comes with its proof, and each other check that failed with one line. Then
//! comes the evidence. All sections get their lines in turns, so that a long one hides no other.

use crate::report::{Excerpt, ExcerptKind, Finding, Report};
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
    let Some((first, others)) = report.findings().split_first() else { return Vec::new() };
    let (checks, unnamed) = other_checks(report, first, others);
    let mut sections = Section::of_finding(first);
    let finding = sections.len();
    let shown = format!("{}\n{}", first.statement(), first.last_output());
    let (threads, evidence): (Vec<&Excerpt>, Vec<&Excerpt>) =
        report.evidence_beside(&shown).partition(|one| one.kind == ExcerptKind::Threads);
    sections.extend(evidence.into_iter().map(Section::of_excerpt));
    sections.extend(Section::of_text(&first.backtrace, false));
    sections.extend(unnamed.into_iter().flat_map(Section::of_finding));
    sections.extend(threads.into_iter().map(Section::of_excerpt));

    let is_cut = fit(&mut sections, LINES_MAX - checks.len());
    let mut lines: Vec<String> = sections[..finding].iter().flat_map(Section::lines).collect();
    lines.extend(checks);
    lines.extend(sections[finding..].iter().flat_map(Section::lines));
    lines.extend(is_cut.then(|| "(shortened: a replay prints all)".to_owned()));
    lines
}

/// Names each check that has failed, beside that of `first`. Also returns the findings that have
/// no line, such as those of the same check on other nodes.
fn other_checks<'a>(
    report: &Report,
    first: &Finding,
    others: &'a [Finding],
) -> (Vec<String>, Vec<&'a Finding>) {
    let mut named = Vec::from_iter(first.label());
    let (mut lines, mut rest, mut unnamed) = (Vec::new(), Vec::new(), Vec::new());
    for finding in others {
        let new = finding.label().filter(|check| !named.contains(check));
        named.extend(new.clone());
        if new.is_some() && lines.len() < CHECKS_MAX {
            let statement = finding.statement();
            lines.push(shorten(statement.lines().next().unwrap_or_default(), CHECK_CHARS_MAX));
        } else {
            rest.extend(new);
            unnamed.push(finding);
        }
    }
    let has_finding =
        |name: &String| report.findings().iter().any(|one| one.invariant.as_ref() == Some(name));
    rest.extend(report.violated.values().filter(|name| !has_finding(name)).cloned());
    lines.extend((!rest.is_empty()).then(|| format!("also failed: {}", rest.join(", "))));
    (lines, unnamed)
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
    /// Its statement, and its output. A proof ends with the request that is wrong.
    fn of_finding(finding: &Finding) -> Vec<Self> {
        let statement = Self::of_text(&finding.statement(), finding.invariant.is_some());
        statement.into_iter().chain(Self::of_text(&finding.last_output(), true)).collect()
    }

    fn of_excerpt(Excerpt { title, lines, kind }: &Excerpt) -> Self {
        let body = lines.iter().map(|line| format!("    {line}")).collect();
        Self { head: format!("{title}:"), body, keeps_end: *kind == ExcerptKind::Tail, shown: 0 }
    }

    /// Its first line is the head. `None`: it is empty.
    fn of_text(text: &str, keeps_end: bool) -> Option<Self> {
        let mut lines = text.lines().filter(|line| !line.is_empty()).map(str::to_owned);
        Some(Self { head: lines.next()?, body: lines.collect(), keeps_end, shown: 0 })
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
    use crate::report::Verdict;

    fn excerpt(kind: ExcerptKind, title: &str, lines: usize) -> Excerpt {
        let lines = (1..=lines).map(|number| format!("{title} line{}", "s".repeat(number)));
        Excerpt { title: title.to_owned(), lines: lines.collect(), kind }
    }

    #[test]
    fn a_short_failure_is_shown_whole() {
        let mut report = Report::new(Verdict::Safety);
        let first = Finding { proof: vec!["proof".to_owned()], ..Finding::of_check("a", "one") };
        report.findings = vec![first, Finding::of_check("b", "two")];
        report.evidence = vec![excerpt(ExcerptKind::History, "what", 1)];
        assert_eq!(lines(&report), ["[a] one", "    proof", "[b] two", "what:", "    what lines"]);
    }

    #[test]
    fn a_long_failure_names_each_check_and_keeps_the_end_of_output() {
        let mut report = Report::new(Verdict::Safety);
        for number in 1..=20 {
            let proof = vec!["proof".to_owned(); 50];
            report
                .findings
                .push(Finding { proof, ..Finding::of_check(&format!("c{number}"), "fails") });
        }
        report.evidence = vec![
            excerpt(ExcerptKind::History, "where", 9),
            excerpt(ExcerptKind::Tail, "the last output of db", 40),
        ];
        report
            .evidence
            .extend((0..6).map(|_| excerpt(ExcerptKind::Threads, "the threads of db", 500)));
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
