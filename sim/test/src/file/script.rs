//! The entries of `scripts`.

use std::time::Duration;

use starling_guest::Program;
use starling_guest::internal::Extras;

use super::node::{Node, Value};
use super::runner::{self, Caller, Runner};
use super::service::Service;
use super::shape::choices;
use super::volumes::Disk;
use super::{Context, Problem, Read, images, label};

/// `EX_TEMPFAIL` of sysexits.h.
const TRY_AGAIN: u16 = 75;

const SCRIPTS_MAX: usize = 100;
const CONTROL: &str = "/usr/local/bin/starling-service";
const CONTROL_TEXT: &str = include_str!("starling-service");

#[derive(Debug)]
pub(crate) struct Script {
    pub(crate) name: String,
    pub(crate) runner: Runner,
    pub(crate) when: When,
    /// `explore` disturbs it. Else it is an audit there.
    pub(crate) is_explored: bool,
    /// `explore` may hold it up, and send its requests again.
    pub(crate) is_carried: bool,
    pub(crate) timeout: Duration,
    pub(crate) inconclusive: Vec<u16>,
    /// The places of the services that it may stop and start.
    pub(crate) controls: Vec<usize>,
    pub(crate) missing: Vec<Problem>,
}

/// When a script runs. Each seed draws up to so many `runs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    AfterHealing,
    DuringFaults {
        runs: u16,
    },
    /// It may fail under faults, and must pass after them.
    DuringAndAfter {
        runs: u16,
    },
    Throughout,
}

impl When {
    fn read(node: &Node) -> Read<Self> {
        let runs = node.optional("runs", |runs| runs.number(1..=1_000))?.unwrap_or(10);
        match (node.get("when").map(Node::text), node.get("runs")) {
            (Some("during_faults"), _) => Ok(Self::DuringFaults { runs }),
            (Some("during_and_after"), _) => Ok(Self::DuringAndAfter { runs }),
            (_, Some(runs)) => {
                runs.refuse("`runs` needs `when: during_faults` or `during_and_after`")
            }
            (Some("throughout"), None) => Ok(Self::Throughout),
            (_, None) => Ok(Self::AfterHealing),
        }
    }
}

pub(super) fn read(context: &Context<'_>, entries: &[(Node, Node)]) -> Read<Vec<Script>> {
    if let Some((key, _)) = entries.get(SCRIPTS_MAX) {
        return key.refuse(format!("there may be {SCRIPTS_MAX} scripts"));
    }
    let (mut scripts, mut disk) = (Vec::new(), Disk::default());
    let are_all_last = entries.iter().all(|(_, node)| When::read(node) == Ok(When::AfterHealing));
    for (key, node) in entries {
        let (name, when) = (label(key)?, When::read(node)?);
        let (runner, missing) = match runner::replica(context, node)? {
            Some(replica) => (Runner::InService(replica, Caller::Script(name.clone())), Vec::new()),
            None => own_program(context, key, node, &mut disk)?,
        };
        let codes = node.optional("inconclusive", |list| {
            list.items().iter().map(|code| code.number(1..=255)).collect()
        })?;
        scripts.push(Script {
            name,
            runner,
            when,
            is_explored: node
                .optional("explore", Node::flag)?
                .unwrap_or(are_all_last || when != When::AfterHealing),
            is_carried: node.optional("carry", Node::flag)?.unwrap_or(true),
            timeout: node
                .optional("timeout", |time| time.time(1))?
                .unwrap_or(Duration::from_secs(60)),
            inconclusive: codes.unwrap_or(vec![TRY_AGAIN]),
            controls: Vec::new(),
            missing,
        });
    }
    // Any of them may be the first to run, which makes the disk.
    let bytes = disk.0.values().flatten().map(Vec::len).sum();
    for (script, (key, node)) in scripts.iter_mut().zip(entries) {
        if let Runner::Own(program) = &mut script.runner
            && !images::has_image(node)
        {
            context.spend(bytes).map_err(|why| key.problem(why))?;
            **program = disk.add_to(Program::clone(program));
        }
    }
    Ok(scripts)
}

/// A script that runs on the machine of all scripts, and the programs that it lacks. Without an
/// image, its files join those of the others on `disk`.
fn own_program(
    context: &Context<'_>,
    key: &Node,
    node: &Node,
    disk: &mut Disk,
) -> Read<(Runner, Vec<Problem>)> {
    let mut node = context.fill(node, None)?;
    let controls = node.get("controls").cloned();
    if let Some(at) = controls.as_ref().filter(|_| images::has_image(&node)) {
        let mut files = node.take("files").unwrap_or(at.with(Value::Map(Vec::new())));
        files.set(CONTROL, at.with_text(CONTROL_TEXT));
        node.set("files", files);
    }
    let mut around = runner::surroundings(context, key.text(), &node)?;
    match controls {
        // This notes if the image lacks the interpreter of `starling-service`.
        Some(at) if images::has_image(&node) => {
            drop(around.command(&at, vec!["/bin/bash".into()])?)
        }
        Some(_) => drop(around.disk.0.insert(CONTROL.into(), Some(CONTROL_TEXT.into()))),
        None => {}
    }
    let mut program = around.service(&node)?;
    if let Some(root) = &mut Extras::of(&mut program).root {
        root.container = Some(format!("{}.script", key.text()));
    }
    disk.1.extend(around.disk.1);
    for (path, contents) in around.disk.0 {
        if *disk.0.entry(path.clone()).or_insert_with(|| contents.clone()) != contents {
            return key.refuse(format!(
                "scripts share a disk, and another has its own {}",
                path.display()
            ));
        }
    }
    Ok((Runner::Own(program.into()), around.missing))
}

/// Reads the key `controls` of each script.
pub(super) fn connect(
    scripts: &mut [Script],
    services: &[Service],
    entries: &[(Node, Node)],
) -> Read<()> {
    let lasting = || (0..services.len()).filter(|at| !services[*at].runs_once);
    let find = |item: &Node| {
        lasting().find(|at| services[*at].name == item.text()).ok_or_else(|| {
            let advice = choices(item.text(), lasting().map(|at| services[at].name.as_str()));
            item.problem(format!("`{}` is no service that keeps running. {advice}", item.text()))
        })
    };
    for (script, (_, node)) in scripts.iter_mut().zip(entries) {
        script.controls = match node.is_on("controls") {
            Ok(has_all) => lasting().filter(|_| has_all).collect(),
            Err(_) => node.items_of("controls").iter().map(find).collect::<Read<_>>()?,
        };
    }
    Ok(())
}
