//! Reads `starling.yml`. Its reference is `sim/docs/starling-yml.md`.
//!
//! ```text
//! bytes ──text──> yaml ──variables──> compose ──> shape ──placeholders──> service, workload, …
//! ```
//!
//! All paths are absolute after this, so nothing depends on the folder of the process.

mod assignments;
mod compose;
mod container;
pub(crate) mod faults;
mod fixed_paths;
pub(crate) mod http;
pub(crate) mod images;
mod keys;
mod lines;
mod locate;
mod node;
pub(crate) mod placeholders;
pub(crate) mod program;
pub(crate) mod ready;
mod relocation;
pub(crate) mod requests;
pub(crate) mod runner;
pub(crate) mod script;
pub(crate) mod service;
mod shape;
mod sharing;
pub(crate) mod strict;
pub(crate) mod task;
pub(crate) mod test_commands;
#[cfg(test)]
mod tests;
pub(crate) mod text;
mod tree;
mod trust;
mod upgrade;
mod variables;
mod volumes;
pub(crate) mod workload;
mod yaml;

use starling_guest::host_files;
use starling_harness::internal::{Date, KnownFailure};

use starling_image::Image;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use images::Wanted;
use locate::Shims;
use node::{Node, Origin};
use placeholders::{Layout, Place};
use ready::Ready;
use script::Script;
use service::Service;
use sharing::Sharing;
use test_commands::Template;
use variables::Variables;
use workload::Workload;

/// The longest value.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// The most bytes that a file comes to, with its replicas, mutants and copied volumes.
const EXPANDED_BYTES_MAX: usize = 128 << 20;

/// Variables of the shell that are no secrets, and whose values are in many paths.
const PUBLIC_VARIABLES: [&str; 4] = ["HOME", "PATH", "PWD", "USER"];

/// A mistake in the file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Problem {
    /// `None`: it is in the first file.
    origin: Option<&'static Origin>,
    /// From 1. 0: it concerns the whole file.
    line: usize,
    text: String,
}

type Read<T> = Result<T, Problem>;

impl Problem {
    fn new(line: usize, text: impl Into<String>) -> Self {
        Self { origin: None, line, text: text::shown(&text.into()) }
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// As compilers write it, so that editors go to the line.
    pub(crate) fn in_file(&self, path: &Path) -> String {
        let line = if self.line == 0 { String::new() } else { format!(":{}", self.line) };
        let path = self.origin.map_or(path, |origin| &origin.file);
        let path = std::env::current_dir()
            .ok()
            .and_then(|here| path.strip_prefix(here).ok())
            .unwrap_or(path);
        format!("{}{line}: {}", text::shown(&path.to_string_lossy()), self.text)
    }
}

impl From<Problem> for Vec<Problem> {
    fn from(problem: Problem) -> Self {
        vec![problem]
    }
}

/// What a file describes.
#[derive(Debug, Default)]
pub(crate) struct File {
    pub(crate) services: Vec<Service>,
    pub(crate) workload: Option<Workload>,
    pub(crate) scripts: Vec<Script>,
    /// `None`: it was not made for Antithesis.
    pub(crate) templates: Option<Vec<Template>>,
    pub(crate) duration: Option<Duration>,
    pub(crate) failing_max: Option<u16>,
    pub(crate) ready_timeout: Duration,
    pub(crate) settle: Duration,
    pub(crate) checked_percent_min: Option<u16>,
    pub(crate) date: Option<Date>,
    pub(crate) known_failures: Vec<KnownFailure>,
    pub(crate) mutants: Vec<Mutant>,
    pub(crate) warnings: Vec<Problem>,
    /// The variables that it has from the shell. A plan records only their names.
    pub(crate) inherited: Vec<String>,
    /// The names and values of the variables that no report may show.
    pub(crate) secrets: Vec<(String, String)>,
    /// The files of variables, each with only the lines that are used.
    pub(crate) variable_files: BTreeMap<PathBuf, String>,
    pub(crate) images: Vec<Wanted>,
    /// The programs behind the shims of version managers.
    pub(crate) shims: BTreeMap<PathBuf, Option<PathBuf>>,
    /// What `config` prints, if that was [asked](Given::wants_json) for.
    pub(crate) json: serde_json::Value,
}

/// All that the meaning of the files depends on.
#[derive(Default)]
pub(crate) struct Given {
    /// The variables of the process.
    pub(crate) shell: BTreeMap<String, String>,
    pub(crate) profiles: Vec<String>,
    /// What an earlier reading has [asked for](File::images), and has [found](File::shims).
    pub(crate) images: BTreeMap<String, Arc<Image>>,
    pub(crate) shims: BTreeMap<PathBuf, Option<PathBuf>>,
    pub(crate) wants_json: bool,
}

/// The services with other values of some variables.
#[derive(Debug)]
pub(crate) struct Mutant {
    pub(crate) name: String,
    pub(crate) about: String,
    pub(crate) services: Vec<Service>,
}

impl File {
    /// True if its only service is a command under test.
    pub(crate) fn has_task(&self) -> bool {
        self.services.iter().any(|one| one.task.is_some())
    }

    /// Reads the first file of `paths`, with the others on top of it.
    pub(crate) fn read(paths: &[PathBuf], given: Given) -> Result<Self, Vec<Problem>> {
        let unreadable =
            |error: std::io::Error| Problem::new(0, format!("cannot read it: {error}"));
        let folder = host_files::canonical(&paths[0].with_file_name(".")).map_err(unreadable)?;
        let variables = Variables { values: given.shell.clone(), ..Variables::default() };
        let variables =
            variables.with_defaults(&folder, None).map_err(|why| Problem::new(0, why))?;
        let own_folder = folder;
        let folder = project_directory(&paths[0], &own_folder, &variables)?;
        let shared =
            Shared { shims: Shims(given.shims.clone().into()), given, ..Shared::default() };
        let context = |variables| Context {
            folder: &folder,
            own_folder: &own_folder,
            variables,
            layout: Layout(Vec::new()),
            root: Node::default(),
            builds: BTreeMap::new(),
            sharing: Sharing::default(),
            shared: &shared,
        };
        let mut plain = context(variables.clone());
        let (mut file, expanded) = (plain.file(paths)?, &plain.root);
        if shared.given.wants_json {
            file.json = compose::show::json(&plain, expanded)?;
        }
        for (key, changes) in expanded.entries_of("mutants") {
            let changes = changes.entries().iter().map(|(name, value)| (name.text(), value.text()));
            let mut other = context(Variables { used: Default::default(), ..variables.clone() });
            other
                .variables
                .values
                .extend(changes.clone().map(|(name, value)| (name.into(), value.into())));
            let (changed, tree) = (other.file(paths)?, &other.root);
            variables.used.borrow_mut().extend(other.variables.used.borrow().clone());
            if let Some((name, _)) =
                changes.clone().find(|(name, _)| !other.variables.used.borrow().contains(*name))
            {
                return Err(key.problem(format!("no service uses ${{{name}}}")).into());
            }
            let is_alike = tree.entries().iter().zip(expanded.entries()).all(|(one, other)| {
                one == other || one.0.text() == "services" || one.0.text().starts_with("x-")
            });
            let has_same_faults =
                changed.services.iter().zip(&file.services).all(|(one, other)| {
                    let deploys = |own: &Service| {
                        (own.failing_max, own.has_zero_downtime, own.next.is_some())
                    };
                    deploys(one) == deploys(other)
                        && one.faults == other.faults
                        && one.repeatable == other.repeatable
                        && one.trust == other.trust
                        && one.aliases == other.aliases
                        && one.mock == other.mock
                        && one.host == other.host
                });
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
        let date = file.date.or_else(|| images::date_after(&shared.images.borrow()));
        let assignments = variables.assignments.take();
        let mut used = variables.used.take();
        assignments.complete(&mut used);
        let mut secrets = assignments.secrets(&used);
        let mut inherited = Vec::new();
        for (name, value) in shared.given.shell.iter().filter(|(name, _)| used.contains(*name)) {
            inherited.push(name.clone());
            if !PUBLIC_VARIABLES.contains(&name.as_str()) {
                secrets.push((name.clone(), value.clone()));
            }
        }
        // Each report names the services.
        secrets.retain(|(_, value)| file.services.iter().all(|service| service.name != *value));
        Ok(Self {
            date,
            inherited,
            secrets,
            variable_files: assignments.needed_texts(&used),
            warnings: Vec::from_iter(shared.warnings.take()),
            images: shared.images.take(),
            shims: shared.shims.0.take(),
            ..file
        })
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

/// The folder from which the paths in the file at `path` count. The file lies in `own`.
fn project_directory(path: &Path, own: &Path, variables: &Variables) -> Read<PathBuf> {
    // The reader of the whole file says what is wrong with it.
    let root = text::read(path).ok().and_then(|text| yaml::parse(&text, None).ok());
    let Some(node) = root.as_ref().and_then(|root| root.get("project_directory")) else {
        return Ok(own.to_owned());
    };
    let text = variables.clone().expand(node.text()).map_err(|why| node.problem(why))?;
    // Without the dot, a file would pass for a folder.
    host_files::canonical(&own.join(&text).join("."))
        .map_err(|error| node.problem(format!("cannot read the folder {text}: {error}")))
}

/// The JSON Schema of the file.
pub(crate) fn schema() -> serde_json::Value {
    let mut schema = keys::FILE.schema();
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    schema["title"] = "starling.yml".into();
    schema["anyOf"] =
        serde_json::json!([{ "required": ["services"] }, { "required": ["include"] }]);
    schema
}

/// What the readers of all parts share.
struct Context<'a> {
    /// The folder of the file, or its `project_directory`.
    folder: &'a Path,
    /// The folder of the file in any case.
    own_folder: &'a Path,
    variables: Variables,
    layout: Layout,
    /// All files as one, with the values of their variables.
    root: Node,
    /// The builds of all services, also of those that do not run.
    builds: BTreeMap<String, Node>,
    sharing: Sharing,
    shared: &'a Shared,
}

/// What the readings of a file and of its mutants share.
#[derive(Default)]
struct Shared {
    given: Given,
    parsed: compose::Parsed,
    shims: Shims,
    spent: Cell<usize>,
    images: RefCell<Vec<Wanted>>,
    warnings: RefCell<BTreeSet<Problem>>,
}

impl Context<'_> {
    /// Reads all but the mutants.
    fn file(&mut self, paths: &[PathBuf]) -> Result<File, Vec<Problem>> {
        let mut root = compose::load(self, paths)?;
        self.builds = images::builds(&root);
        compose::select::apply(self, &mut root)?;
        compose::init_containers::apply(&mut root)?;
        compose::dialect::apply(self, &mut root)?;
        let unused = Vec::from_iter(compose::unused::remove(&mut root)?).join(", ");
        if !unused.is_empty() {
            self.warn(Problem::new(0, format!("note: these keys have no effect here: {unused}")));
        }
        let mut problems = Vec::new();
        keys::FILE.check("the file", &root, &mut problems);
        if !problems.is_empty() {
            return Err(problems);
        }
        service::trust_mocks(&mut root);
        self.layout = service::layout(root.need("services")?)?;
        self.root = root.clone();
        sharing::volumes_from(self, &mut root)?;
        compose::scripts::apply(&mut root)?;
        self.layout = service::layout(root.need("services")?)?;
        self.root = root;
        self.sharing = Sharing::read(self)?;
        let root = &self.root;
        // The entrypoint of an image is seldom written to survive a crash in its first start.
        let faults = [false, true].map(|spares_first_start| {
            let usual = faults::Chosen { kinds: faults::usual(), spares_first_start };
            noted(root.optional("faults", |list| faults::read(list, &usual)), &mut problems)
                .unwrap_or(usual)
        });
        problems.dedup();
        let nodes = root.entries_of("services");
        let services = nodes.iter().enumerate().map(|(place, (_, node))| {
            service::read(self, place, node, &faults[usize::from(images::has_image(node))])
        });
        let mut services: Vec<_> =
            services.filter_map(|one| noted(one.map(Some), &mut problems)).collect();
        let workload =
            noted(root.optional("workload", |node| workload::read(self, node)), &mut problems);
        let mut scripts = noted(script::read(self, root.entries_of("scripts")), &mut problems);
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
        service::connect(self, &mut services, nodes)?;
        self.sharing.assign_hosts(self, &mut services);
        upgrade::connect(self, &mut services)?;
        runner::connect(self, &services)?;
        let templates = test_commands::templates(self, &services)?;
        script::connect(&mut scripts, &services, root.entries_of("scripts"))?;
        for target in workload.iter().flat_map(|workload| &workload.targets) {
            let (service, index) = target.place;
            let Service { replicas, next, .. } = &mut services[service];
            for all in next.iter_mut().map(|next| &mut next.replicas).chain([replicas]) {
                all[usize::from(index)].ready.get_or_insert(Ready::Port(target.port));
            }
        }
        let periods: Duration = services.iter().map(|service| service.start_period).sum();
        let ready_timeout =
            ready_timeout.unwrap_or(Duration::from_secs(30 + periods.as_secs().min(600)));
        let settle = settle.unwrap_or_default();
        Ok(File {
            services,
            workload,
            scripts,
            templates,
            duration,
            ready_timeout,
            failing_max: root.optional("max_failing", service::failing_max)?,
            checked_percent_min: root.optional("min_checked", percent)?,
            date,
            known_failures,
            settle,
            ..File::default()
        })
    }

    /// A file is first read without its images, to learn which it needs.
    fn has_images(&self) -> bool {
        self.shared.given.images.len() >= self.shared.images.borrow().len()
    }

    fn warn(&self, problem: Problem) {
        self.shared.warnings.borrow_mut().insert(problem);
    }

    /// The entry of `secrets` or `configs` with this name.
    fn declared(&self, key: &str, name: &Node) -> Read<&Node> {
        let found = self.root.get(key).and_then(|all| all.get(name.text()));
        found.ok_or_else(|| {
            name.problem(format!("the file has no `{}` in its `{key}`", name.text()))
        })
    }

    /// `node` with the placeholders of the replica at `own`, or of a client.
    fn fill(&self, node: &Node, own: Option<Place>) -> Read<Node> {
        self.spend(node.weight()).map_err(|why| node.problem(why))?;
        let value = |inner: &str| self.layout.value(inner, own, |bytes| self.spend(bytes));
        let (has_image, mut node) = (images::has_image(node), node.clone());
        node.rewrite(&mut |at| {
            if has_image && at.is_for_compose() {
                Ok(at.text().to_owned())
            } else {
                placeholders::fill(at.text(), value)
            }
        })?;
        Ok(node)
    }

    /// Where a real path leads that stands `at` a node.
    fn path(&self, at: &Node, text: &str) -> PathBuf {
        match text
            .strip_prefix("~/")
            .or((text == "~").then_some(""))
            .zip(self.variables.values.get("HOME"))
        {
            Some((rest, home)) => Path::new(home).join(rest),
            None => at.origin.map_or(self.folder, |origin| &origin.folder).join(text),
        }
    }

    fn spend(&self, bytes: usize) -> Result<(), String> {
        self.shared.spent.set(self.shared.spent.get().saturating_add(bytes));
        match self.shared.spent.get() > EXPANDED_BYTES_MAX {
            true => Err("the texts and copied files of all replicas exceed 128 MiB".to_owned()),
            false => Ok(()),
        }
    }
}

/// Reads a share such as `20%`. A bare number could be a fraction, so it is refused.
fn percent(node: &Node) -> Read<u16> {
    let number = node.text().trim().strip_suffix('%').and_then(|text| text.trim().parse().ok());
    number.filter(|number| *number <= 100).ok_or_else(|| {
        node.problem(format!("`{}` is no share: write a whole number up to 100%", node.text()))
    })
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
