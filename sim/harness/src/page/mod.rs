//! One run as a page that explains its failure, or as a short text.
//!
//! A subject tells the run as a [`Story`]. The page is one file that works offline. `web/` holds
//! its markup, style and scripts, which get the story as JSON and only draw it.

pub(crate) mod causality;
mod diagram;
mod difference;
pub(crate) mod sequence;
pub mod step;
mod story;
pub(crate) mod trace;
mod words;

use serde_json::{Value, json};

use crate::report::Verdict;
use crate::text::shorten;

pub use crate::text::list;
pub use step::{Step, Tone};
pub use story::{Event, Interval, Request, Story, Timeline, Told};
pub use trace::{Replay, TraceLine};
pub use words::{effect_in_words, seconds, split};

use diagram::Diagram;

/// The most bytes of a page.
pub const PAGE_BYTES_MAX: usize = 5_000_000;

/// The most events and messages of a diagram: what a browser draws without a pause.
const EVENTS_MAX: usize = 50_000;

/// The most findings that a page lists beside the first.
const FINDINGS_MAX: usize = 40;

/// The most lines of a finding.
const LINES_MAX: usize = 30;

/// A story for a reader.
#[derive(Clone, Copy, Debug)]
pub struct Page<'a> {
    /// The run.
    pub story: &'a Story,
    /// True if the plan has only what the failure needs.
    pub is_minimal: bool,
    /// What to do next, each with its command.
    pub commands: &'a [(&'static str, String)],
}

impl Page<'_> {
    /// The page, of at most [`PAGE_BYTES_MAX`]. `passing` is the nearest run that passed, with what
    /// its plan lacks.
    pub fn html(&self, passing: Option<(&str, &Story)>) -> String {
        let mut data = self.data(passing);
        let mut most = EVENTS_MAX;
        loop {
            data["diagram"] = json!(Diagram::new(&self.story.timeline, most));
            let page = fill(&self.story.sentence, &data);
            if page.len() <= PAGE_BYTES_MAX || most == 0 {
                return page;
            }
            most /= 2;
        }
    }

    /// The page of a search: only the verdict, the sequence diagram and the commands.
    pub(crate) fn coverage_html(&self) -> String {
        fill(&self.story.sentence, &self.data(None))
    }

    /// The essence: the verdict, the steps, and the commands.
    pub fn text(&self) -> String {
        let Story { sentence, details, invariant, steps, counterexample, .. } = self.story;
        let mut lines = vec![sentence.clone()];
        lines.extend(details.iter().map(|details| shorten_lines(details)));
        lines.extend(invariant.iter().map(|words| format!("Violated invariant {words}")));
        lines.extend((!counterexample.is_empty()).then(String::new));
        lines.extend(counterexample.iter().map(Interval::line));
        lines = vec![self.story.report.with_evidence(&lines.join("\n"))];
        lines.extend((!steps.is_empty()).then(String::new));
        lines.extend(steps.iter().map(Step::line));
        lines.extend(self.story.sequence.lines());
        lines.extend(self.story.causality.lines());
        lines.push(String::new());
        lines.extend(self.commands.iter().map(|(what, how)| format!("{how:<50} # {what}")));
        lines.join("\n")
    }

    fn data(&self, passing: Option<(&str, &Story)>) -> Value {
        let story = self.story;
        let details: Vec<String> = story.details.iter().map(|text| shorten_lines(text)).collect();
        let findings = story.findings.iter().take(FINDINGS_MAX).map(|text| shorten(text, 600));
        let difference = passing.map(|(without, other)| {
            json!({"without": without, "found": difference::differences(story, other)})
        });
        json!({
            "is_ok": story.report.verdict == Verdict::Ok,
            "is_minimal": self.is_minimal,
            "has_trace": !story.timeline.events.is_empty(),
            "sentence": story.sentence,
            "details": details,
            "evidence": story.report.evidence_beside(&details.concat()).collect::<Vec<_>>(),
            "invariant": story.invariant,
            "findings": findings.collect::<Vec<_>>(),
            "story": story.proof,
            "faults": story.faults,
            "requests": story.requests,
            "settings": story.settings,
            "key": story.key,
            "about_life": story.about_steps,
            "life": story.steps,
            "counterexample": story.counterexample,
            "beliefs": story.beliefs,
            "player": story.player,
            "difference": difference,
            "causality": story.causality,
            "sequence": story.sequence,
            "commands": self.commands,
        })
    }
}

/// The first lines of `text`, and the beginning of each.
fn shorten_lines(text: &str) -> String {
    let mut lines: Vec<String> =
        text.lines().take(LINES_MAX).map(|line| shorten(line, 600)).collect();
    lines.extend(text.lines().nth(LINES_MAX).map(|_| "…".to_owned()));
    lines.join("\n")
}

impl Interval {
    /// One line of text.
    pub(crate) fn line(&self) -> String {
        let Self { who, from_ns, to_ns, text, note, .. } = self;
        let to = to_ns.map_or_else(|| "?".to_owned(), seconds);
        format!("{:>10} to {to:>9}  {who:<4} {text}: {note}", seconds(*from_ns))
    }
}

/// The parts of the page. Each goes to the place of its name in the first one.
const MARKUP: &str = include_str!("web/page.html");
const PARTS: [(&str, &str); 3] = [
    ("{{style}}", include_str!("web/page.css")),
    ("{{page}}", include_str!("web/page.js")),
    ("{{diagram}}", include_str!("web/diagram.js")),
];

/// The page with its title and its data.
fn fill(title: &str, data: &Value) -> String {
    let title = title.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    // A "<" in the data could end the script element.
    let data = data.to_string().replace('<', "\\u003c");
    let mut page = MARKUP.to_owned();
    for (place, part) in PARTS {
        page = page.replace(place, part);
    }
    // Last, since they may hold anything.
    let (head, rest) = page.split_once("{{title}}").expect("the page has a title");
    let (middle, end) = rest.split_once("{{data}}").expect("the page has a place for data");
    [head, &title, middle, &data, end].concat()
}
