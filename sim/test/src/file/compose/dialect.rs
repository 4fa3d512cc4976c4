//! Rewrites the values that Compose reads in a way of its own, in services with an image.

use std::time::Duration;

use starling_harness::cli::parse_duration;

use crate::file::node::{Node, Value};
use crate::file::{Context, Read, images};

pub(in crate::file) fn apply(context: &Context<'_>, root: &mut Node) -> Read<()> {
    let services = root.get_mut("services").and_then(Node::entries_mut).into_iter().flatten();
    services
        .filter(|(_, node)| images::has_image(node))
        .try_for_each(|(_, node)| rewrite(context, node))
}

fn rewrite(context: &Context<'_>, node: &mut Node) -> Read<()> {
    const HOUR: Duration = Duration::from_secs(3_600);
    for (key, value) in node.entries_mut().into_iter().flatten() {
        let (is_text, time) =
            (matches!(value.value, Value::Text(_)), parse_duration(value.text()).ok());
        match (key.text(), value.text()) {
            ("command" | "entrypoint", _) if is_text && value.is_for_compose() => {
                *value = words(context, value)?
            }
            // Compose takes these as not set.
            ("hostname" | "mem_limit" | "restart" | "user" | "working_dir", "")
            | ("mem_limit", "0")
                if is_text =>
            {
                *value = Node::default()
            }
            ("test", _) if value.items().is_empty() => *value = Node::default(),
            ("timeout" | "start_interval", text) if text == "0" || text == "0s" => {
                *value = Node::default()
            }
            ("interval" | "start_period" | "stop_grace_period", "0") => {
                *value = value.with_text("0s")
            }
            // No run is longer.
            ("interval" | "start_period" | "stop_grace_period" | "timeout", _)
                if time > Some(HOUR) =>
            {
                *value = value.with_text("1h")
            }
            ("healthcheck", _) => rewrite(context, value)?,
            ("pre_start", _) if !value.is_for_compose() => {}
            ("pre_start" | "post_start" | "pre_stop", _) => {
                if let Value::List(hooks) = &mut value.value {
                    hooks.iter_mut().try_for_each(|hook| rewrite(context, hook))?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Splits a command. Unlike a shell, Compose has no comments, knows `\n` and `\t`, takes a
/// backslash out before any letter, and stops at an operator.
fn words(context: &Context<'_>, node: &Node) -> Read<Node> {
    let (mut all, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut letters = node.text().chars();
    while let Some(letter) = letters.next() {
        match (letter, quote) {
            ('\\', None | Some('"')) => {
                word.get_or_insert_default().extend(letters.next().map(|next| match next {
                    'n' => '\n',
                    't' => '\t',
                    other => other,
                }))
            }
            ('"' | '\'', None) => (quote, word) = (Some(letter), word.or(Some(String::new()))),
            _ if quote == Some(letter) => quote = None,
            (' ' | '\t' | '\n' | '\r', None) => all.extend(word.take()),
            (';' | '&' | '|' | '<' | '>', None) => {
                word.take_if(|descriptor| letter == '>' && descriptor.parse::<u8>().is_ok());
                context.warn(node.problem(format!("warning: as in Compose, the command ends at `{letter}`. For a shell, write [sh, -c, \"…\"]")));
                break;
            }
            _ => word.get_or_insert_default().push(letter),
        }
    }
    if quote.is_some() {
        return node.refuse("a quote is not closed");
    }
    Ok(node.with(Value::List(all.iter().chain(&word).map(|word| node.with_text(word)).collect())))
}
