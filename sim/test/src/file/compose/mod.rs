//! Makes one tree of several files, as Compose does: `include`, `extends` and overrides.

pub(super) mod dialect;
pub(super) mod init_containers;
pub(super) mod merge;
pub(super) mod scripts;
pub(super) mod select;
pub(super) mod show;
pub(super) mod unused;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use starling_guest::host_files;

use super::node::{Node, Origin, Value};
use super::variables::Variables;
use super::{Context, Problem, Read, keys, text, yaml};
use merge::{merge, untagged};

/// The longest chain of `include` and `extends`.
const DEPTH_MAX: usize = 16;
/// What each use of a file costs of the budget, beside its size.
const FILE_BYTES: usize = 16 << 10;

/// The files that were read so far. Each mutant needs them again.
#[derive(Default)]
pub(super) struct Parsed(RefCell<BTreeMap<Origin, Node>>);

/// The files at `paths` with their variables, each on top of those before it.
pub(super) fn load(context: &Context<'_>, paths: &[PathBuf]) -> Read<Node> {
    Loader { context, variables: &context.variables, depth: 0 }.project(paths, context.folder)
}

#[derive(Clone, Copy)]
struct Loader<'a> {
    context: &'a Context<'a>,
    variables: &'a Variables,
    depth: usize,
}

impl Loader<'_> {
    fn project(self, paths: &[PathBuf], folder: &Path) -> Read<Node> {
        paths.iter().try_fold(Node::default(), |below, path| {
            let mut own = self.with_includes(path, folder)?;
            for section in ["services", "scripts"] {
                let all = own
                    .entries_of(section)
                    .iter()
                    .map(|(key, node)| Ok((key.clone(), self.extended(&own, section, node)?)));
                let all: Vec<_> = all.collect::<Read<_>>()?;
                if let Some(entries) = own.get_mut(section).and_then(Node::entries_mut) {
                    *entries = all;
                }
            }
            Ok(untagged(merge("", below, own)))
        })
    }

    fn with_includes(self, path: &Path, folder: &Path) -> Read<Node> {
        let mut own = self.expanded(Origin { file: path.into(), folder: folder.into() })?;
        let (Some(list), mut below) = (own.take("include"), Node::default()) else {
            return Ok(own);
        };
        keys::INCLUDE.demand("`include`", &list)?;
        for item in list.items() {
            let names = if item.is_map() { item.need("path")? } else { item };
            let paths: Vec<PathBuf> =
                names.items().iter().map(|name| self.existing(name)).collect::<Read<_>>()?;
            let Some(first) = paths.first() else { continue };
            let folder = item
                .optional("project_directory", |name| self.existing(name))?
                .unwrap_or(first.with_file_name(""));
            let named = item.optional("env_file", |list| {
                list.items().iter().map(|name| self.existing(name)).collect()
            })?;
            let variables =
                self.variables.with_defaults(&folder, named).map_err(|why| item.problem(why))?;
            below = merge(
                "",
                below,
                Loader { variables: &variables, ..self.deeper(item)? }.project(&paths, &folder)?,
            );
        }
        Ok(merge("", below, own))
    }

    /// `node` of `file` on top of what it extends.
    fn extended(self, file: &Node, section: &str, node: &Node) -> Read<Node> {
        let mut own = node.clone();
        let Some(extends) = own.take("extends") else { return Ok(own) };
        keys::EXTENDS.demand("`extends`", &extends)?;
        let (loader, name) = (
            self.deeper(&extends)?,
            if extends.is_map() { extends.need("service")? } else { &extends },
        );
        let other = extends.optional("file", |path| {
            let path = self.existing(path)?;
            loader.with_includes(&path, &path.with_file_name(""))
        })?;
        let file = other.as_ref().unwrap_or(file);
        let Some(base) = file.get(section).and_then(|all| all.get(name.text())) else {
            return name
                .refuse(format!("there is no `{}` to extend among the {section}", name.text()));
        };
        self.context
            .spend(base.weight() + file.entries().len() + file.entries_of(section).len())
            .map_err(|why| name.problem(why))?;
        Ok(merge::service(untagged(loader.extended(file, section, base)?), own))
    }

    /// A file with the values of its variables. Each that has none gets a warning.
    fn expanded(self, origin: Origin) -> Read<Node> {
        let (context, variables) = (self.context, self.variables);
        let mut root = context.shared.parsed.get(origin)?;
        context.spend(FILE_BYTES + root.weight()).map_err(|why| root.problem(why))?;
        root.rewrite(&mut |node| {
            let text = variables.expand(node.text())?;
            for name in variables.unset.take() {
                context.warn(node.problem(format!(
                    "warning: ${name} is not set, so it is empty. To leave it to a shell, write \
                     $${name}"
                )));
            }
            context.spend(text.len()).map(|()| text)
        })?;
        // Only here are the variables of an included project known.
        for (_, service) in
            root.get_mut("services").and_then(Node::entries_mut).into_iter().flatten()
        {
            let Some(all) = service.get_mut("environment").filter(|_| self.depth > 0) else {
                continue;
            };
            *all = merge::as_map(std::mem::take(all));
            for (name, value) in
                all.entries_mut().into_iter().flatten().filter(|one| one.1.is_null())
            {
                variables
                    .get(name.text())
                    .inspect(|text| value.value = Value::Text((*text).to_owned()));
            }
        }
        Ok(root)
    }

    fn existing(self, name: &Node) -> Read<PathBuf> {
        let path = self.context.path(name, name.text());
        host_files::status(&path)
            .map(|_| path)
            .map_err(|error| name.problem(format!("cannot read {}: {error}", name.text())))
    }

    fn deeper(self, at: &Node) -> Read<Self> {
        if self.depth == DEPTH_MAX {
            return at.refuse(format!("this goes in a circle, or deeper than {DEPTH_MAX} levels"));
        }
        Ok(Self { depth: self.depth + 1, ..self })
    }
}

impl Parsed {
    fn get(&self, origin: Origin) -> Read<Node> {
        if let Some(known) = self.0.borrow().get(&origin) {
            return Ok(known.clone());
        }
        let own: &'static Origin = Box::leak(origin.clone().into());
        let text = text::read(&own.file)
            .map_err(|error| Problem::new(0, format!("cannot read it: {error}")));
        let root = text
            .and_then(|text| yaml::parse(&text, Some(own)))
            .map_err(|problem| Problem { origin: Some(own), ..problem })?;
        if !root.is_map() {
            keys::FILE.demand("the file", &root)?;
        }
        Ok(self.0.borrow_mut().entry(origin).or_insert(root).clone())
    }
}
