//! Where a script or a client runs: among the host's programs, in an image, or in a service.

use std::collections::BTreeMap;
use std::path::PathBuf;

use starling_guest::Program;

use super::container::Images;
use super::node::{Node, Value};
use super::placeholders::Place;
use super::program::Surroundings;
use super::service::{self, Service};
use super::{Context, Read, images, keys};

/// The keys of a program that a command in a service can have.
const OF_A_COMMAND: [&str; 7] =
    ["command", "entrypoint", "env_file", "environment", "service", "user", "working_dir"];

#[derive(Debug)]
pub(crate) enum Runner {
    /// On the machine of its caller.
    Own(Box<Program>),
    /// On that of a replica, which [has its program](service::Replica::commands). So that follows
    /// upgrades and mutants.
    InService(Place, Caller),
}

/// Who runs a command in a service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Caller {
    Script(String),
    Workload,
    /// With its path.
    TestCommand(PathBuf),
    Task,
    /// The check of a task.
    Check {
        has_succeeded: bool,
    },
}

impl Runner {
    /// `None`: it runs in a service.
    pub(crate) fn program(&self) -> Option<&Program> {
        if let Self::Own(program) = self { Some(program) } else { None }
    }
}

/// What surrounds the script or the client at `node`, if it does not run in a service.
pub(super) fn surroundings<'a>(
    context: &'a Context<'a>,
    name: &str,
    node: &Node,
) -> Read<Surroundings<'a>> {
    let image = images::read(context, name, node)?;
    if image.is_none() {
        images::refuse_container_keys(node)?;
    }
    Surroundings::read(context, node, image.map(Images::only))
}

/// The replica that the key `service` of `node` names. A service stands for its first one.
pub(super) fn replica(context: &Context<'_>, node: &Node) -> Read<Option<Place>> {
    let Some(name) = node.get("service") else { return Ok(None) };
    let of_programs = [keys::PROGRAM, keys::PLACE, keys::CONTAINER].concat();
    for key in of_programs.iter().map(|key| key.0).chain(["controls"]) {
        if let Some(value) = node.get(key).filter(|_| !OF_A_COMMAND.contains(&key)) {
            return value.refuse(format!("a command in a `service` cannot have `{key}`"));
        }
    }
    let layout = &context.layout;
    let numbered = || {
        let (service, number) = name.text().rsplit_once('-')?;
        let place = (layout.find(service)?, number.parse::<u16>().ok()?.checked_sub(1)?);
        Some(place).filter(|(service, index)| *index < layout.0[*service].1)
    };
    let found = layout.find(name.text()).map(|service| (service, 0)).or_else(numbered);
    found.map(Some).ok_or_else(|| service::unknown(layout, name, name.text()))
}

/// The scripts and the workload.
fn callers(root: &Node) -> impl Iterator<Item = (Caller, &Node)> {
    let scripts = root.entries_of("scripts").iter();
    let scripts = scripts.map(|(name, node)| (Caller::Script(name.text().to_owned()), node));
    scripts.chain(root.get("workload").map(|node| (Caller::Workload, node)))
}

/// The programs that scripts and clients run in the replica at `place`.
pub(super) fn commands(
    context: &Context<'_>,
    around: &mut Surroundings<'_>,
    place: Place,
) -> Read<BTreeMap<Caller, Program>> {
    let mut all = BTreeMap::new();
    for (caller, node) in callers(&context.root) {
        // The reader of the caller says what is wrong with it.
        if replica(context, node) == Ok(Some(place)) {
            let own = node.entries().iter().filter(|(key, _)| OF_A_COMMAND.contains(&key.text()));
            let node = context.fill(&node.with(Value::Map(own.cloned().collect())), Some(place))?;
            // The service may make the program when it starts.
            around.is_prepared = true;
            let program = around.exec(&node)?;
            let is_client = caller == Caller::Workload;
            all.insert(caller, if is_client { program.without_preemption() } else { program });
        }
    }
    Ok(all)
}

/// Refuses a command in a service that has ended by then.
pub(super) fn connect(context: &Context<'_>, services: &[Service]) -> Read<()> {
    for (_, node) in callers(&context.root) {
        if let Some((place, _)) =
            replica(context, node)?.filter(|(place, _)| services[*place].runs_once)
        {
            let text = format!(
                "`{}` runs once, and has ended by then: use its `image`",
                services[place].name
            );
            return node.need("service")?.refuse(text);
        }
    }
    Ok(())
}
