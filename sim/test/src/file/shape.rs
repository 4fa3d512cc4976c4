//! The forms that a value may have. They check a file, and give its JSON Schema.

use serde_json::{Map, Value, json};

use super::node::Node;
use super::{Problem, Read, compose, text};

/// A name, the form of its value, and a description.
pub(super) type Key = (&'static str, Shape, &'static str);

#[derive(Clone, Copy)]
pub(super) enum Shape {
    /// Any scalar. Its reader checks it, since a variable may stand for it.
    Text,
    /// One of these words.
    Word(&'static [&'static str]),
    List(&'static Shape),
    /// A map whose keys the user chooses.
    Named(&'static Shape),
    /// A map with keys from these tables.
    Keys(&'static [&'static [Key]]),
    /// At most one scalar, one list and one map.
    Either(&'static [Shape]),
}

impl Shape {
    /// Adds all that is wrong with the form of `node`, which is called `name`.
    pub(super) fn check(self, name: &str, node: &Node, problems: &mut Vec<Problem>) {
        if !self.fits(node) {
            let advice = text::suspicion(node.text()).map(|advice| format!(": {advice}"));
            let quotes = (node.is_map() && self.takes_text())
                .then(|| ". A text with `: ` or braces needs quotes".to_owned());
            let advice = advice.or(quotes).unwrap_or_default();
            return problems.push(node.problem(format!("{name} must be {}{advice}", self.words())));
        }
        match self {
            Self::Word(words) if !words.contains(&node.text()) => {
                let advice = choices(node.text(), words.iter().copied());
                problems
                    .push(node.problem(format!("{name} cannot be `{}`. {advice}", node.text())));
            }
            Self::Text | Self::Word(_) => {}
            Self::List(shape) => {
                let name = format!("each item of {name}");
                node.items().iter().for_each(|item| shape.check(&name, item, problems));
            }
            Self::Named(_) | Self::Keys(_) => {
                for (key, value) in node.entries() {
                    match self.of_key(key.text()) {
                        Ok(_) if value.is_null() => {}
                        Ok(shape) => shape.check(&format!("`{}`", key.text()), value, problems),
                        Err(_) if key.text().starts_with("x-") => {}
                        Err(why) => problems.push(
                            key.problem(format!("{name} has no key `{}`. {why}", key.text())),
                        ),
                    }
                }
            }
            Self::Either(all) => {
                all.iter()
                    .filter(|one| one.fits(node))
                    .for_each(|one| one.check(name, node, problems));
            }
        }
    }

    /// Like [`check`](Self::check), with the first problem alone.
    pub(super) fn demand(self, name: &str, node: &Node) -> Read<()> {
        let mut problems = Vec::new();
        self.check(name, node, &mut problems);
        problems.into_iter().next().map_or(Ok(()), Err)
    }

    /// The form of the value of `key` in this map, or advice.
    fn of_key(self, key: &str) -> Result<Self, String> {
        if let Self::Named(shape) = self {
            return Ok(*shape);
        }
        self.keys().find(|known| known.0 == key).map(|known| known.1).ok_or_else(|| {
            let typed = text::suspicion(key).map(|advice| format!("Perhaps {advice}"));
            let known = compose::unused::advice(key).map(str::to_owned).or(typed);
            known.unwrap_or_else(|| choices(key, self.keys().map(|known| known.0)))
        })
    }

    fn keys(self) -> impl Iterator<Item = &'static Key> {
        let tables = if let Self::Keys(tables) = self { tables } else { &[] };
        tables.iter().copied().flatten()
    }

    fn fits(self, node: &Node) -> bool {
        match self {
            Self::Text | Self::Word(_) => !node.is_list() && !node.is_map(),
            Self::List(_) => node.is_list(),
            Self::Named(_) | Self::Keys(_) => node.is_map(),
            Self::Either(all) => all.iter().any(|one| one.fits(node)),
        }
    }

    fn takes_text(self) -> bool {
        match self {
            Self::Text => true,
            Self::Either(all) => all.iter().any(|one| one.takes_text()),
            Self::Word(_) | Self::List(_) | Self::Named(_) | Self::Keys(_) => false,
        }
    }

    fn words(self) -> String {
        match self {
            Self::Text => "a text or number".to_owned(),
            Self::Word(words) => format!("one of {}", words.join(", ")),
            Self::List(_) => "a list".to_owned(),
            Self::Named(_) | Self::Keys(_) => "a map".to_owned(),
            Self::Either(all) => Vec::from_iter(all.iter().map(|one| one.words())).join(", or "),
        }
    }

    pub(super) fn schema(self) -> Value {
        match self {
            Self::Text => json!({ "type": ["string", "number", "boolean", "null"] }),
            Self::Word(words) => {
                json!({ "anyOf": [{ "enum": words }, { "type": "string", "pattern": "\\$" }] })
            }
            Self::List(shape) => json!({ "type": ["array", "null"], "items": shape.schema() }),
            Self::Named(shape) => {
                json!({ "type": ["object", "null"], "additionalProperties": shape.schema() })
            }
            Self::Keys(_) => {
                let property = |(name, shape, about): &Key| {
                    let mut schema = shape.schema();
                    schema["description"] = (*about).into();
                    ((*name).to_owned(), schema)
                };
                json!({
                    "type": ["object", "null"],
                    "properties": self.keys().map(property).collect::<Map<_, _>>(),
                    "patternProperties": { "^x-": {} },
                    "additionalProperties": false,
                })
            }
            Self::Either(all) => {
                json!({ "anyOf": Vec::from_iter(all.iter().map(|one| one.schema())) })
            }
        }
    }
}

/// A sentence with the one of `known` that was probably meant, or else with all.
pub(super) fn choices<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let known: Vec<&str> = known.into_iter().collect();
    let typed: String = typed.to_lowercase().chars().take(64).collect();
    match known.iter().map(|word| (strsim::osa_distance(&typed, word), word)).min() {
        Some((distance, word)) if distance <= word.len() / 3 => format!("Did you mean `{word}`?"),
        Some(_) | None => format!("Use one of: {}", known.join(", ")),
    }
}
