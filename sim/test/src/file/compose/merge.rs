//! Compose's rules for one value on top of another.

use std::collections::BTreeMap;

use crate::file::node::{Node, Value};
use crate::file::service;
use crate::file::volumes::Volume;

/// A value with one of these tags is a map with the tag as its one key, until all is merged.
pub(in crate::file) const RESET: &str = "!reset";
pub(in crate::file) const OVERRIDE: &str = "!override";

/// Maps that may be written as lists.
const MAPS: [&str; 5] = ["environment", "args", "additional_contexts", "depends_on", "networks"];
/// Lists whose items add up. Each other list replaces the one below it.
const LISTS: [&str; 16] = [
    "aliases",
    "configs",
    "env_file",
    "expose",
    "group_add",
    "known_failures",
    "links",
    "ports",
    "post_start",
    "pre_stop",
    "profiles",
    "secrets",
    "ssh",
    "tmpfs",
    "volumes",
    "volumes_from",
];

/// The value of `key`. Tags stay on `above`, since they also apply to the files further below.
pub(in crate::file) fn merge(key: &str, below: Node, above: Node) -> Node {
    if below.is_null() || tag(&above).is_some() || ["command", "entrypoint", "ready"].contains(&key)
    {
        return above;
    } else if above.is_null() {
        return below;
    }
    // The `environment` of a secret is one name.
    let is_scalar = below.depth() + above.depth() == 0;
    let [mut below, mut above] = [below, above].map(|node| match key {
        "build" if !node.is_map() => {
            node.with(Value::Map(vec![(node.with_text("context"), node.clone())]))
        }
        _ if MAPS.contains(&key) && !is_scalar => as_map(node),
        _ => node,
    });
    if let (Some(all), Some(more)) = (below.entries_mut(), above.entries_mut()) {
        let places: BTreeMap<String, usize> =
            all.iter().map(|(name, _)| name.text().to_owned()).zip(0..).collect();
        for (name, value) in std::mem::take(more) {
            let Some((_, old)) = places.get(name.text()).map(|at| &mut all[*at]) else {
                all.push((name, value));
                continue;
            };
            *old = match key {
                "environment" | "args" | "files" | "headers" | "requests" => value,
                // The short form has a condition too.
                "depends_on" if value.is_null() => value,
                "services" | "scripts" => service(std::mem::take(old), value),
                _ => merge(name.text(), std::mem::take(old), value),
            };
        }
        below
    } else if LISTS.contains(&key) {
        let (mut all, mut places) = (Vec::new(), BTreeMap::new());
        for item in below.items().iter().chain(above.items()) {
            let at = identity(key, item)
                .map_or(all.len(), |name| *places.entry(name).or_insert(all.len()));
            if at == all.len() {
                all.push(item.clone());
            } else {
                all[at] = item.clone();
            }
        }
        above.with(Value::List(all))
    } else {
        above
    }
}

/// Merges two services. Their number of replicas has three spellings, and the upper one counts.
pub(in crate::file) fn service(mut below: Node, above: Node) -> Node {
    if service::counts(&above).next().is_some() {
        below.take("replicas");
        below.take("scale");
        below.get_mut("deploy").and_then(|deploy| deploy.take("replicas"));
    }
    merge("", below, above)
}

/// What a list has only once.
fn identity(key: &str, item: &Node) -> Option<String> {
    let name = match key {
        "volumes" => Volume::read(item).ok()?.target.trim_end_matches('/'),
        "secrets" | "configs" => item
            .get("target")
            .or(item.get("source"))
            .unwrap_or(item)
            .text()
            .trim_start_matches("/run/secrets/"),
        "env_file" => "",
        _ => item.text(),
    };
    (!name.is_empty()).then(|| name.to_owned())
}

/// A list of `NAME=value` or `NAME` as a map. Any other value stays as it is.
pub(in crate::file) fn as_map(node: Node) -> Node {
    if node.is_null() || node.items().iter().any(|item| item.depth() > 0) {
        return node;
    }
    let entry = |item: &Node| match item.text().split_once('=') {
        Some((name, value)) => (item.with_text(name), item.with_text(value)),
        None => (item.clone(), item.with(Value::default())),
    };
    node.with(Value::Map(node.items().iter().map(entry).collect()))
}

/// `node` without tags, and without what they reset.
pub(super) fn untagged(mut node: Node) -> Node {
    match (tag(&node), &mut node.value) {
        (Some(_), Value::Map(entries)) => return untagged(entries.remove(0).1),
        (_, Value::Map(entries)) => {
            *entries = entries
                .drain(..)
                .filter(|(_, value)| tag(value) != Some(RESET))
                .map(|(key, value)| (key, untagged(value)))
                .collect()
        }
        (_, Value::List(items)) => {
            *items = items.drain(..).filter(|item| tag(item) != Some(RESET)).map(untagged).collect()
        }
        (_, Value::Null(_) | Value::Text(_)) => {}
    }
    node
}

fn tag(node: &Node) -> Option<&'static str> {
    [RESET, OVERRIDE]
        .into_iter()
        .find(|tag| matches!(node.entries(), [(key, _)] if key.text() == *tag))
}
