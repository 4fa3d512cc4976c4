//! The entries of `services`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use starling_guest::Program;
use starling_image::Image;

use starling_harness::internal::{FileSystem, check_name};

use super::node::Node;
use super::placeholders::Layout;
use super::program::{self, Surroundings};
use super::ready::Ready;
use super::shape::choices;
use super::volumes::Volume;
use super::{Context, Problem, Read, faults, images, keys, ready, upgrade};

const REPLICAS_MAX: u16 = 100;

/// The limit of DNS.
const NAME_BYTES_MAX: usize = 253;

/// All machines can run 512 programs at once, and clients need some.
const MACHINES_MAX: u16 = 250;

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) name: String,
    pub(crate) replicas: Vec<Replica>,
    /// More names in DNS.
    pub(crate) aliases: Vec<String>,
    pub(crate) has_image: bool,
    /// The ports that the file or the image names.
    pub(crate) ports: Vec<u16>,
    /// The file names them, so one must open if nothing else tells that it is ready.
    pub(crate) needs_port: bool,
    /// What its first start waits for: services by their places in the file.
    pub(crate) needs: Vec<(usize, Stage)>,
    pub(crate) faults: faults::Chosen,
    /// The patterns of the requests that it may get twice.
    pub(crate) repeatable: Vec<String>,
    /// It is lossless if the service is trusted.
    pub(crate) disk: FileSystem,
    /// It does not start again after exit code 0.
    pub(crate) restarts_on_failure: bool,
    /// Its program may end by itself.
    pub(crate) may_restart: bool,
    /// It runs to its end, once.
    pub(crate) runs_once: bool,
    pub(crate) has_pre_start: bool,
    /// Seeds may share the disks of its first start.
    pub(crate) shares_start: bool,
    /// What its health check adds to the time for readiness.
    pub(crate) start_period: Duration,
    pub(crate) failing_max: Option<u16>,
    pub(crate) has_zero_downtime: bool,
    /// The longest `stop_grace_period` that one of its versions names.
    pub(crate) grace: Duration,
    pub(crate) next: Option<Box<Service>>,
    /// What runs before this version does, each with its line.
    pub(crate) migration: Vec<(usize, Program)>,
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
        let mut counts = counts(node);
        let count = counts.next().map_or(Ok(1), |count| count.number(1..=REPLICAS_MAX))?;
        machines += count;
        if let Some(second) = counts.find(|other| other.text() != count.to_string()) {
            return second.refuse("the number of replicas is there twice");
        } else if machines > MACHINES_MAX {
            return key.refuse(format!("all services together may have {MACHINES_MAX} replicas"));
        } else if node.get("command").or(node.get("entrypoint")).is_none()
            && !images::has_image(node)
        {
            return key.refuse(format!(
                "the service `{name}` needs a `command`, an `image` or a `build`"
            ));
        }
        layout.0.push((name.to_owned(), count));
    }
    if layout.0.is_empty() { services.refuse("`services` needs a service") } else { Ok(layout) }
}

/// The keys that give the number of its replicas.
pub(super) fn counts(node: &Node) -> impl Iterator<Item = &Node> {
    let deployed = node.get("deploy").and_then(|deploy| deploy.get("replicas"));
    [node.get("replicas"), node.get("scale"), deployed].into_iter().flatten()
}

/// Reads the service at this place. `inherited` and `disk` are the settings of the file.
pub(super) fn read(
    context: &Context<'_>,
    place: usize,
    node: &Node,
    inherited: &faults::Chosen,
    disk: Option<&Node>,
) -> Read<Service> {
    let name = &context.layout.0[place].0;
    let image = images::read(context, name, node)?;
    let mut service = version(context, place, node, (inherited, disk), (image.clone(), None))?;
    if let Some(node) = node.optional("upgrade", |keys| upgrade::next_version(node, keys))? {
        let images = (images::read(context, &format!("the upgrade of {name}"), &node)?, image);
        let next = version(context, place, &node, (inherited, disk), images)?;
        service.missing.extend(next.missing.clone());
        service.start_period = service.start_period.max(next.start_period);
        service.grace = service.grace.max(next.grace);
        service.next = Some(next.into());
    }
    service.missing.sort();
    service.missing.dedup();
    Ok(service)
}

/// Reads one version of a service. A later one also has the image of the `first`.
fn version(
    context: &Context<'_>,
    place: usize,
    node: &Node,
    (inherited, disk): (&faults::Chosen, Option<&Node>),
    (image, first): (Option<Arc<Image>>, Option<Arc<Image>>),
) -> Read<Service> {
    let ((name, count), restart) = (context.layout.0[place].clone(), restart(node)?);
    let grace = node.optional("stop_grace_period", |time| time.time(0))?.unwrap_or_default();
    if let Some((key, value)) = keys::CONTAINER
        .iter()
        .find_map(|key| Some((key.0, node.get(key.0)?)))
        .filter(|_| image.is_none())
    {
        return value.refuse(format!("`{key}` needs an `image` or a `build`"));
    }
    let mut ports = ready::ports(&[node.items_of("ports"), node.items_of("expose")].concat())?;
    let needs_port = !ports.is_empty();
    let mut start_period =
        node.optional("healthcheck", ready::start_period)?.unwrap_or_default() + grace;
    if let Some(config) = image.as_ref().map(|image| &image.config) {
        let exposed = Vec::from_iter(
            config.ports.iter().filter(|_| !needs_port).map(|port| node.with_text(port)),
        );
        ports.extend(ready::ports(&exposed).unwrap_or_default());
        let has_check = !config.health_test.is_empty() || node.get("healthcheck").is_some();
        start_period += ready::LISTEN_WITHIN + config.healthy_within * has_check.into();
    }
    let (mut replicas, mut missing, mut migration) = (Vec::new(), Vec::new(), Vec::new());
    for index in 0..count {
        let node = context.fill(node, Some((place, index)))?;
        let mut around =
            Surroundings::read(context, &node, image.clone().map(|own| (own, first.clone())))?;
        for (line, program) in
            hooks(context, &mut around, node.items_of("migration"), index, false)?
        {
            migration.push((line, around.disk.add_to(program)));
        }
        // A migration has a disk of its own.
        around.is_prepared = false;
        let pre_start = hooks(context, &mut around, node.items_of("pre_start"), index, true)?;
        let mut program = around.service(&node)?;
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
    let faults =
        node.optional("faults", |list| faults::read(list, inherited))?.unwrap_or(inherited.clone());
    let faults = faults.for_requests_of(node)?;
    Ok(Service {
        name,
        replicas,
        needs: needs(&context.layout, node)?,
        has_pre_start: !node.items_of("pre_start").is_empty(),
        shares_start: (node.get("shared_start").is_none() || node.is_on("shared_start")?)
            && !node.is_on("print_calls")?,
        faults: if node.is_on("trusted")? {
            faults.for_trusted(node.items_of("faults"))?
        } else {
            faults
        },
        repeatable: node
            .items_of("repeatable")
            .iter()
            .map(faults::repeatable)
            .collect::<Read<_>>()?,
        disk: file_system(node, disk)?,
        restarts_on_failure: restart == "on-failure",
        may_restart: restart != "no",
        runs_once: node.is_on("one_shot")?,
        start_period,
        aliases: Vec::new(),
        failing_max: node.optional("max_failing", failing_max)?,
        has_zero_downtime: node.is_on("zero_downtime")?,
        grace,
        next: None,
        migration,
        has_image: image.is_some(),
        ports,
        needs_port,
        missing,
    })
}

pub(super) fn failing_max(node: &Node) -> Read<u16> {
    node.number(1..=MACHINES_MAX)
}

/// The restart policy, without a number of attempts.
fn restart(service: &Node) -> Read<&str> {
    let policy = service.get("deploy").and_then(|deploy| deploy.get("restart_policy"));
    match (
        policy.map(|policy| policy.get("condition").map_or("any", Node::text)),
        service.get("restart"),
    ) {
        (Some("none"), _) | (None, None) => Ok("no"),
        (Some(condition), _) => Ok(condition),
        (None, Some(node)) if node.text().starts_with("on-failure:") => Ok("on-failure"),
        (None, Some(node)) => keys::RESTART.demand("`restart`", node).map(|()| node.text()),
    }
}

/// The other names of the service `name`.
fn aliases(name: &str, node: &Node, all: &[(Node, Node)]) -> Vec<String> {
    let own = ["container_name", "hostname"].into_iter().filter_map(|key| node.get(key));
    let own = own.chain(
        node.entries_of("networks").iter().flat_map(|(_, network)| network.items_of("aliases")),
    );
    let links = all.iter().flat_map(|(_, other)| other.items_of("links"));
    let linked = links.filter_map(|link| link.text().strip_prefix(name)?.strip_prefix(':'));
    let is_new = |alias: &&str| *alias != name && !alias.contains(char::is_whitespace);
    Vec::from_iter(BTreeSet::from_iter(
        own.map(Node::text).chain(linked).filter(is_new).map(str::to_owned),
    ))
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
            let more = program::variables(context, item, "environment")?.into_iter();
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
pub(super) fn connect(
    context: &Context<'_>,
    services: &mut [Service],
    nodes: &[(Node, Node)],
) -> Read<()> {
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
        services[at].aliases = aliases(key.text(), node, nodes);
        if services[at].runs_once
            || services.iter().any(|other| other.needs.contains(&(at, Stage::Completed)))
        {
            (services[at].runs_once, services[at].faults) = (true, faults::Chosen::default());
        }
        for item in node.items_of("volumes") {
            let Volume { source, is_bind, is_read_only, .. } = Volume::read(item)?;
            let (owner, only_reads) = *owners.entry(source).or_insert((key.text(), is_read_only));
            let Service { has_image, replicas, .. } = &services[at];
            if source.is_empty() || is_read_only && only_reads {
                continue;
            }
            match (is_bind, owner == key.text()) {
(false, false) => return item.refuse(format!(
"`{owner}` has the volume `{source}` too, but services share no disk: start \
                         both from one script, or use `pre_start`")),
(false, true) if *has_image && replicas.len() > 1 && item.is_for_compose() => return item.refuse(format!(
"the replicas would share the volume `{source}`, but each has its own disk: \
                         run one replica, or leave the name out")),
(true, false) if *has_image => context.warn(item.problem(format!("note: `{owner}` has {source} too, but neither sees what the other writes"))),
_ => {}
}
        }
    }
    Ok(())
}
