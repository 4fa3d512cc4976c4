//! The key `volumes_from`. It becomes items of `volumes`.

use crate::file::compose::merge::merge;
use crate::file::node::{Node, Value};
use crate::file::volumes::Volume;
use crate::file::{Context, Read, images, service};

/// Gives each service in `root` the volumes of those that it names.
pub(in crate::file) fn volumes_from(context: &Context<'_>, root: &mut Node) -> Read<()> {
    let Some(services) = root.get_mut("services").and_then(Node::entries_mut) else {
        return Ok(());
    };
    // A service gets its own volumes before it passes them on.
    while let Some(first) = services.iter().find_map(|(_, node)| node.get("volumes_from")).cloned()
    {
        let passes_on = |item: &Node| {
            place_of(context, item).is_ok_and(|at| services[at].1.get("volumes_from").is_some())
        };
        let is_next = |node: &Node| {
            node.get("volumes_from").is_some_and(|list| !list.items().iter().any(passes_on))
        };
        let Some(heir) = services.iter().position(|(_, node)| is_next(node)) else {
            return first.refuse("`volumes_from` goes in a circle");
        };
        let (list, mut all) =
            (services[heir].1.take("volumes_from").unwrap_or_default(), Vec::new());
        for item in list.items() {
            let (name, giver) = &mut services[place_of(context, item)?];
            let given = name_volumes(context, name.text(), giver)?;
            context.spend(given.weight()).map_err(|why| item.problem(why))?;
            for mut volume in given.items().iter().cloned() {
                if item.text().ends_with(":ro") {
                    volume.set("read_only", volume.with_text("true"));
                }
                all.push(volume);
            }
        }
        let node = &mut services[heir].1;
        // Its own items replace those with the same target.
        let own = node.take("volumes").unwrap_or_default();
        node.set("volumes", merge("volumes", list.with(Value::List(all)), own));
    }
    Ok(())
}

/// The place of the service that an item of `volumes_from` names.
fn place_of(context: &Context<'_>, item: &Node) -> Read<usize> {
    let name = item.text().split(':').next().unwrap_or_default();
    if name == "container" && item.text().contains(':') {
        return item.refuse("a simulation has no other containers: name a service");
    }
    context.layout.find(name).ok_or_else(|| service::unknown(&context.layout, item, name))
}

/// Gives all volumes of a service a source, also those of its image. Returns them in the long form.
fn name_volumes(context: &Context<'_>, name: &str, service: &mut Node) -> Read<Node> {
    let mut items = service.items_of("volumes").to_vec();
    for target in
        images::read(context, name, service)?.iter().flat_map(|image| &image.config.volumes)
    {
        let covers = |item: &Node| {
            Volume::read(item)
                .is_ok_and(|own| own.target.trim_end_matches('/') == target.trim_end_matches('/'))
        };
        if !items.iter().any(covers) {
            items.push(service.with_text(&format!("/{}", target.trim_start_matches('/'))));
        }
    }
    let mut all = Vec::new();
    for (number, item) in (1..).zip(&items) {
        let Volume { source, target, is_read_only, .. } = Volume::read(item)?;
        let mut long = if item.is_map() { item.clone() } else { item.with(Value::Map(Vec::new())) };
        let source = if source.is_empty() { format!("{name}-{number}") } else { source.to_owned() };
        for (key, text) in
            [("source", &*source), ("target", target), ("read_only", &is_read_only.to_string())]
        {
            long.set(key, item.with_text(text));
        }
        all.push(long);
    }
    let all = service.with(Value::List(all));
    service.set("volumes", all.clone());
    Ok(all)
}
