//! What the command `config` prints: the merged file, with the long forms that Compose prints.

use serde_json::{Map, Value as Json, json};

use crate::file::node::{Node, Value};
use crate::file::volumes::{Volume, normal};
use crate::file::{Context, Read, images, program, ready};

pub(in crate::file) fn json(context: &Context<'_>, root: &Node) -> Read<Json> {
    let mut all = plain(root);
    for (name, node) in root.entries_of("services") {
        let mut own = plain(node);
        own.as_object_mut().and_then(|own| own.remove("env_file"));
        own["environment"] = program::environment(context, node)?.into_iter().collect();
        for (key, value) in node.entries().iter().filter(|(_, value)| !value.is_null()) {
            own[key.text()] = match key.text() {
                "command" | "entrypoint" => program::words(value)?.into(),
                "volumes" => {
                    value.items().iter().map(|item| volume(context, item)).collect::<Read<_>>()?
                }
                "ports" | "expose" => ready::ports(value.items())?.into(),
                "build" => {
                    let build = images::build(context, value)?;
                    json!({ "context": normal(&build.context).to_string_lossy(), "options": build.options })
                }
                _ => continue,
            };
        }
        all["services"][name.text()] = own;
    }
    Ok(all)
}

fn volume(context: &Context<'_>, item: &Node) -> Read<Json> {
    let Volume { source, is_bind, target, is_read_only } = Volume::read(item)?;
    let path = if is_bind { normal(&context.path(item, source)) } else { source.into() };
    Ok(json!({ "source": path.to_string_lossy(), "target": target, "read_only": is_read_only }))
}

fn plain(node: &Node) -> Json {
    match &node.value {
        Value::Null(_) => Json::Null,
        Value::Text(text) => text.as_str().into(),
        Value::List(items) => items.iter().map(plain).collect(),
        Value::Map(entries) => {
            Map::from_iter(entries.iter().map(|(key, value)| (key.text().to_owned(), plain(value))))
                .into()
        }
    }
}
