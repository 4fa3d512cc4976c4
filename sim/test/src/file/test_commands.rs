//! Finds the test commands of Antithesis in the images of services
//! (<https://antithesis.com/docs/test_templates/test_composer_reference/>).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use starling_guest::Program;
use starling_guest::internal::{Body, Tree as _, TreeEntry};

use super::node::Node;
use super::program::Surroundings;
use super::runner::Caller;
use super::service::Service;
use super::shape::choices;
use super::tree::Files;
use super::{Context, Read, text};

/// Each folder here is a template.
const FOLDER: &str = "/opt/antithesis/test/v1";

/// The program that `ANTITHESIS_STOP_FAULTS` names.
pub(super) const STOP_FAULTS: &str = "/etc/starling-stop-faults";

const PREFIXES: [(&str, Kind); 7] = [
    ("first_", Kind::First),
    ("parallel_driver_", Kind::Parallel),
    ("serial_driver_", Kind::Serial),
    ("singleton_driver_", Kind::Singleton),
    ("anytime_", Kind::Anytime),
    ("eventually_", Kind::Eventually),
    ("finally_", Kind::Finally),
];

/// Commands that belong together. A run uses one template.
#[derive(Debug)]
pub(crate) struct Template {
    pub(crate) name: String,
    pub(crate) commands: Vec<Command>,
}

#[derive(Debug)]
pub(crate) struct Command {
    /// Its template and its file, as reports name it.
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) path: PathBuf,
    /// The place of its service, and the number of replicas there.
    pub(crate) service: usize,
    pub(crate) replicas: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    First,
    Parallel,
    Serial,
    Singleton,
    Anytime,
    Eventually,
    Finally,
}

impl Kind {
    pub(crate) const DRIVERS: [Self; 3] = [Self::Parallel, Self::Serial, Self::Singleton];

    /// `None`: the file at `path` is no command.
    fn of(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        PREFIXES.iter().find(|(prefix, _)| name.starts_with(prefix)).map(|(_, kind)| *kind)
    }
}

impl Template {
    /// Its commands of these `kinds`.
    pub(crate) fn of(&self, kinds: &[Kind]) -> Vec<&Command> {
        self.commands.iter().filter(|command| kinds.contains(&command.kind)).collect()
    }
}

fn is_off(context: &Context<'_>) -> bool {
    context.root.get("antithesis").is_some_and(|key| key.flag() == Ok(false))
}

/// The program at [`STOP_FAULTS`], if a container with these `files` has a shell to run it, and
/// was made for Antithesis.
pub(super) fn stop_faults(context: &Context<'_>, files: &Files) -> Option<TreeEntry> {
    let has = |path: &str| files.entry(&files.resolve(path.as_ref())).is_some();
    let script = || Body::Bytes(include_bytes!("stop-faults.sh")[..].into());
    let is_on = !is_off(context) && (has(FOLDER) || context.root.get("antithesis").is_some());
    (is_on && has("/bin/sh")).then(|| TreeEntry::new(script(), 0o755, [0; 2]))
}

/// The programs of the commands that the service at `node` has.
pub(super) fn programs(
    context: &Context<'_>,
    around: &mut Surroundings<'_>,
    node: &Node,
) -> Read<BTreeMap<Caller, Program>> {
    let mut all = BTreeMap::new();
    for template in around.list(FOLDER.as_ref()).into_iter().filter(|_| !is_off(context)) {
        for path in around.list(&template).into_iter().filter(|path| Kind::of(path).is_some()) {
            // One that is not executable is a mistake.
            around.is_prepared = false;
            let program = around.command(node, vec![path.to_string_lossy().into()])?;
            all.insert(Caller::TestCommand(path), program);
        }
    }
    Ok(all)
}

/// The templates that runs draw from. `None`: runs do not wait for `setup_complete` either.
pub(super) fn templates(
    context: &Context<'_>,
    services: &[Service],
) -> Read<Option<Vec<Template>>> {
    let mut found = BTreeMap::<String, Vec<Command>>::new();
    for (place, service) in services.iter().enumerate().filter(|(_, one)| !one.runs_once) {
        for caller in service.replicas[0].commands.keys() {
            let Caller::TestCommand(path) = caller else { continue };
            let (Some(kind), Ok(name)) = (Kind::of(path), path.strip_prefix(FOLDER)) else {
                continue;
            };
            let template = name.iter().next().unwrap_or_default().to_string_lossy();
            found.entry(text::shown(&template)).or_default().push(Command {
                name: text::shown(&name.to_string_lossy()).replace(':', " "),
                kind,
                path: path.clone(),
                service: place,
                replicas: context.layout.0[place].1,
            });
        }
    }
    let key = context.root.get("antithesis");
    if let Some(list) = key.filter(|key| key.flag().is_err() && context.has_images()) {
        if let Some(item) = list.items().iter().find(|item| !found.contains_key(item.text())) {
            let advice = choices(item.text(), found.keys().map(String::as_str));
            return item.refuse(format!(
                "no image has a template `{}` in {FOLDER}. {advice}",
                item.text()
            ));
        }
        found.retain(|name, _| list.items().iter().any(|item| item.text() == name));
    }
    let is_on = !is_off(context) && (key.is_some() || !found.is_empty());
    Ok(is_on
        .then(|| found.into_iter().map(|(name, commands)| Template { name, commands }).collect()))
}
