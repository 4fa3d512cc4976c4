//! The film of a run: what the page of a node would have shown, once in each second.
//!
//! Nodes are not asked over their network. They add to the film when the harness reads their
//! gauges, which it does in every run. So a run with a film is the same as without.

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde_json::{Value, json};
use starling::http::overview::shown;
use starling::http::page::with_film;
use starling::node::Node;
use starling::service::status::overview::{Look, Report};

use crate::run::budget;

/// The most pictures. Of a longer run, later ones are left out.
const PICTURES_MAX: usize = 600;

/// The most bytes of the player in a page.
const PLAYER_BYTES_MAX: usize = 1_500_000;

/// A node that told nothing for so long does not answer.
const FRESH_NS: u64 = budget::SAMPLE_MS * 1_000_000 * 3 / 2;

/// Pictures that are so close are of the same round. The last one knows what all nodes told.
const ROUND_NS: u64 = budget::SAMPLE_MS * 1_000_000 / 2;

#[derive(Default)]
struct Film {
    /// What each node told last, and when.
    told: BTreeMap<String, (u64, Report)>,
    /// What was seen in the round before, from which traffic is counted, and in this one.
    before: Option<Look>,
    last: Option<Look>,
    pictures: Vec<(u64, Value)>,
}

thread_local! {
    /// The film of the run on this thread; `None`: it is not filmed.
    static FILM: RefCell<Option<Film>> = const { RefCell::new(None) };
}

/// Makes a film of the run that begins on this thread.
pub(crate) fn start() {
    FILM.set(Some(Film::default()));
}

/// Adds what `node` sees now.
pub(crate) fn add(node: &Node) {
    FILM.with_borrow_mut(|film| {
        if let Some(film) = film {
            film.add(node);
        }
    });
}

/// The film as the page plays it. Empty without a film.
pub(crate) fn end() -> Vec<Value> {
    let pictures = FILM.take().map(|film| film.pictures).unwrap_or_default();
    let picture = |(at_ns, overview)| json!({"at_ms": at_ns / 1_000_000, "overview": overview});
    pictures.into_iter().map(picture).collect()
}

/// The page that nodes serve, with `film` in place of a cluster; `None`: there is no film. Leaves
/// out every second picture until the rest fits.
pub(crate) fn player(film: &[Value]) -> Option<String> {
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

impl Film {
    fn add(&mut self, node: &Node) {
        let now = starling_world::now();
        let app = node.app();
        self.told.insert(app.config.node.clone(), (now, app.observer.report()));
        self.told.retain(|_, (at_ns, _)| now - *at_ns < FRESH_NS);
        let is_new_round = self.pictures.last().is_none_or(|(at_ns, _)| now - at_ns >= ROUND_NS);
        if is_new_round {
            self.before = self.last.take();
        }
        let reports = self.told.iter().map(|(name, (_, report))| (name.clone(), report.clone()));
        let look = app.observer.look_at(&reports.collect(), self.before.as_ref());
        let mut overview = shown(app, &look.overview);
        // A link to a simulated node leads nowhere.
        for node in overview["nodes"].as_array_mut().into_iter().flatten() {
            node["http"] = "".into();
        }
        self.last = Some(look);
        if !is_new_round {
            self.pictures.pop();
        }
        if self.pictures.len() < PICTURES_MAX {
            self.pictures.push((now, overview));
        }
    }
}
