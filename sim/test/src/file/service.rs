//! The entries of `services`.

use std::collections::BTreeMap;
use std::time::Duration;

use starling_guest::Program;

use starling_harness::internal::{FileSystem, check_name};

use super::node::Node;
use super::placeholders::Layout;
use super::program::{self, Surroundings};
use super::ready::Ready;
use super::shape::choices;
use super::volumes::Volume;
use super::{Context, Problem, Read, faults, ready};

const REPLICAS_MAX: u16 = 100;

/// The limit of DNS.
const NAME_BYTES_MAX: usize = 253;

/// All machines can run 512 programs at once, and clients need some.
const MACHINES_MAX: u16 = 250;

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) name: String,
    pub(crate) replicas: Vec<Replica>,
    /// What its first start waits for: services by their places in the file.
    pub(crate) needs: Vec<(usize, Stage)>,
    pub(crate) faults: faults::Chosen,
    /// It is lossless if the service is trusted.
    pub(crate) disk: FileSystem,
    /// It does not start again after exit code 0.
    pub(crate) restarts_on_failure: bool,
    /// Another service waits for its end.
    pub(crate) runs_once: bool,
    /// What its health check adds to the time for readiness.
    pub(crate) start_period: Duration,
    pub(crate) missing: Vec<Problem>,
}

#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) program: Program,
    pub(crate) ready: Option<Ready>,
    /// Each with its line.
    pub(crate) post_ready: Vec<(usize, Program)>,
}

/// How far the first start of a replica has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    #[default]
    Waiting,
    Started,
    Ready,
    /// Its `post_ready` is over too.
    Healthy,
    Completed,
}

/// Reads the names of the services, and their numbers of replicas.
pub(super) fn layout(services: &Node) -> Read<Layout> {
    let (mut layout, mut machines) = (Layout(Vec::new()), 0);
    for (key, node) in services.entries() {
        let (name, others) = (key.text(), layout.0.iter().map(|(name, _)| name.as_str()));
        if name.len() > NAME_BYTES_MAX {
            return key.refuse(format!("the name of a service may have {NAME_BYTES_MAX} letters"));
        }
        check_name(name, others)
            .map_err(|why| key.problem(format!("the service `{name}` {why}")))?;
        let deployed = node.get("deploy").and_then(|deploy| deploy.get("replicas"));
        let mut counts = [node.get("replicas"), node.get("scale"), deployed].into_iter().flatten();
        let count = counts.next().map_or(Ok(1), |count| count.number(1..=REPLICAS_MAX))?;
        machines += count;
        if let Some(second) = counts.next() {
            return second.refuse("the number of replicas is there twice");
        } else if machines > MACHINES_MAX {
            return key.refuse(format!("all services together may have {MACHINES_MAX} replicas"));
        } else if node.get("command").or(node.get("entrypoint")).is_none() {
            return key.refuse(format!("the service `{name}` needs a `command`"));
        }
        layout.0.push((name.to_owned(), count));
    }
    if layout.0.is_empty() { services.refuse("`services` needs a service") } else { Ok(layout) }
}

/// Reads the service at this place. `inherited` and `disk` are the settings of the file.
pub(super) fn read(
    context: &Context<'_>,
    place: usize,
    node: &Node,
    inherited: &faults::Chosen,
    disk: Option<&Node>,
) -> Read<Service> {
    let (name, count) = context.layout.0[place].clone();
    let restart = node.get("restart").map_or("no", Node::text);
    let (mut replicas, mut missing) = (Vec::new(), Vec::new());
    for index in 0..count {
        let node = context.fill(node, Some((place, index)))?;
        let mut around = Surroundings::read(context, &node)?;
        let pre_start = hooks(context, &mut around, node.items_of("pre_start"), index, true)?;
        let mut program = around.main(&node)?;
        program = pre_start
            .into_iter()
            .fold(around.disk.add_to(program), |all, (_, one)| all.set_up(one));
        if restart != "no" {
            program = program.may_exit();
        }
        if node.get("kill").is_some_and(|kill| kill.text() == "all") {
            program = program.killed_together();
        }
        let ready = ready::read(&mut around, &node)?;
        let post_ready = hooks(context, &mut around, node.items_of("post_ready"), index, false)?;
        replicas.push(Replica { program, ready, post_ready });
        missing.extend(around.missing);
    }
    missing.sort();
    missing.dedup();
    let faults =
        node.optional("faults", |list| faults::read(list, inherited))?.unwrap_or(inherited.clone());
    Ok(Service {
        name,
        replicas,
        needs: needs(&context.layout, node)?,
        faults: if node.is_on("trusted")? {
            faults.for_trusted(node.items_of("faults"))?
        } else {
            faults
        },
        disk: file_system(node, disk)?,
        restarts_on_failure: restart == "on-failure",
        runs_once: false,
        start_period: node.optional("healthcheck", ready::start_period)?.unwrap_or_default(),
        missing,
    })
}

fn file_system(service: &Node, inherited: Option<&Node>) -> Read<FileSystem> {
    let (own, torn) = (service.get("disk"), service.get("torn_appends"));
    if service.is_on("trusted")? {
        let refuse =
            |key: &Node| key.refuse("the disk of a `trusted` service loses nothing: remove this");
        return own.or(torn).map_or(Ok(FileSystem::Lossless), refuse);
    }
    match (own.or(inherited).map(Node::text), torn) {
        (Some("posix"), Some(torn)) if torn.text() == "cut" => {
            torn.refuse("`disk: posix` can leave zeros in an append: remove this, or use `ext4`")
        }
        (Some("posix"), _) => Ok(FileSystem::Posix),
        (Some("xfs"), _) => Ok(FileSystem::Xfs),
        _ => Ok(FileSystem::Ext4),
    }
}

/// The commands that run on the replica at `index`, each with its line.
fn hooks(
    context: &Context<'_>,
    around: &mut Surroundings<'_>,
    items: &[Node],
    index: u16,
    per_replica: bool,
) -> Read<Vec<(usize, Program)>> {
    let mut found = Vec::new();
    for item in items {
        if item.text().starts_with('-') {
            return item.refuse("this is a list of commands: write each as `- command: [a, -b]`");
        } else if item.optional("per_replica", Node::flag)?.unwrap_or(per_replica) || index == 0 {
            let more = program::variables(context, item)?.into_iter();
            found.push((
                item.line,
                more.fold(around.main(item)?, |all, (name, value)| all.env(&name, value)),
            ));
            around.is_prepared = true;
        }
    }
    Ok(found)
}

fn needs(layout: &Layout, node: &Node) -> Read<Vec<(usize, Stage)>> {
    let listed = node.items_of("depends_on").iter().filter(|item| !item.is_map());
    let mapped =
        node.entries_of("depends_on").iter().map(|(key, value)| (key, value.get("condition")));
    let need = |(name, condition): (&Node, Option<&Node>)| {
        let stage = match condition.map(Node::text) {
            Some("service_healthy") => Stage::Healthy,
            Some("service_completed_successfully") => Stage::Completed,
            Some(_) | None => Stage::Started,
        };
        Ok((layout.find(name.text()).ok_or_else(|| unknown(layout, name, name.text()))?, stage))
    };
    listed.map(|name| (name, None)).chain(mapped).map(need).collect()
}

pub(super) fn unknown(layout: &Layout, node: &Node, name: &str) -> Problem {
    let advice = choices(name, layout.0.iter().map(|(name, _)| name.as_str()));
    node.problem(format!("there is no service `{name}`. {advice}"))
}

/// Checks and applies what concerns several services.
pub(super) fn connect(services: &mut [Service], nodes: &[(Node, Node)]) -> Read<()> {
    let mut waiting: Vec<usize> = (0..services.len()).collect();
    let blocker = |at: usize, waiting: &[usize]| {
        services[at].needs.iter().map(|need| need.0).find(|other| waiting.contains(other))
    };
    while let Some(free) = waiting.iter().position(|at| blocker(*at, &waiting).is_none()) {
        waiting.remove(free);
    }
    let mut chain = std::iter::successors(waiting.first().copied(), |at| blocker(*at, &waiting));
    if let Some(at) = chain.nth(services.len()) {
        let text = format!("`{}` depends on itself, in a circle", services[at].name);
        return nodes[at].1.need("depends_on")?.refuse(text);
    }
    let mut owners = BTreeMap::new();
    for (at, (key, node)) in nodes.iter().enumerate() {
        if services.iter().any(|other| other.needs.contains(&(at, Stage::Completed))) {
            (services[at].runs_once, services[at].faults) = (true, faults::Chosen::default());
        }
        for item in node.items_of("volumes") {
            let Volume { source, is_bind, .. } = Volume::read(item)?;
            let owner = *owners.entry(source).or_insert(key.text());
            if !is_bind && !source.is_empty() && owner != key.text() {
                return item.refuse(format!(
                    "`{owner}` has the volume `{source}` too, but services share no disk: start \
                     both from one script, or use `pre_start`"
                ));
            }
        }
    }
    Ok(())
}
