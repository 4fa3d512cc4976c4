//! The key `task`: a service whose command is under test itself, on a copy of the project's files.
//!
//! Its machine runs an idle program. The command and its check run beside that, as scripts do.

mod copy;
mod escapes;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use starling_guest::internal::Extras;
use starling_harness::Fault;
use starling_harness::internal::SECRET_BYTES_MIN;

use self::escapes::Escapes;
use super::node::Node;
use super::program::{self, Surroundings};
use super::runner::Caller;
use super::service::Replica;
use super::text::shown;
use super::{Context, Read, faults, keys, volumes};

/// Where a task has its copy.
pub(crate) const APP_FOLDER: &str = volumes::APP;

/// The kinds of fault that can hit a command. It has all of them by default.
const FAULTS: [Fault; 6] = [
    Fault::Crash,
    Fault::Signal,
    Fault::DiskFull,
    Fault::FailingWrites,
    Fault::FailingFsync,
    Fault::PowerLoss,
];

/// The keys of a service that a task can have, beside those of any program.
const OF_A_SERVICE: [&str; 4] = ["task", "faults", "disk", "torn_appends"];

/// So many of the first words may name programs, as in `env A=1 timeout 9 black`.
const WRAPPED_WORDS_MAX: usize = 32;

#[derive(Debug)]
pub(crate) struct Task {
    /// The name of its program, for reports.
    pub(crate) name: String,
    pub(crate) words: Vec<String>,
    /// The variables that the file gives it. One has no value if that may be a secret of the shell.
    pub(crate) variables: BTreeMap<String, Option<String>>,
    pub(crate) has_check: bool,
    pub(crate) timeout: Duration,
    /// The real folder of which it has a copy.
    pub(crate) project: PathBuf,
    /// False: `files` chooses the part that it may change.
    pub(crate) has_all_files: bool,
    /// The installations in that folder that were not copied.
    pub(crate) read_only: Vec<PathBuf>,
    pub(crate) escapes: Escapes,
    /// The values that its words may have from variables of the shell, by name.
    pub(crate) from_shell: BTreeMap<String, String>,
}

/// True if the service at `node` is a task. It refuses what a task cannot have.
pub(super) fn is_task(context: &Context<'_>, node: &Node) -> Read<bool> {
    let Some(settings) = node.get("task") else { return Ok(false) };
    if !settings.is_map() && !settings.flag()? {
        return Ok(false);
    }
    // The reader gives each service a `depends_on`, which may be empty.
    let is_empty = |value: &Node| value.is_null() || value.is_map() && value.entries().is_empty();
    for (key, _) in node.entries().iter().filter(|(_, value)| !is_empty(value)) {
        let name = key.text();
        let is_of_program = keys::PROGRAM.iter().any(|known| known.0 == name);
        let is_allowed = is_of_program || OF_A_SERVICE.contains(&name) || name.starts_with("x-");
        if !is_allowed || name == "working_dir" {
            return key.refuse(format!("a `task` cannot have `{name}`"));
        }
    }
    let has_more = ["workload", "scripts"].iter().any(|key| context.root.get(key).is_some());
    if has_more || context.layout.0.len() > 1 {
        return settings.refuse(
            "a `task` runs alone. Beside other services, a workload or scripts, make its command a \
             script with a `service`",
        );
    }
    Ok(true)
}

/// The faults of the task at `node`.
pub(super) fn faults(context: &Context<'_>, node: &Node) -> Read<faults::Chosen> {
    let mut chosen = faults::Chosen { kinds: FAULTS.to_vec(), spares_first_start: true };
    for list in [&context.root, node].into_iter().filter_map(|owner| owner.get("faults")) {
        chosen.kinds = faults::read(list, &chosen)?.kinds;
    }
    chosen.kinds.retain(|kind| FAULTS.contains(kind));
    Ok(chosen)
}

/// Reads the task at `node`, and the programs of its machine.
pub(super) fn read(
    context: &Context<'_>,
    around: &mut Surroundings<'_>,
    node: &Node,
) -> Read<(Task, Replica)> {
    let settings = node.need("task")?;
    let parts =
        [node.optional("entrypoint", program::words)?, node.optional("command", program::words)?];
    let words = Vec::from_iter(parts.into_iter().flatten().flatten());
    for word in words.iter().take(WRAPPED_WORDS_MAX).filter(|word| !word.contains('/')) {
        around.offer(word);
    }
    let mut commands = BTreeMap::from([(Caller::Task, around.main(node)?)]);
    let check = settings.get("check");
    if let Some(line) = check {
        if line.text().trim().is_empty() {
            return line.refuse("the check is empty, so it would pass after any damage");
        }
        let program =
            around.command(line, ["/bin/sh", "-c", line.text()].map(Into::into).into())?;
        for has_succeeded in [false, true] {
            let own = program.clone().env("STARLING_SUCCEEDED", u8::from(has_succeeded));
            commands.insert(Caller::Check { has_succeeded }, own);
        }
    }
    let mut idle = around.command(node, ["/bin/sleep", "infinity"].map(Into::into).into())?;
    // The run after a power loss would have the id of the command, and so take a stale lock for a
    // living one. On a real machine, a command that is typed again hardly ever has the same id.
    Extras::of(&mut idle).has_fresh_ids = true;
    let files = copy::Files::read(context, around, settings)?;
    let commands = commands.into_iter().map(|(caller, program)| {
        // Stalls are for races between machines, and a real kernel could not repeat them.
        (caller, files.show_to(program).without_preemption())
    });
    let replica = Replica {
        program: files.show_to(around.disk.add_to(idle)).killed_together(),
        commands: commands.collect(),
        ready: None,
        post_start: Vec::new(),
        post_ready: Vec::new(),
    };
    let first = Path::new(words.first().map_or("", String::as_str));
    let task = Task {
        name: shown(&first.file_name().unwrap_or_default().to_string_lossy()),
        variables: public_variables(context, node)?,
        has_check: check.is_some(),
        timeout: settings
            .optional("timeout", |time| time.time(1))?
            .unwrap_or(Duration::from_secs(60)),
        project: context.folder.to_owned(),
        has_all_files: settings.get("files").is_none(),
        read_only: files.installations,
        escapes: files.escapes,
        from_shell: from_shell(context),
        words,
    };
    Ok((task, replica))
}

fn from_shell(context: &Context<'_>) -> BTreeMap<String, String> {
    let used = context.variables.used.borrow();
    let mut variables = context.shared.given.shell.clone();
    variables.retain(|name, value| used.contains(name) && value.len() >= SECRET_BYTES_MIN);
    variables
}

/// The variables at `node`, with only those values that stand in the file itself.
fn public_variables(context: &Context<'_>, node: &Node) -> Read<BTreeMap<String, Option<String>>> {
    let all = program::environment(context, node)?;
    let written = BTreeMap::from_iter(program::variables(context, node, "environment")?);
    let (used, values) = (context.variables.used.borrow(), &context.variables.values);
    let secrets = used.iter().filter_map(|name| values.get(name)).filter(|value| !value.is_empty());
    let secrets = Vec::from_iter(secrets);
    let mut public = BTreeMap::new();
    for (name, value) in all {
        let is_public =
            written.contains_key(&name) && !secrets.iter().any(|secret| value.contains(*secret));
        public.insert(name, is_public.then_some(value));
    }
    Ok(public)
}
