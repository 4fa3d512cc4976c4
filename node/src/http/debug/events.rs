//! Events of the flight recorder as text, each number with its meaning.

use std::collections::BTreeMap;

use super::line::{Clock, Line};
use crate::config::Config;
use crate::domain::event::{self, Kind, Meaning, Member};
use crate::domain::ring::RingNumber;
use crate::http::App;
use crate::runtime::event::Noted;

/// The fields of an event that the node does not declare, such as one of the runtime.
const UNNAMED: [Option<(&str, Meaning)>; 2] =
    [Some(("token", Meaning::Hash)), Some(("detail", Meaning::Number))];

/// Names of the members that numbers in events stand for.
#[derive(Debug, Default)]
pub struct Names {
    /// The node itself.
    node: String,
    /// By the first 64 bits of the name's murmur3.
    by_hash: BTreeMap<u64, String>,
    /// By the index in the ring.
    by_index: Vec<String>,
}

impl Names {
    /// All members that the node knows.
    pub fn of(app: &App) -> Self {
        let view = app.coordinator.cluster().view();
        let by_index: Vec<String> =
            view.ring().members().iter().map(|member| member.name.to_string()).collect();
        let heard = app.gossip.members().into_iter().map(|view| view.info.name.to_string());
        let by_hash = heard.chain(by_index.iter().cloned()).map(hashed).collect();
        Self { node: app.config.node.clone(), by_hash, by_index }
    }

    /// The members that the configuration names. A crash report can ask nothing else: the node's
    /// own state may be locked by the thread that has panicked.
    pub fn configured(config: &Config) -> Self {
        let listed = config.members.iter().map(|member| member.name.clone());
        let by_hash = listed.chain(config.founders.iter().cloned()).map(hashed).collect();
        Self { node: config.node.clone(), by_hash, by_index: Vec::new() }
    }
}

fn hashed(name: String) -> (u64, String) {
    (Member::named(&name).0, name)
}

/// The names of all events whose numbers have a meaning, sorted.
pub fn described() -> impl Iterator<Item = &'static str> {
    kinds().into_keys()
}

/// The events by their names.
fn kinds() -> BTreeMap<&'static str, &'static Kind> {
    event::ALL.into_iter().flatten().map(|kind| (kind.name, kind)).collect()
}

/// Formats `events`, a JSON object a line.
pub fn lines(events: &[Noted], names: &Names) -> String {
    let (clock, kinds) = (Clock::read(), kinds());
    events.iter().map(|event| line(clock, event, kinds.get(event.kind).copied(), names)).collect()
}

fn line(clock: Clock, event: &Noted, kind: Option<&Kind>, names: &Names) -> String {
    let mut line = Line::new(clock, event.at, &names.node);
    line.add("event", event.kind);
    let fields = kind.map_or(UNNAMED, |kind| kind.fields);
    for (field, number) in fields.into_iter().zip([event.token, event.detail]) {
        let Some((name, meaning)) = field else { continue };
        match meaning {
            Meaning::Number | Meaning::Fault => line.add(name, number),
            Meaning::Hash | Meaning::Key | Meaning::Write => {
                line.add(name, format!("{number:016x}"))
            }
            Meaning::Ring => line.add(name, RingNumber::of_word(number).to_string()),
            Meaning::Member => match names.by_hash.get(&number) {
                Some(member) => line.add(name, member.as_str()),
                None => line.add(name, format!("{number:016x}")),
            },
            Meaning::Index => match names.by_index.get(number as usize) {
                Some(member) => line.add(name, member.as_str()),
                None => line.add(name, number),
            },
        }
    }
    if event.skipped > 0 {
        line.add("skipped", event.skipped);
    }
    line.end()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::time;

    #[test]
    fn numbers_have_their_meanings() {
        let by_hash = ["n1", "n2"].map(|name| hashed(name.to_owned())).into();
        let names = Names { node: "n1".into(), by_hash, by_index: vec!["n1".into(), "n2".into()] };
        let shown = |kind, token, detail, skipped| {
            let event = Noted { at: time::now(), kind, token, detail, skipped };
            let line = lines(&[event], &names);
            let (time, rest) = line.split_once(r#"Z","#).unwrap();
            assert_eq!(time.len(), r#"{"time":"2026-12-23T19:36:11.123456"#.len(), "{line}");
            rest.to_owned()
        };
        let n2 = Member::named("n2").0;
        let text = [
            shown("hint_stored", 0xada, n2, 7),
            shown("member_down", 1, 4, 0),
            shown("write_forwarded", 0xada, 1, 0),
            shown("ring_adopted", 3, 0xbeef, 0),
            shown("hint_sent", 0xada, n2, 0),
            shown("floor_raised", 16, 0, 0),
            shown("new_event", 5, u64::MAX, 0),
        ];
        insta::assert_snapshot!(text.concat(), @r#"
        "node":"n1","event":"hint_stored","key":"0000000000000ada","owner":"n2","skipped":7}
        "node":"n1","event":"member_down","member":"0000000000000001","incarnation":4}
        "node":"n1","event":"write_forwarded","key":"0000000000000ada","to":"n2"}
        "node":"n1","event":"ring_adopted","ring":"3","digest":"000000000000beef"}
        "node":"n1","event":"hint_sent","key":"0000000000000ada","owner":"n2"}
        "node":"n1","event":"floor_raised","floor":16}
        "node":"n1","event":"new_event","token":"0000000000000005","detail":18446744073709551615}
        "#);
    }

    #[test]
    fn no_field_of_an_event_collides_with_one_of_its_line() {
        let taken = ["time", "node", "event", "skipped"];
        for kind in event::ALL.concat() {
            let collides = kind.fields.iter().flatten().any(|(name, _)| taken.contains(name));
            assert!(!collides, "{kind:?}");
        }
    }
}
