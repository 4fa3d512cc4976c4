//! A `pre_start` that names an `image`. Each of its commands becomes a service that runs once.
//!
//! As in Compose, such a command has a container of its own, with the volumes and the variables of
//! its service. It starts after the dependencies of that service, or after the command before it.

use super::merge::merge;
use crate::file::node::{Node, Value};
use crate::file::{Read, images};

/// What a command has from its service in any case, and what only with the service's own image.
const INHERITED: [&str; 5] = ["configs", "env_file", "environment", "pull_policy", "secrets"];
const OF_THE_IMAGE: [&str; 4] = ["build", "image", "user", "working_dir"];

pub(in crate::file) fn apply(root: &mut Node) -> Read<()> {
    let Some(services) = root.get_mut("services").and_then(Node::entries_mut) else {
        return Ok(());
    };
    let mut added = Vec::new();
    for (name, service) in services.iter_mut() {
        let Some(image) = service.items_of("pre_start").iter().find_map(|hook| hook.get("image"))
        else {
            continue;
        };
        if !images::has_image(service) {
            return image.refuse("a `pre_start` with an `image` needs a service with an image");
        }
        let mut needs = service.get("depends_on").cloned();
        for (number, hook) in (1..).zip(service.take("pre_start").unwrap_or_default().items()) {
            let own = name.with_text(&format!("{}.pre_start{number}", name.text()));
            let mut container = container(name, service, hook)?;
            if let Some(needs) = needs.replace(after(&own)) {
                container.set("depends_on", needs);
            }
            added.push((own, container));
        }
        let known = service.take("depends_on").unwrap_or_default();
        service.set("depends_on", merge("depends_on", known, needs.unwrap_or_default()));
    }
    services.extend(added);
    Ok(())
}

/// The service that runs `hook` for the `service` with this `name`.
fn container(name: &Node, service: &Node, hook: &Node) -> Read<Node> {
    if hook.is_on("per_replica")? {
        return hook.refuse("a `pre_start` with an `image` runs once: remove `per_replica`");
    }
    let mut container = hook.with(Value::Map(Vec::new()));
    let of_image = OF_THE_IMAGE.iter().filter(|_| hook.get("image").is_none());
    for key in INHERITED.iter().chain(of_image) {
        if let Some(value) = service.get(key) {
            container.set(key, value.clone());
        }
    }
    if !hook.is_map() {
        container.set("command", hook.clone());
    }
    for (key, value) in hook.entries() {
        if !["per_replica", "privileged"].contains(&key.text()) {
            let known = container.take(key.text()).unwrap_or_default();
            container.set(key.text(), merge(key.text(), known, value.clone()));
        }
    }
    container.set("volumes_from", hook.with(Value::List(vec![name.clone()])));
    Ok(container)
}

/// The value of `depends_on` that waits for the success of the service `name`.
fn after(name: &Node) -> Node {
    let mut condition = name.with(Value::Map(Vec::new()));
    condition.set("condition", name.with_text("service_completed_successfully"));
    name.with(Value::Map(vec![(name.clone(), condition)]))
}
