//! The keys that services, clients and scripts share: a command and what surrounds it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use starling_guest::Program;
use starling_guest::host_files;
use starling_guest::internal::{Extras, Mount, SIGNALS, Tree as _};
use starling_image::Config;

use super::assignments::Purpose;
use super::container::{Container, Images};
use super::node::Node;
use super::volumes::{self, APP, Disk, normal};
use super::{Context, Problem, Read, fixed_paths, lines, locate, service, text, trust};

/// Programs write their assertions here. Antithesis fixes the name of the file.
pub(crate) const ASSERTIONS: &str = "/dev/shm/sdk.jsonl";

/// The variables of each program, unless it sets them. Without the last two, a killed Python has
/// printed nothing, and a power loss tears its compiled modules.
const ENVIRONMENT: [(&str, &str); 5] = [
    ("STARLING_ASSERTIONS", ASSERTIONS),
    ("ANTITHESIS_SDK_LOCAL_OUTPUT", ASSERTIONS),
    ("ANTITHESIS_OUTPUT_DIR", "/dev/shm"),
    ("PYTHONUNBUFFERED", "1"),
    ("PYTHONDONTWRITEBYTECODE", "1"),
];

/// What a search on `PATH` costs of the file's budget, which so bounds their time too.
const LOOKUP_BYTES: usize = 1 << 10;

/// What all commands of one machine have in common.
pub(super) struct Surroundings<'a> {
    context: &'a Context<'a>,
    container: Option<Container>,
    environment: BTreeMap<String, String>,
    /// The folders of the guest's `PATH`.
    path: Vec<PathBuf>,
    working: PathBuf,
    extras: Extras,
    memory_limit: Option<u64>,
    spin_limit: Option<Duration>,
    has_garbage: bool,
    prints_calls: bool,
    pub(super) disk: Disk,
    /// The programs that are not installed. `doctor` tries all others nonetheless.
    pub(super) missing: Vec<Problem>,
    /// An earlier command may have made a program.
    pub(super) is_prepared: bool,
}

impl<'a> Surroundings<'a> {
    pub(super) fn read(context: &'a Context<'a>, node: &Node, image: Option<Images>) -> Read<Self> {
        let mut environment =
            BTreeMap::from(ENVIRONMENT.map(|(name, value)| (name.to_owned(), value.to_owned())));
        if service::has_mocks(context) {
            environment.extend(trust::VARIABLES.map(|(name, path)| (name.into(), path.into())));
        }
        let (mut extras, mut disk, mut missing) = (Extras::default(), Disk::default(), Vec::new());
        let container =
            image.map(|image| Container::read(context, node, image, &mut missing)).transpose()?;
        let working = if let Some(own) = &container {
            environment.extend(own.environment.clone());
            extras.root = Some(own.root.clone());
            extras.shared = context.sharing.mounts(context, node)?;
            extras.shared.iter_mut().for_each(|one| one.target = own.files.resolve(&one.target));
            extras.unshared = unshared(&extras, own.files.mounts.iter().map(|one| &one.target));
            own.working.clone()
        } else {
            let working = node
                .optional("working_dir", |at| volumes::guest_path(at, APP.as_ref(), at.text()))?;
            let working = working.unwrap_or(APP.into());
            (extras.mounts, disk) = volumes::read(context, node, &working)?;
            extras.rewrite = Some(super::relocation::contents);
            extras.shared = context.sharing.mounts(context, node)?;
            extras.unshared = unshared(&extras, extras.mounts.iter().map(|one| &one.target));
            volumes::hide_by_products(context.folder, &mut extras);
            working
        };
        environment.extend(self::environment(context, node)?);
        extras.working_folder = Some(working.clone());
        extras.hostname = node.get("hostname").map(|name| name.text().to_owned());
        let usual =
            container.as_ref().map(|own| node.with_text(&own.files.image.config.stop_signal));
        extras.stop_signal = node
            .get("stop_signal")
            .into_iter()
            .chain(&usual)
            .find(|name| !name.text().is_empty())
            .map(signal)
            .transpose()?;
        extras.stop_within = node.optional("stop_grace_period", |time| time.time(0))?;
        extras.has_open_input = node.is_on("stdin_open")? || node.is_on("tty")?;
        extras.setting_names = &[("memory_limit", "mem_limit"), ("spin_limit", "spin_limit")];
        let torn = node.get("torn_appends").map_or("cut", Node::text);
        extras.orders_appends = torn == "cut";
        let given: Vec<PathBuf> = environment
            .get("PATH")
            .filter(|_| container.is_none())
            .into_iter()
            .flat_map(std::env::split_paths)
            .collect();
        let mut all = Self {
            context,
            container,
            environment,
            path: std::env::split_paths(locate::SYSTEM).collect(),
            working,
            extras,
            memory_limit: node.optional("mem_limit", |size| size.bytes(1 << 40))?,
            spin_limit: node.optional("spin_limit", |time| time.time(1))?,
            has_garbage: torn == "garbage",
            prints_calls: node.is_on("print_calls")?,
            disk,
            missing,
            is_prepared: false,
        };
        given.iter().take(100).for_each(|folder| all.add_to_path(&all.working.join(folder)));
        Ok(all)
    }

    pub(super) fn has_shared_volume(&self) -> bool {
        !self.extras.shared.is_empty()
    }

    /// True if a command may find a program at `path` that is not there at first.
    fn may_appear(&self, path: &Path) -> bool {
        self.is_prepared || self.extras.shared.iter().any(|one| path.starts_with(&one.target))
    }

    /// The paths in a `folder` of its image, sorted. Without an image there are none.
    pub(super) fn list(&self, folder: &Path) -> BTreeSet<PathBuf> {
        let names =
            self.container.iter().flat_map(|own| own.files.names(&own.files.resolve(folder)));
        names.map(|name| folder.join(name)).collect()
    }

    /// The settings of its image.
    pub(super) fn config(&self) -> Option<&Config> {
        Some(&self.container.as_ref()?.files.image.config)
    }

    /// The program of a service. An `entrypoint` also drops the command of the image.
    pub(super) fn service(&mut self, node: &Node) -> Read<Program> {
        let Some(config) = self.config() else { return self.main(node) };
        self.check_lines(node)?;
        let (entrypoint, command) =
            (node.optional("entrypoint", words)?, node.optional("command", words)?);
        let command = command.or_else(|| entrypoint.is_none().then(|| config.command.clone()));
        let mut all =
            [entrypoint.unwrap_or_else(|| config.entrypoint.clone()), command.unwrap_or_default()]
                .concat();
        all.drain(..usize::from(all.first().is_some_and(String::is_empty)));
        let at =
            ["entrypoint", "command", "image"].iter().find_map(|key| node.get(key)).unwrap_or(node);
        if all.is_empty() {
            self.missing.push(at.problem("the image has no command: give it a `command`"));
            return Ok(Program::new(""));
        }
        self.command(at, all)
    }

    /// The program of `entrypoint` and `command`. A `node` that is no map is the command itself.
    pub(super) fn main(&mut self, node: &Node) -> Read<Program> {
        self.check_lines(node)?;
        if !node.is_map() {
            return self.command(node, words(node)?);
        }
        let first = node.get("entrypoint").map_or_else(|| node.need("command"), Ok)?;
        let parts = [node.optional("entrypoint", words)?, node.optional("command", words)?];
        self.command(first, parts.into_iter().flatten().flatten().collect())
    }

    fn check_lines(&self, node: &Node) -> Read<()> {
        // Behind an entrypoint, all lines of a command are arguments.
        let program = node.get("entrypoint").or(node.get("command")).unwrap_or(node);
        lines::check(self.context, program)
    }

    /// The command at `node`, as `docker exec` runs it: perhaps with more variables, in another
    /// folder, or as another user.
    pub(super) fn exec(&mut self, node: &Node) -> Read<Program> {
        let folder =
            node.optional("working_dir", |at| volumes::guest_path(at, &self.working, at.text()))?;
        let folder = folder.unwrap_or_else(|| self.working.clone());
        let usual = std::mem::replace(&mut self.working, folder.clone());
        let program = self.main(node);
        self.working = usual;
        let mut program = program?;
        Extras::of(&mut program).working_folder = Some(folder);
        if let Some(user) = node.get("user") {
            let Some(container) = &self.container else {
                return user.refuse("`user` needs a service with an `image` or a `build`");
            };
            match container.switch_user(program.clone(), user.text(), &self.environment["HOME"]) {
                Ok(switched) => program = switched,
                Err(why) => self.missing.push(user.problem(why)),
            }
        }
        let more = environment(self.context, node)?.into_iter();
        Ok(more.fold(program, |all, (name, value)| all.env(&name, value)))
    }

    /// The program that runs `words`, which stand at `node`.
    pub(super) fn command(&mut self, node: &Node, words: Vec<String>) -> Read<Program> {
        let Some((name, arguments)) = words.split_first().filter(|(name, _)| !name.is_empty())
        else {
            return node.refuse("the command is empty");
        };
        let path = self.find(name).unwrap_or_else(|why| {
            self.missing.push(node.problem(format!("cannot run `{name}`: {why}")));
            name.into()
        });
        let script = self
            .container
            .is_none()
            .then(|| self.script(&path, arguments))
            .flatten()
            .unwrap_or_default();
        for name in locate::commands_in(&script) {
            self.context.spend(LOOKUP_BYTES).map_err(|why| node.problem(why))?;
            // It may be a function, or a word of the shell.
            self.find(name).ok();
        }
        let end = self.follow(&path);
        if !self.extras.installed.contains(&end) {
            self.extras.installed.push(end);
        }
        let texts = self.environment.iter().map(|(name, value)| 64 + name.len() + value.len());
        let bytes =
            texts.sum::<usize>() + 256 * (self.extras.mounts.len() + self.extras.installed.len());
        self.context.spend(bytes).map_err(|why| node.problem(why))?;
        let folders = std::env::join_paths(&self.path).unwrap_or(locate::SYSTEM.into());
        let program = Program::new(path).args(arguments).env("PATH", folders.display());
        let mut program =
            self.environment.iter().fold(program, |all, (name, value)| all.env(name, value));
        *Extras::of(&mut program) = self.extras.clone();
        Extras::of(&mut program).first_argument = self.container.as_ref().map(|_| name.clone());
        let program =
            if service::has_mocks(self.context) { trust::extend(program) } else { program };
        let program = if self.has_garbage { program.garbage_in_torn_appends() } else { program };
        let program = if self.prints_calls { program.print_calls() } else { program };
        let program = self.memory_limit.into_iter().fold(program, Program::memory_limit);
        Ok(self.spin_limit.into_iter().fold(program, Program::spin_limit))
    }

    /// Lets later commands run the program `name`, if there is one.
    pub(super) fn offer(&mut self, name: &str) {
        self.find(name).ok();
    }

    /// True if a program that was asked for is installed in the guest's `folder`.
    pub(super) fn runs_from(&self, folder: &Path) -> bool {
        self.path.iter().chain(&self.extras.installed).any(|path| path.starts_with(folder))
    }

    /// The text of the script that a command runs, if it runs one.
    fn script(&self, program: &Path, arguments: &[String]) -> Option<String> {
        let contents = |path: &Path| match self.disk.0.get(path) {
            Some(bytes) => String::from_utf8(bytes.clone()?).ok(),
            None => {
                text::read(&Some(self.real(path)).filter(|real| host_files::is_file(real))?).ok()
            }
        };
        if !["sh", "bash", "dash"].iter().any(|shell| program.ends_with(shell)) {
            return contents(program).filter(|text| text.starts_with("#!"));
        }
        let first = arguments.iter().find(|argument| !argument.starts_with('-'))?;
        contents(&normal(&self.working.join(first))).or(Some(first.clone()))
    }

    /// The guest's path of a program. The folder of one on `PATH` joins the guest's `PATH`.
    fn find(&mut self, name: &str) -> Result<PathBuf, String> {
        if let Some(container) = &self.container {
            let found = container.find(name, &self.environment["PATH"], &self.working);
            return if name.contains('/') && self.may_appear(&self.working.join(name)) {
                found.or(Ok(name.into()))
            } else {
                found
            };
        } else if name.contains('/') {
            let path = normal(&self.working.join(name));
            // What is above the folder of the file has only its real path.
            let leaves =
                name.starts_with("..") && self.working.starts_with(APP) && !path.starts_with(APP);
            let path = match name.starts_with('~') {
                true => self.context.path(&Node::default(), name),
                false if leaves => normal(&self.real(&self.working).join(name)),
                false => path,
            };
            let is_there = self.may_appear(&path)
                || self.disk.0.contains_key(&self.follow(&path))
                || host_files::is_file(&self.real(&path));
            let missing = format!("there is no file {}", self.real(&path).display());
            return if is_there { Ok(self.fixed(path)) } else { Err(missing) };
        }
        let of_shell = self
            .context
            .variables
            .values
            .get("PATH")
            .map(|own| format!("{own}:{}", locate::SYSTEM));
        let folders =
            self.environment.get("PATH").cloned().or(of_shell).unwrap_or(locate::SYSTEM.into());
        let found = std::env::split_paths(&folders)
            .map(|folder| normal(&self.working.join(folder).join(name)))
            .filter(|path| {
                self.disk.0.contains_key(&self.follow(path))
                    || host_files::is_executable(&self.real(path))
            })
            .find_map(|path| self.context.shared.shims.resolve(path, self.context.folder));
        let Some(path) = found else {
            return Err(match host_files::is_file(&self.real(&self.working.join(name))) {
                true => format!("it is not on PATH. For the file here, write ./{name}"),
                false if name.contains(' ') => {
                    "in a list, each argument is an item of its own".to_owned()
                }
                false => "it is not on PATH. Install it, or give its path".to_owned(),
            });
        };
        let path = self.fixed(path);
        path.parent().inspect(|folder| self.add_to_path(folder));
        Ok(path)
    }

    /// The path of a program that does not depend on the host, if it can have one.
    fn fixed(&mut self, path: PathBuf) -> PathBuf {
        if !host_files::is_file(&path) {
            return path;
        }
        fixed_paths::of_program(&path, self.context.folder, &mut self.extras.mounts).unwrap_or(path)
    }

    /// Lets the guest find and read the programs in `folder`.
    fn add_to_path(&mut self, folder: &Path) {
        let (folder, real) = (normal(folder), self.real(folder));
        if !self.path.contains(&folder) && !folder.ends_with("shims") {
            self.extras.installed.extend(locate::representatives(&real));
            if real == folder && !folder.ends_with("bin") && host_files::is_dir(&folder) {
                self.extras.mounts.insert(0, Mount::new(real, folder.clone(), false));
            }
            self.path.insert(0, folder);
        }
    }

    fn real(&self, path: &Path) -> PathBuf {
        let path = self.follow(path);
        let mounted = Mount::resolve(&self.extras.mounts, &path);
        mounted
            .filter(|(mount, real)| {
                mount.is_volume || host_files::exists(real) || !host_files::exists(&path)
            })
            .map_or(path, |(_, real)| real)
    }

    /// `path` after the symbolic links of volumes.
    fn follow(&self, path: &Path) -> PathBuf {
        volumes::follow(path, |path| {
            let mounted =
                Mount::resolve(&self.extras.mounts, path).filter(|(mount, _)| mount.is_volume);
            self.disk.1.get(path).cloned().or_else(|| host_files::read_link(&mounted?.1).ok())
        })
    }
}

/// The `targets` of a program's mounts that cover a part of a shared volume.
fn unshared<'a>(extras: &Extras, targets: impl Iterator<Item = &'a PathBuf>) -> Vec<PathBuf> {
    let shared = || extras.shared.iter().map(|one| &one.target);
    let covers = |own: &&PathBuf| {
        shared().all(|other| other != *own) && shared().any(|other| own.starts_with(other))
    };
    targets.filter(covers).cloned().collect()
}

/// The number of a signal such as `SIGINT`, `int`, `2` or `SIGRTMIN+3`.
fn signal(node: &Node) -> Read<i32> {
    let text = node.text().trim().to_uppercase();
    let name = text.trim_start_matches("SIG");
    let number = match name.strip_prefix("RTMIN+") {
        Some(more) => more.parse().ok().map(|more: u8| 34 + i32::from(more)),
        None => (1..)
            .zip(SIGNALS.split(' '))
            .find(|known| known.1 == name)
            .map(|known| known.0)
            .or(name.parse().ok()),
    };
    number
        .filter(|number| (1..=64).contains(number))
        .ok_or_else(|| node.problem(format!("`{text}` is no signal: write one such as SIGINT")))
}

/// The words of a command.
pub(super) fn words(node: &Node) -> Read<Vec<String>> {
    let words = node.words()?;
    let is_for_shell = |word: &&String| {
        ["&&", "||", "|", ">", ">>", "<", "2>&1"].contains(&word.as_str())
            && node.text().split_whitespace().any(|unquoted| unquoted == *word)
    };
    match words.iter().find(is_for_shell) {
        Some(word) => node.refuse(format!("`{word}` needs a shell: write [sh, -c, \"…\"]")),
        None => Ok(words),
    }
}

/// The variables of `env_file` and `environment`.
pub(super) fn environment(context: &Context<'_>, node: &Node) -> Read<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    for item in node.items_of("env_file") {
        let path = context.path(item, if item.is_map() { item.need("path")? } else { item }.text());
        if !host_files::exists(&path) && item.optional("required", Node::flag)? == Some(false) {
            continue;
        }
        if item.get("format").is_some() {
            let raw = text::read(&path)
                .map_err(|error| item.problem(format!("{}: {error}", path.display())))?;
            let lines = raw.lines().map(str::trim_start).filter(|line| !line.starts_with('#'));
            all.extend(
                lines
                    .filter_map(|line| line.split_once('='))
                    .map(|(name, value)| (name.into(), value.into())),
            );
        } else {
            let read = context.variables.read_file(&path, Purpose::Environment);
            all.extend(read.map_err(|why| item.problem(why))?);
        }
    }
    all.extend(variables(context, node, "environment")?);
    Ok(all)
}

/// The variables that `node` has under `key`.
pub(super) fn variables(
    context: &Context<'_>,
    node: &Node,
    key: &str,
) -> Read<Vec<(String, String)>> {
    let listed = node.items_of(key).iter().filter(|item| !item.is_map()).map(|item| {
        item.text()
            .split_once('=')
            .map_or((item, item.text(), None), |(name, value)| (item, name, Some(value)))
    });
    let mapped = node.entries_of(key).iter();
    let mapped =
        mapped.map(|(key, value)| (key, key.text(), (!value.is_null()).then(|| value.text())));
    let mut found = Vec::new();
    for (at, name, value) in listed.chain(mapped) {
        if name.is_empty() || name.contains(['=', ' ']) || name.contains(':') && value.is_none() {
            return at
                .refuse(format!("`{name}` is no name: write `NAME: value`, or `- NAME=value`"));
        }
        let value = value.or_else(|| context.variables.get(name));
        found.extend(value.map(|value| (name.to_owned(), value.to_owned())));
    }
    Ok(found)
}
