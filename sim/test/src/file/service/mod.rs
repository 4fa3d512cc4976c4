//! The entries of `services`.

mod hooks;
mod layout;
mod links;
mod mocks;
mod policy;
mod published;

use std::collections::BTreeMap;
use std::time::Duration;

use starling_guest::Program;
use starling_guest::internal::Extras;

use super::container::Images;
use super::node::Node;
use super::placeholders::Place;
use super::program::Surroundings;
use super::ready::Ready;
use super::runner::Caller;
use super::task::Task;
use super::{Context, Problem, Read, faults, images, ready, runner, task, test_commands, upgrade};
pub(crate) use hooks::Hook;
use hooks::Scope;
pub(super) use layout::{counts, failing_max, layout, unknown};
pub(super) use links::connect;
pub(crate) use mocks::Mock;
pub(super) use mocks::{has_mocks, trust_mocks};
pub(crate) use policy::{Restart, Trust};
use published::Published;

/// The default of `stop_grace_period`.
const USUAL_GRACE: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) name: String,
    pub(crate) replicas: Vec<Replica>,
    /// More names in DNS.
    pub(crate) aliases: Vec<String>,
    /// `None`: it stands in for no third party.
    pub(crate) mock: Option<Mock>,
    pub(crate) has_image: bool,
    /// The ports that the file or the image names.
    pub(crate) ports: Vec<u16>,
    pub(crate) published: Vec<Published>,
    /// The file names them, so one must open if nothing else tells that it is ready.
    pub(crate) needs_port: bool,
    /// What its first start waits for: services by their places in the file.
    pub(crate) needs: Vec<(usize, Stage)>,
    pub(crate) faults: faults::Chosen,
    /// The patterns of the requests that it may get twice.
    pub(crate) repeatable: Vec<String>,
    pub(crate) trust: Trust,
    pub(crate) restart: Restart,
    /// It runs to its end, once.
    pub(crate) runs_once: bool,
    pub(crate) has_pre_start: bool,
    /// Its other replicas start only after the `pre_start` of the first one.
    pub(crate) awaits_pre_start: bool,
    /// It has a `post_start` or a `pre_stop`.
    pub(crate) has_lifecycle_hooks: bool,
    /// It mounts a volume that other machines mount too.
    pub(crate) has_shared_volume: bool,
    /// Services with the same number lose power together.
    pub(crate) host: Option<usize>,
    /// Seeds may share the disks of its first start.
    pub(crate) shares_start: bool,
    /// What its health check adds to the time for readiness.
    pub(crate) start_period: Duration,
    pub(crate) failing_max: Option<u16>,
    pub(crate) has_zero_downtime: bool,
    /// The longest time for a stop that one of its versions names.
    pub(crate) grace: Duration,
    pub(crate) next: Option<Box<Service>>,
    /// What runs before this version does.
    pub(crate) migration: Vec<Hook>,
    /// With one, its program only keeps the machine up.
    pub(crate) task: Option<Task>,
    pub(crate) missing: Vec<Problem>,
}

#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) program: Program,
    pub(crate) ready: Option<Ready>,
    pub(crate) post_start: Vec<Hook>,
    pub(crate) post_ready: Vec<Hook>,
    /// What others run in it.
    pub(crate) commands: BTreeMap<Caller, Program>,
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

impl Service {
    pub(crate) fn is_trusted(&self) -> bool {
        self.trust == Trust::Trusted
    }
}

/// Reads the service at this place. `inherited` are the faults of the file.
pub(super) fn read(
    context: &Context<'_>,
    place: usize,
    node: &Node,
    inherited: &faults::Chosen,
) -> Read<Service> {
    let name = &context.layout.0[place].0;
    let first = images::read(context, name, node)?;
    let mut service = version(context, place, node, inherited, first.clone().map(Images::only))?;
    if let Some(node) = node.optional("upgrade", |keys| upgrade::next_version(node, keys))? {
        let own = images::read(context, &format!("the upgrade of {name}"), &node)?;
        let next = version(context, place, &node, inherited, own.map(|own| Images { own, first }))?;
        service.missing.extend(next.missing.clone());
        service.start_period = service.start_period.max(next.start_period);
        service.grace = service.grace.max(next.grace);
        service.next = Some(next.into());
    }
    service.missing.sort();
    service.missing.dedup();
    Ok(service)
}

/// Reads one version of a service.
fn version(
    context: &Context<'_>,
    place: usize,
    node: &Node,
    inherited: &faults::Chosen,
    images: Option<Images>,
) -> Read<Service> {
    let ((name, count), restart) = (context.layout.0[place].clone(), Restart::read(node)?);
    let grace = node.optional("stop_grace_period", |time| time.time(0))?.unwrap_or_default();
    // Its hooks get that time too.
    let grace = if node.get("pre_stop").is_some() { grace + grace.max(USUAL_GRACE) } else { grace };
    if images.is_none() {
        images::refuse_container_keys(node)?;
    }
    let mut ports = ready::ports(&[node.items_of("ports"), node.items_of("expose")].concat())?;
    let needs_port = !ports.is_empty();
    let mut start_period =
        node.optional("healthcheck", ready::start_period)?.unwrap_or_default() + grace;
    if let Some(config) = images.as_ref().map(|images| &images.own.config) {
        let exposed = Vec::from_iter(
            config.ports.iter().filter(|_| !needs_port).map(|port| node.with_text(port)),
        );
        ports.extend(ready::ports(&exposed).unwrap_or_default());
        let has_check = !config.health_test.is_empty() || node.get("healthcheck").is_some();
        start_period += ready::LISTEN_WITHIN + config.healthy_within * has_check.into();
    }
    let (mut replicas, mut missing, mut migration) = (Vec::new(), Vec::new(), Vec::new());
    let (mut has_shared_volume, mut own_task) = (false, None);
    let is_task = task::is_task(context, node)?;
    for index in 0..count {
        let node = context.fill(node, Some((place, index)))?;
        let mut around = Surroundings::read(context, &node, images.clone())?;
        let steps = node.items_of("migration");
        for hook in hooks::read(&mut around, steps, index, Scope::FirstReplica)? {
            migration.push(Hook { program: around.disk.add_to(hook.program), ..hook });
        }
        // A migration has a disk of its own.
        around.is_prepared = false;
        if is_task {
            let (task, replica) = task::read(context, &mut around, &node)?;
            own_task = Some(task);
            replicas.push(replica);
        } else {
            replicas.push(replica(context, &mut around, &node, (place, index), restart)?);
        }
        has_shared_volume |= around.has_shared_volume();
        missing.extend(around.missing);
    }
    let faults =
        node.optional("faults", |list| faults::read(list, inherited))?.unwrap_or(inherited.clone());
    let faults =
        if is_task { task::faults(context, node)? } else { faults.for_requests_of(node)? };
    Ok(Service {
        name,
        replicas,
        needs: links::needs(&context.layout, node)?,
        has_pre_start: !node.items_of("pre_start").is_empty(),
        awaits_pre_start: hooks::scope_of_pre_start(node) == Scope::FirstReplica,
        has_lifecycle_hooks: ["post_start", "pre_stop"].iter().any(|key| node.get(key).is_some()),
        has_shared_volume,
        host: None,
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
        trust: Trust::read(node, context.root.get("disk"))?,
        restart,
        runs_once: node.is_on("one_shot")?,
        start_period,
        aliases: Vec::new(),
        mock: None,
        failing_max: node.optional("max_failing", failing_max)?,
        has_zero_downtime: node.is_on("zero_downtime")?,
        grace,
        next: None,
        migration,
        has_image: images.is_some(),
        ports,
        published: published::read(node.items_of("ports"))?,
        needs_port,
        task: own_task,
        missing,
    })
}

/// Reads the programs of the replica at `place`. Its placeholders are filled in.
fn replica(
    context: &Context<'_>,
    around: &mut Surroundings<'_>,
    node: &Node,
    place: Place,
    restart: Restart,
) -> Read<Replica> {
    let hooks = |around: &mut Surroundings<'_>, key, scope| {
        hooks::read(around, node.items_of(key), place.1, scope)
    };
    let pre_start = hooks(around, "pre_start", hooks::scope_of_pre_start(node))?;
    let mut program = around.service(node)?;
    program = around.disk.add_to(program);
    for hook in pre_start {
        program = program.set_up(hook.program);
    }
    if restart != Restart::Never {
        program = program.may_exit();
    }
    if node.get("kill").is_some_and(|kill| kill.text() == "all") {
        program = program.killed_together();
    }
    let ready = ready::read(around, node)?;
    let post_start = hooks(around, "post_start", Scope::EachReplica)?;
    let post_ready = hooks(around, "post_ready", Scope::FirstReplica)?;
    let pre_stop = hooks(around, "pre_stop", Scope::EachReplica)?;
    Extras::of(&mut program).pre_stop.extend(pre_stop.into_iter().map(|hook| hook.program));
    let mut commands = runner::commands(context, around, place)?;
    commands.extend(test_commands::programs(context, around, node)?);
    Ok(Replica { program, ready, post_start, post_ready, commands })
}
