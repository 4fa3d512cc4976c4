//! The key `script` of a service. It moves that service to `scripts`.

use crate::file::node::{Node, Value};
use crate::file::{Read, keys};

/// True if the service is a script.
pub(super) fn is_script(service: &Node) -> bool {
    service.get("script").is_some_and(|value| value.flag() != Ok(false))
}

pub(in crate::file) fn apply(root: &mut Node) -> Read<()> {
    let Some(services) = root.get_mut("services").and_then(Node::entries_mut) else {
        return Ok(());
    };
    let moved = Vec::from_iter(services.extract_if(.., |(_, node)| is_script(node)));
    for (name, service) in &moved {
        for (other, node) in services.iter_mut() {
            if let Some((need, _)) =
                node.entries_of("depends_on").iter().find(|(need, _)| need.text() == name.text())
            {
                return need.refuse(format!(
                    "`{}` is a script, so no service can wait for it",
                    name.text()
                ));
            }
            // A script waits for all services, and only this tells that one of them ends.
            let condition =
                service.get("depends_on").and_then(|all| all.get(other.text())?.get("condition"));
            if condition.is_some_and(|word| word.text() == "service_completed_successfully") {
                node.set("one_shot", service.with_text("true"));
            }
        }
    }
    for (name, service) in moved {
        let mut scripts = root.take("scripts").unwrap_or(name.with(Value::Map(Vec::new())));
        if scripts.get(name.text()).is_some() {
            return name.refuse(format!("`scripts` has a `{}` too: rename that", name.text()));
        }
        let script = as_script(service)?;
        scripts.entries_mut().into_iter().for_each(|all| all.push((name.clone(), script.clone())));
        root.set("scripts", scripts);
    }
    Ok(())
}

/// The keys of `service` that a script has too, and those under `script`.
fn as_script(mut service: Node) -> Read<Node> {
    let settings = service.take("script").unwrap_or_default();
    if !settings.is_map() {
        settings.flag()?;
    }
    let known = [keys::PROGRAM, keys::PLACE, keys::CONTAINER].concat();
    if let Some(all) = service.entries_mut() {
        all.retain(|(key, _)| known.iter().any(|own| own.0 == key.text()));
        all.extend_from_slice(settings.entries());
    }
    if service.get("when").is_none() {
        service.set("when", settings.with_text("during_and_after"));
    }
    Ok(service)
}
