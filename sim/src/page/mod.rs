//! One run as a page that explains its failure, or as a short text.
//!
//! ```text
//! run ──> Record ──names, focus──> life, diagram, beliefs, difference ──JSON──> web/
//!            └─────────film──────> the page that nodes serve ─────────────────┘
//! ```
//!
//! The page is one file that works offline. `web/` holds its markup, style and scripts, which get
//! their data as JSON. All words are made here, so the scripts only draw. Nothing here changes a
//! run: a page is made from what a finished run left.

mod beliefs;
mod cluster;
mod copies;
mod diagram;
mod difference;
mod focus;
mod life;
mod names;
mod needed;
mod record;
mod step;
#[cfg(test)]
mod tests;
mod words;

use serde_json::{Value, json};
use starling::http::page::with_film;

use crate::plan::Plan;
use crate::report::Verdict;

pub use difference::Passing;
pub use needed::fault as fault_in_words;
pub use record::{Asked, Event, Record};

use diagram::Diagram;
use focus::Focus;
use names::{Names, seconds};

/// The most bytes of a page.
pub const PAGE_BYTES_MAX: usize = 5_000_000;

/// The most bytes of the player in it.
const PLAYER_BYTES_MAX: usize = 1_500_000;

/// The most events and messages of a diagram: what a browser draws without a pause.
const EVENTS_MAX: usize = 50_000;

/// The most findings that a page lists beside the first.
const FINDINGS_MAX: usize = 40;

/// A run that is to be explained.
#[derive(Debug)]
pub struct Case<'a> {
    /// The plan.
    pub plan: &'a Plan,
    /// The run.
    pub record: &'a Record,
    /// True if the plan has only what the failure needs.
    pub is_minimal: bool,
    /// What to do next, each with its command.
    pub commands: Vec<(&'static str, String)>,
}

/// A run and what its page is about.
#[derive(Debug)]
pub struct Explanation<'a> {
    case: Case<'a>,
    names: Names<'a>,
    focus: Focus,
}

impl<'a> Explanation<'a> {
    /// Finds out what went wrong in `case`.
    pub fn new(case: Case<'a>) -> Self {
        let names = Names::new(case.plan, case.record);
        let focus = Focus::new(&names);
        Self { case, names, focus }
    }

    /// The verdict in one sentence.
    pub fn sentence(&self) -> &str {
        &self.focus.sentence
    }

    /// The page, of at most [`PAGE_BYTES_MAX`]. `passing` is the nearest run that passed, if one
    /// was found.
    pub fn page(&self, passing: Option<&Passing>) -> String {
        let mut data = self.data(passing);
        let mut most = EVENTS_MAX;
        loop {
            data["diagram"] = json!(Diagram::new(&self.names, &self.focus, most));
            let page = fill(&self.focus.sentence, &data);
            if page.len() <= PAGE_BYTES_MAX || most == 0 {
                return page;
            }
            most /= 2;
        }
    }

    /// The essence: the verdict, the life of the key, and the commands.
    pub fn text(&self) -> String {
        let Self { names, focus, .. } = self;
        let mut lines = vec![focus.sentence.clone()];
        lines.extend(focus.details.iter().map(|details| shorten(details, 600)));
        lines.extend(
            focus.point.map(|(point, promise)| format!("Violated invariant {point}, {promise}")),
        );
        let keys = &names.record.evidence.history.keys;
        if focus.key.and_then(|key| keys.get(key.0 as usize)).is_some_and(|info| info.last_write) {
            lines.push("In this bucket the last write wins, by the clocks of nodes.".to_owned());
        }
        let steps = life::life(names, focus);
        if !steps.is_empty() {
            lines.push(String::new());
        }
        for step in steps {
            lines.push(format!("{:>10}  {:<4} {}", seconds(step.at_ns), step.who, step.text));
        }
        lines.push(String::new());
        lines.extend(self.case.commands.iter().map(|(what, how)| format!("{how:<50} # {what}")));
        lines.join("\n")
    }

    fn data(&self, passing: Option<&Passing>) -> Value {
        let Self { names, focus, .. } = self;
        let Names { plan, record, .. } = names;
        let lead = record.lead().map(|lead| &lead.explanation);
        let others = record.violations.iter().filter(|found| Some(&found.explanation) != lead);
        let others = others.map(|found| {
            let head = format!("[{}] {}", crate::oracle::name(found.point), found.explanation);
            shorten(&head, 600)
        });
        let complaints = record.complaints.iter().map(|complaint| shorten(complaint, 600));
        let findings: Vec<String> = complaints.chain(others).take(FINDINGS_MAX).collect();
        let faults = plan.faults.iter().map(|fault| {
            let length = fault.for_ms as f64 / 1e3;
            (needed::fault(&fault.what), needed::begins(names, fault), length)
        });
        let difference = passing.map(|passing| {
            let other = Names::new(plan, &passing.record);
            let found = difference::differences(names, &other, focus);
            json!({"without": passing.without, "found": found})
        });
        json!({
            "is_ok": record.report.verdict == Verdict::Ok,
            "is_minimal": self.case.is_minimal,
            "has_trace": !record.events.is_empty(),
            "sentence": focus.sentence,
            "details": focus.details.iter().map(|text| shorten(text, 2_000)).collect::<Vec<_>>(),
            "point": focus.point,
            "findings": findings,
            "story": record.lead().map(|lead| &lead.story),
            "faults": faults.collect::<Vec<_>>(),
            "requests": needed::requests(names, focus.key),
            "settings": needed::settings(plan),
            "key": focus.key.map(|key| names.key(key)),
            "about_life": self.about_life(),
            "life": life::life(names, focus),
            "beliefs": beliefs::beliefs(names),
            "player": player(&record.film),
            "difference": difference,
            "commands": self.case.commands,
        })
    }

    /// What the list of steps is about.
    fn about_life(&self) -> String {
        let Self { names, focus, .. } = self;
        match focus.key.map(|key| names.key(key)) {
            Some(key) if focus.dots.is_empty() => format!("What happened to key {key}."),
            Some(key) => {
                let writes = names.list(focus.dots.iter().copied());
                format!("Which nodes held {writes} of key {key}, and how they lost it.")
            }
            None => "No single key failed, so these are the changes of nodes and rings.".to_owned(),
        }
    }
}

/// The page that nodes serve, with `film` in place of a cluster; `None`: there is no film. Leaves
/// out every second picture until the rest fits.
fn player(film: &[Value]) -> Option<String> {
    if film.is_empty() {
        return None;
    }
    let mut every = 1;
    loop {
        let pictures: Vec<&Value> = film.iter().step_by(every).collect();
        let page = with_film(&json!(pictures));
        if page.len() <= PLAYER_BYTES_MAX || pictures.len() == 1 {
            return Some(page);
        }
        every *= 2;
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

/// The first `most` characters.
fn shorten(text: &str, most: usize) -> String {
    match text.char_indices().nth(most) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
