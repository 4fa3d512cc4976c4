//! The entries of `scripts`.

use std::time::Duration;

use starling_guest::Program;

use super::node::Node;
use super::program::Surroundings;
use super::service::Service;
use super::shape::choices;
use super::volumes::Disk;
use super::{Context, Problem, Read, label};

/// `EX_TEMPFAIL` of sysexits.h.
const TRY_AGAIN: u16 = 75;

const SCRIPTS_MAX: usize = 100;
const CONTROL: &str = "/usr/local/bin/starling-service";

#[derive(Debug)]
pub(crate) struct Script {
    pub(crate) name: String,
    pub(crate) program: Program,
    /// The most runs under faults. `None`: it runs after them.
    pub(crate) runs: Option<u16>,
    /// It runs again and again under faults.
    pub(crate) is_continuous: bool,
    /// `explore` disturbs it. Else it is an audit there.
    pub(crate) is_explored: bool,
    pub(crate) timeout: Duration,
    pub(crate) inconclusive: Vec<u16>,
    /// The places of the services that it may stop and start.
    pub(crate) controls: Vec<usize>,
    pub(crate) missing: Vec<Problem>,
}

pub(super) fn read(context: &Context<'_>, entries: &[(Node, Node)]) -> Read<Vec<Script>> {
    if let Some((key, _)) = entries.get(SCRIPTS_MAX) {
        return key.refuse(format!("there may be {SCRIPTS_MAX} scripts"));
    }
    let (mut scripts, mut disk) = (Vec::new(), Disk::default());
    let meets_faults =
        |node: &Node| node.get("when").is_some_and(|when| when.text() != "after_healing");
    let are_all_last = !entries.iter().any(|(_, node)| meets_faults(node));
    for (key, node) in entries {
        let node = context.fill(node, None)?;
        let mut around = Surroundings::read(context, &node, None)?;
        if node.get("controls").is_some() {
            around.disk.0.insert(CONTROL.into(), Some(include_bytes!("starling-service").into()));
        }
        let runs = match (node.get("when").map(Node::text), node.get("runs")) {
            (Some("during_faults"), runs) => {
                Some(runs.map_or(Ok(10), |runs| runs.number(1..=1_000))?)
            }
            (_, Some(runs)) => return runs.refuse("`runs` needs `when: during_faults`"),
            (Some("throughout"), None) => Some(1),
            (_, None) => None,
        };
        let codes = node.optional("inconclusive", |list| {
            list.items().iter().map(|code| code.number(1..=255)).collect()
        })?;
        scripts.push(Script {
            name: label(key)?,
            program: around.main(&node)?,
            runs,
            is_continuous: node.get("when").is_some_and(|when| when.text() == "throughout"),
            is_explored: node
                .optional("explore", Node::flag)?
                .unwrap_or(are_all_last || runs.is_some()),
            timeout: node
                .optional("timeout", |time| time.time(1))?
                .unwrap_or(Duration::from_secs(60)),
            inconclusive: codes.unwrap_or(vec![TRY_AGAIN]),
            controls: Vec::new(),
            missing: around.missing,
        });
        disk.1.extend(around.disk.1);
        for (path, contents) in around.disk.0 {
            if *disk.0.entry(path.clone()).or_insert_with(|| contents.clone()) != contents {
                return key.refuse(format!(
                    "scripts share a disk, and another has its own {}",
                    path.display()
                ));
            }
        }
    }
    // Any of them may be the first to run, which makes the disk.
    let bytes = disk.0.values().flatten().map(Vec::len).sum();
    let with_disk = |(script, (key, _)): (Script, &(Node, Node))| {
        context.spend(bytes).map_err(|why| key.problem(why))?;
        Ok(Script { program: disk.add_to(script.program), ..script })
    };
    scripts.into_iter().zip(entries).map(with_disk).collect()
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
