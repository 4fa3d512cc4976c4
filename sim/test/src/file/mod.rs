//! Reads `starling.yml`. Its reference is `sim/docs/starling-yml.md`.
//!
//! ```text
//! bytes ──text──> yaml ──variables──> shape ──placeholders──> service, workload, script
//! ```
//!
//! All paths are absolute after this, so nothing depends on the folder of the process.

mod compose;
mod faults;
mod keys;
mod locate;
mod node;
pub(crate) mod placeholders;
pub(crate) mod program;
pub(crate) mod ready;
pub(crate) mod requests;
pub(crate) mod script;
pub(crate) mod service;
mod shape;
pub(crate) mod strict;
#[cfg(test)]
mod tests;
pub(crate) mod text;
mod variables;
mod volumes;
pub(crate) mod workload;
mod yaml;

use starling_harness::internal::{Date, KnownFailure};

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use locate::Shims;
use node::Node;
use placeholders::{Layout, Place};
use ready::Ready;
use script::Script;
use service::Service;
use variables::Variables;
use workload::Workload;

/// The longest value.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// The most bytes that a file comes to, with its replicas, mutants and copied volumes.
const EXPANDED_BYTES_MAX: usize = 128 << 20;

/// A mistake in the file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Problem {
    /// From 1. 0: it concerns the whole file.
    line: usize,
    text: String,
}

type Read<T> = Result<T, Problem>;

impl Problem {
    fn new(line: usize, text: impl Into<String>) -> Self {
        Self { line, text: text::shown(&text.into()) }
    }

    /// As compilers write it, so that editors go to the line.
    pub(crate) fn in_file(&self, path: &Path) -> String {
        let line = if self.line == 0 { String::new() } else { format!(":{}", self.line) };
        format!("{}{line}: {}", path.display(), self.text)
    }
}

impl From<Problem> for Vec<Problem> {
    fn from(problem: Problem) -> Self {
        vec![problem]
    }
}

/// What a file describes.
#[derive(Debug)]
pub(crate) struct File {
    pub(crate) services: Vec<Service>,
    pub(crate) workload: Option<Workload>,
    pub(crate) scripts: Vec<Script>,
    pub(crate) duration: Option<Duration>,
    pub(crate) ready_timeout: Duration,
    pub(crate) settle: Duration,
    pub(crate) date: Option<Date>,
    pub(crate) known_failures: Vec<KnownFailure>,
    pub(crate) mutants: Vec<Mutant>,
    pub(crate) warnings: Vec<Problem>,
    /// The variables that it has from the shell. No plan records them.
    pub(crate) inherited: Vec<String>,
}

/// The services with other values of some variables.
#[derive(Debug)]
pub(crate) struct Mutant {
    pub(crate) name: String,
    pub(crate) about: String,
    pub(crate) services: Vec<Service>,
}

impl File {
    /// Reads the file at `path`. `shell` has the variables of the process.
    pub(crate) fn read(path: &Path, shell: BTreeMap<String, String>) -> Result<Self, Vec<Problem>> {
        let unreadable =
            |error: std::io::Error| Problem::new(0, format!("cannot read it: {error}"));
        let root = yaml::parse(&text::read(path).map_err(unreadable)?)?;
        let folder = path.with_file_name(".").canonicalize().map_err(unreadable)?;
        let mut variables = Variables { values: shell.clone(), ..Variables::default() };
        if folder.join(".env").is_file() {
            variables.values =
                variables.read_file(&folder.join(".env")).map_err(|why| Problem::new(0, why))?;
            variables.values.extend(shell.clone());
        }
        let (shims, spent) = (Shims::default(), Cell::new(0));
        let context = |variables| Context {
            folder: &folder,
            variables,
            layout: Layout(Vec::new()),
            shims: &shims,
            spent: &spent,
        };
        let mut plain = context(variables.clone());
        let (mut file, expanded) = plain.file(&root)?;
        file.inherited = plain
            .variables
            .used
            .take()
            .into_iter()
            .filter(|name| shell.contains_key(name))
            .collect();
        for (key, changes) in expanded.entries_of("mutants") {
            let changes = changes.entries().iter().map(|(name, value)| (name.text(), value.text()));
            let mut other = context(variables.clone());
            other
                .variables
                .values
                .extend(changes.clone().map(|(name, value)| (name.into(), value.into())));
            let (changed, tree) = other.file(&root)?;
            if let Some((name, _)) =
                changes.clone().find(|(name, _)| !other.variables.used.borrow().contains(*name))
            {
                return Err(key.problem(format!("no service uses ${{{name}}}")).into());
            }
            let is_alike = tree.entries().iter().zip(expanded.entries()).all(|(one, other)| {
                one == other || one.0.text() == "services" || one.0.text().starts_with("x-")
            });
            let has_same_faults = changed
                .services
                .iter()
                .zip(&file.services)
                .all(|(one, other)| one.faults == other.faults && one.disk == other.disk);
            if !is_alike || !has_same_faults || other.layout.0 != plain.layout.0 {
                return Err(key
                    .problem("a mutant may change only the programs of services")
                    .into());
            }
            let about =
                Vec::from_iter(changes.map(|(name, value)| format!("{name}={value}"))).join(" ");
            file.mutants.push(Mutant {
                name: label(key)?,
                about: text::shown(&about),
                services: changed.services,
            });
        }
        Ok(file)
    }

    /// The programs that are not installed.
    pub(crate) fn missing(&self) -> Vec<Problem> {
        let services =
            self.services.iter().chain(self.mutants.iter().flat_map(|one| &one.services));
        let clients = self
            .workload
            .iter()
            .map(|one| &one.missing)
            .chain(self.scripts.iter().map(|one| &one.missing));
        services.map(|one| &one.missing).chain(clients).flatten().cloned().collect()
    }
}

/// The JSON Schema of the file.
pub(crate) fn schema() -> serde_json::Value {
    let mut schema = keys::FILE.schema();
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    schema["title"] = "starling.yml".into();
    schema["required"] = ["services"].into();
    schema
}

/// What the readers of all parts share.
struct Context<'a> {
    /// The folder of the file.
    folder: &'a Path,
    variables: Variables,
    layout: Layout,
    shims: &'a Shims,
    spent: &'a Cell<usize>,
}

impl Context<'_> {
    /// Reads all but the mutants. Also returns the tree with the values of its variables.
    fn file(&mut self, root: &Node) -> Result<(File, Node), Vec<Problem>> {
        let (root, warnings) = self.expand(root)?;
        let mut problems = Vec::new();
        keys::FILE.check("the file", &root, &mut problems);
        if !problems.is_empty() {
            return Err(problems);
        }
        self.layout = service::layout(root.need("services")?)?;
        let usual = faults::Chosen { kinds: faults::usual(), spares_first_start: false };
        let faults = root.optional("faults", |list| faults::read(list, &usual));
        let faults = noted(faults, &mut problems).unwrap_or(usual);
        let nodes = root.entries_of("services");
        let services = nodes
            .iter()
            .enumerate()
            .map(|(place, (_, node))| service::read(self, place, node, &faults, root.get("disk")));
        let mut services: Vec<_> =
            services.filter_map(|one| noted(one.map(Some), &mut problems)).collect();
        let workload =
            noted(root.optional("workload", |node| workload::read(self, node)), &mut problems);
        let scripts = noted(script::read(self, root.entries_of("scripts")), &mut problems);
        let date = root.optional("date", |date| {
            Date::try_from(date.text().trim().to_owned()).map_err(|why| date.problem(why))
        });
        let date = noted(date, &mut problems);
        let known_failures = noted(
            root.items_of("known_failures").iter().map(known_failure).collect(),
            &mut problems,
        );
        let [duration, ready_timeout, settle] =
            [("duration", 20_000), ("ready_timeout", 1_000), ("settle", 0)].map(
                |(key, least_ms)| {
                    noted(root.optional(key, |time| time.time(least_ms)), &mut problems)
                },
            );
        if !problems.is_empty() {
            return Err(problems);
        }
        service::connect(&mut services, nodes)?;
        for target in workload.iter().flat_map(|workload| &workload.targets) {
            let (service, index) = target.place;
            services[service].replicas[usize::from(index)]
                .ready
                .get_or_insert(Ready::Port(target.port));
        }
        let periods: Duration = services.iter().map(|service| service.start_period).sum();
        let ready_timeout =
            ready_timeout.unwrap_or(Duration::from_secs(30 + periods.as_secs().min(600)));
        let (settle, mutants, inherited) = (settle.unwrap_or_default(), Vec::new(), Vec::new());
        Ok((
            File {
                services,
                workload,
                scripts,
                duration,
                ready_timeout,
                date,
                known_failures,
                settle,
                mutants,
                warnings,
                inherited,
            },
            root,
        ))
    }

    /// `root` with the values of its variables, and a warning for each that has none.
    fn expand(&self, root: &Node) -> Read<(Node, Vec<Problem>)> {
        self.spend(root.weight()).map_err(|why| root.problem(why))?;
        let (mut root, mut warnings) = (root.clone(), Vec::new());
        root.rewrite(&mut |text, line| {
            let text = self.variables.expand(text)?;
            warnings.extend(self.variables.unset.take().iter().map(|name| {
                Problem::new(line, format!("warning: ${name} is not set, so it is empty. To leave it to a shell, write $${name}"))
            }));
            self.spend(text.len()).map(|()| text)
        })?;
        Ok((root, warnings))
    }

    /// `node` with the placeholders of the replica at `own`, or of a client.
    fn fill(&self, node: &Node, own: Option<Place>) -> Read<Node> {
        self.spend(node.weight()).map_err(|why| node.problem(why))?;
        let value = |inner: &str| self.layout.value(inner, own, |bytes| self.spend(bytes));
        let mut node = node.clone();
        node.rewrite(&mut |text, _| placeholders::fill(text, value))?;
        Ok(node)
    }

    /// Where a real path in the file leads.
    fn path(&self, text: &str) -> PathBuf {
        match text.strip_prefix("~/").zip(self.variables.values.get("HOME")) {
            Some((rest, home)) => Path::new(home).join(rest),
            None => self.folder.join(text),
        }
    }

    fn spend(&self, bytes: usize) -> Result<(), String> {
        self.spent.set(self.spent.get().saturating_add(bytes));
        match self.spent.get() > EXPANDED_BYTES_MAX {
            true => Err("the texts and copied files of all replicas exceed 128 MiB".to_owned()),
            false => Ok(()),
        }
    }
}

fn known_failure(node: &Node) -> Read<KnownFailure> {
    let (check, symptom) = (node.need("check")?, node.need("symptom")?);
    if symptom.text().trim().is_empty() {
        return symptom.refuse("an empty `symptom` would hide each failure of this check");
    }
    Ok(KnownFailure::new(check.text().trim_matches(['[', ']']), symptom.text()))
}

/// The value of `read`. If it has none, this notes why.
fn noted<T: Default>(read: Read<T>, problems: &mut Vec<Problem>) -> T {
    read.map_err(|problem| problems.push(problem)).unwrap_or_default()
}

/// A name that the user chooses. It appears in plans, tables and names of files.
fn label(key: &Node) -> Read<String> {
    let name = key.text();
    let is_plain = name.chars().all(|c| c.is_alphanumeric() || "-_. ".contains(c));
    if !is_plain || name.len() > 64 || !name.starts_with(char::is_alphanumeric) {
        return key.refuse(format!("`{name}` is no name: use up to 64 letters, digits, - and _"));
    }
    Ok(name.to_owned())
}
