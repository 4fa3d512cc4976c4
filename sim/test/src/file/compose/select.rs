//! Which services run, and what they get from each other: dependencies, builds and trust.

use std::collections::{BTreeMap, BTreeSet};

use super::merge::{as_map, merge};
use super::scripts::is_script;
use crate::file::node::{Node, Value};
use crate::file::{Context, Read};

/// Removes the services that no profile asks for, or that have no replica.
pub(in crate::file) fn apply(context: &Context<'_>, root: &mut Node) -> Read<()> {
    let mut active = BTreeSet::from_iter(context.shared.given.profiles.clone());
    if active.is_empty() {
        let listed = context.variables.get("COMPOSE_PROFILES").unwrap_or_default().split(',');
        active.extend(listed.map(|name| name.trim().to_owned()));
    }
    active.extend(root.items_of("profiles").iter().map(|name| name.text().to_owned()));
    for (_, service) in root.entries_of("services").iter().filter(|(_, node)| is_script(node)) {
        active.extend(service.items_of("profiles").iter().map(|name| name.text().to_owned()));
    }
    share_builds(context, root)?;
    let Some(services) = root.get_mut("services").and_then(Node::entries_mut) else {
        return Ok(());
    };
    let is_off = |node: &Node| {
        let own = node.items_of("profiles");
        !own.is_empty()
            && !own.iter().map(Node::text).chain(["*"]).any(|name| active.contains(name))
    };
    let is_empty = |node: &Node| {
        node.get("scale")
            .or_else(|| node.get("deploy")?.get("replicas"))
            .is_some_and(|count| count.text() == "0")
    };
    let mut remove = |is_gone: &dyn Fn(&Node) -> bool| -> BTreeSet<String> {
        services
            .extract_if(.., |(_, node)| is_gone(node))
            .map(|(key, _)| key.text().to_owned())
            .collect()
    };
    let (off, empty) = (remove(&is_off), remove(&is_empty));
    let is_own = |node: &Node| {
        !is_only_an_image(node)
            || node.get("upgrade").is_some_and(|next| next.get("build").is_some())
    };
    let has_own_code = services.iter().any(|(_, node)| is_own(node) && !is_script(node));
    for (_, node) in services {
        let givers = node.items_of("volumes_from").iter();
        let linked = node
            .items_of("links")
            .iter()
            .chain(givers.filter(|item| !item.text().starts_with("container:")))
            .map(|link| link.with_text(link.text().split(':').next().unwrap_or_default()));
        let linked = node
            .get("depends_on")
            .or(node.get("links"))
            .unwrap_or(node)
            .with(Value::List(linked.collect()));
        let mut needs =
            as_map(merge("depends_on", linked, node.take("depends_on").unwrap_or_default()));
        for (name, need) in needs.entries().iter().filter(|(name, _)| off.contains(name.text())) {
            if need.optional("required", Node::flag)? != Some(false) {
                return name.refuse(format!(
                    "`{}` is in no active profile: name one with --profile",
                    name.text()
                ));
            }
        }
        if let Some(all) = needs.entries_mut() {
            all.retain(|(name, _)| !off.contains(name.text()) && !empty.contains(name.text()));
        }
        node.set("depends_on", needs);
        if has_own_code
            && !is_own(node)
            && ["trusted", "disk", "torn_appends"].iter().all(|key| node.get(key).is_none())
        {
            node.set("trusted", node.with_text("true"));
        }
    }
    Ok(())
}

/// A service, a script or a client whose image a service builds is built too.
fn share_builds(context: &Context<'_>, root: &mut Node) -> Read<()> {
    let name = |node: &Node| Some(node.get("image")?.text().trim_end_matches(":latest").to_owned());
    let builds: BTreeMap<String, Node> = root
        .entries_of("services")
        .iter()
        .filter_map(|(_, node)| name(node).zip(node.get("build").cloned()))
        .collect();
    let mut programs = Vec::new();
    for (key, value) in root.entries_mut().into_iter().flatten() {
        match key.text() {
            "services" | "scripts" => {
                programs.extend(value.entries_mut().into_iter().flatten().map(|(_, node)| node))
            }
            "workload" => programs.push(value),
            _ => {}
        }
    }
    for node in programs.into_iter().filter(|node| is_only_an_image(node)) {
        if let Some(build) = name(node).and_then(|name| builds.get(&name)) {
            context.spend(build.weight()).map_err(|why| node.problem(why))?;
            node.set("build", build.clone());
        }
    }
    Ok(())
}

fn is_only_an_image(node: &Node) -> bool {
    node.get("image").is_some() && node.get("build").is_none()
}
