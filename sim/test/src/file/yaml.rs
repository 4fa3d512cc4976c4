//! YAML as a tree in which each node has its line, and each scalar is the text that was typed.
//!
//! Serde would guess types where a key has several forms, and so turn `1.10` into `1.1`.

use std::collections::{BTreeMap, BTreeSet};

use granit_parser::{Event, Parser, ScalarStyle};

use super::compose::merge::{OVERRIDE, RESET};
use super::node::{Node, Origin, Value};
use super::{Problem, Read, text};

const DEPTH_MAX: usize = 16;

/// The most [weight](Node::weight) that anchors and aliases may copy.
const COPIED_MAX: usize = 4 << 20;

const QUOTE: &str = "put a value with ${…} or {{…}} in quotes";

/// A list or a map that has begun.
struct Open {
    line: usize,
    anchor: usize,
    tag: Option<&'static str>,
    items: Vec<Node>,
}

/// The one document in `source`.
pub(super) fn parse(source: &str, origin: Option<&'static Origin>) -> Read<Node> {
    let (mut open, mut root): (Vec<Open>, Option<Node>) = (Vec::new(), None);
    let (mut anchors, mut copied): (BTreeMap<usize, Node>, usize) = (BTreeMap::new(), 0);
    for next in Parser::new_from_str(source) {
        let (event, span) =
            next.map_err(|error| syntax(source, error.marker().line(), &error.info()))?;
        let line = span.start.line();
        let too_deep =
            || Problem::new(line, format!("it is nested deeper than {DEPTH_MAX} levels"));
        let mut tag = tag(&event).map_err(|why| Problem::new(line, why))?;
        #[expect(clippy::wildcard_enum_match_arm, reason = "features of the parser add events")]
        let (mut node, anchor) = match event {
            Event::Scalar { value, style, anchor_id: anchor, .. } => {
                let text = if span.is_empty() { "" } else { &value };
                let is_plain = matches!(style, ScalarStyle::Plain { .. });
                let node = Node { origin, line, value: scalar(line, text, is_plain)? };
                // Compose gives a program `true` for these.
                let is_flag = is_plain && ["True", "TRUE", "False", "FALSE"].contains(&text);
                (
                    if is_flag && node.is_for_compose() {
                        node.with_text(&text.to_lowercase())
                    } else {
                        node
                    },
                    anchor,
                )
            }
            Event::SequenceStart { anchor_id: anchor, .. }
            | Event::MappingStart { anchor_id: anchor, .. } => {
                open.push(Open { line, anchor, tag, items: Vec::new() });
                if open.len() > DEPTH_MAX {
                    return Err(too_deep());
                }
                continue;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let Open { line, anchor, tag: own, items } =
                    open.pop().expect("the parser pairs its events");
                let is_map = matches!(event, Event::MappingEnd { .. });
                let value = if is_map { map(items)? } else { Value::List(items) };
                tag = own;
                (Node { origin, line, value }, anchor)
            }
            Event::Alias { anchor_id: anchor, .. } => {
                let node =
                    anchors.get(&anchor).filter(|node| open.len() + node.depth() <= DEPTH_MAX);
                copied += node.map_or(0, Node::weight);
                (node.ok_or_else(too_deep)?.clone(), 0)
            }
            _ => continue,
        };
        if let Some(tag) = tag {
            node = node.with(Value::Map(vec![(node.with_text(tag), node.clone())]));
        }
        if anchor != 0 {
            copied += node.weight();
            anchors.insert(anchor, node.clone());
        }
        if copied > COPIED_MAX {
            return Err(Problem::new(line, "aliases make the file larger than 4 MiB"));
        }
        match open.last_mut() {
            Some(parent) => parent.items.push(node),
            None if node.is_null() => {}
            None if root.is_some() => {
                return node.refuse("a second document begins: remove the ---");
            }
            None => root = Some(node),
        }
    }
    root.ok_or_else(|| Problem::new(1, "the file is empty: it needs `services`"))
}

/// The tag of Compose that a value begins with.
fn tag(event: &Event<'_>) -> Result<Option<&'static str>, &'static str> {
    let (Event::Scalar { tag: Some(tag), .. }
    | Event::SequenceStart { tag: Some(tag), .. }
    | Event::MappingStart { tag: Some(tag), .. }) = event
    else {
        return Ok(None);
    };
    match [RESET, OVERRIDE].into_iter().find(|known| *known == tag.to_string()) {
        None if !tag.is_yaml_core_schema() => Err("a value that begins with ! needs quotes"),
        known => Ok(known),
    }
}

fn scalar(line: usize, text: &str, is_plain: bool) -> Read<Value> {
    if text.contains(['\u{fffd}', '\0']) {
        return Err(Problem::new(line, "it has a byte that is no text: save the file as UTF-8"));
    } else if let Some(advice) = text::look_alike(text).filter(|_| is_plain) {
        return Err(Problem::new(line, advice));
    }
    let is_null = is_plain && ["", "~", "null", "Null", "NULL"].contains(&text);
    Ok(if is_null { Value::Null } else { Value::Text }(text.to_owned()))
}

/// Pairs keys with values, and adds what `<<` merges.
fn map(items: Vec<Node>) -> Read<Value> {
    let (mut entries, mut merged, mut keys) = (Vec::new(), Vec::new(), BTreeSet::new());
    let mut items = items.into_iter();
    while let (Some(key), Some(value)) = (items.next(), items.next()) {
        if key.depth() > 0 {
            return key.refuse(format!("a key must be a word: {QUOTE}"));
        } else if key.text() == "<<" {
            if !value.items().iter().all(Node::is_map) {
                return key.refuse("<< merges only maps");
            }
            merged.extend(value.items().iter().flat_map(Node::entries).cloned());
        } else if keys.insert(key.text().to_owned()) {
            entries.push((key, value));
        } else {
            return key.refuse(format!("`{}` is there twice", key.text()));
        }
    }
    entries.extend(merged.into_iter().filter(|(key, _)| keys.insert(key.text().to_owned())));
    Ok(Value::Map(entries))
}

/// The parser often stops a line after the mistake.
fn syntax(source: &str, line: usize, info: &str) -> Problem {
    let lines: Vec<(usize, &str)> = (1..=line).zip(source.lines()).collect();
    let has_content =
        |(_, text): &&(usize, &str)| !matches!(text.trim().chars().next(), None | Some('#'));
    let near = lines.iter().rev().filter(has_content).take(2);
    let suspected = near.filter_map(|(at, text)| Some(Problem::new(*at, text::suspicion(text)?)));
    let has_braces =
        lines.last().is_some_and(|(_, text)| text.contains("${") || text.contains("{{"));
    let advice = if has_braces { format!(". Perhaps {QUOTE}") } else { String::new() };
    suspected
        .min()
        .unwrap_or_else(|| Problem::new(line, format!("this is no YAML: {info}{advice}")))
}
