//! An index of the names that the library crates declare, read from their source.
//!
//! It follows modules, re-exports and type aliases. It needs no build, so one pass covers the real
//! and the simulated world. It expands no macros, but knows those that declare public types.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use syn::parse::{ParseStream, Parser as _};
use syn::{Attribute, Fields, ImplItem, Item, TraitItem, Type, UseTree};

use super::faults;
use super::shape::{self, has_attribute, is_public, text};

/// The library crates with their root files. An earlier release may lack some.
const CRATES: [(&str, &str); 13] = [
    ("starling", "node/src/lib.rs"),
    ("starling_api", "node/api/src/lib.rs"),
    ("starling_client", "node/clients/rust/src/lib.rs"),
    ("starling_cryptography", "node/cryptography/src/lib.rs"),
    ("starling_domain", "node/domain/src/lib.rs"),
    ("starling_guest", "sim/guest/src/lib.rs"),
    ("starling_harness", "sim/harness/src/lib.rs"),
    ("starling_http1", "node/http1/src/lib.rs"),
    ("starling_rpc", "node/rpc/src/lib.rs"),
    ("starling_runtime", "node/runtime/src/lib.rs"),
    ("starling_sim", "sim/src/lib.rs"),
    ("starling_storage", "node/storage/src/lib.rs"),
    ("starling_world", "sim/world/src/lib.rs"),
];

/// Longest chain of re-exports. It ends cycles such as `use check::check`.
const HOPS_MAX: usize = 8;

/// Position of an entry in the index.
type Id = usize;

/// The entry whose children are the crates.
const ROOT: Id = 0;

/// A module, an item, a member of a type, or another name for one of these.
#[derive(Default)]
struct Entry {
    name: String,
    parent: Id,
    is_public: bool,
    /// Under `#[doc(hidden)]`: an old name, or shared among the crates. No new list has it.
    is_hidden: bool,
    shape: String,
    /// Path that a `use` or a type alias stands for. Empty: the entry is a declaration.
    target: Vec<String>,
    children: Vec<Id>,
}

/// All names of one source tree.
pub(crate) struct Index {
    entries: Vec<Entry>,
    /// `impl` blocks with their modules. They wait until all types are known.
    impls: Vec<(Id, syn::ItemImpl)>,
    /// Each `pub use path::*` with its module. They wait until all modules are known.
    globs: Vec<(Id, Vec<String>)>,
    /// The table from which `fault_kinds!` declares enums.
    faults: faults::Table,
}

impl Index {
    /// Reads the source tree at `root`. Panics if a file is missing or is not Rust.
    pub(crate) fn read(root: &Path) -> Self {
        let (entries, faults) = (vec![Entry::default()], faults::Table::read(root));
        let mut index = Self { entries, impls: Vec::new(), globs: Vec::new(), faults };
        for (name, file) in CRATES {
            let file = root.join(file);
            if file.exists() {
                let module = index.add(ROOT, name, true, "mod");
                index.add_items(module, &file.with_file_name(""), parse(&file));
            }
        }
        for (module, path) in std::mem::take(&mut index.globs) {
            for source in index.resolve(module, &path, 0) {
                let public = index.children(source).filter(|(_, child)| child.is_public);
                // Even a private import hides a name that comes through a glob.
                let is_free = |name: &str| index.children(module).all(|(_, own)| own.name != name);
                let free = public.filter(|(_, child)| is_free(&child.name));
                let free: Vec<Id> = free.map(|(id, _)| id).collect();
                index.entries[module].children.extend(free);
            }
        }
        for (module, block) in std::mem::take(&mut index.impls) {
            for owner in index.resolve(module, &path_of(&block.self_ty), 0) {
                index.add_impl(owner, &block);
            }
        }
        index
    }

    /// Every public path with its shape. Members are listed under the shortest path of their owner.
    pub(crate) fn list(&self) -> BTreeSet<(String, String)> {
        let mut listed = BTreeSet::new();
        let mut seen = BTreeSet::new();
        let mut queue = VecDeque::from([(String::new(), ROOT)]);
        while let Some((prefix, owner)) = queue.pop_front() {
            let promised = self.children(owner).filter(|(_, c)| c.is_public && !c.is_hidden);
            for (id, child) in promised {
                let path = format!("{prefix}{}", child.name);
                for declared in self.follow(id, 0) {
                    listed.insert((path.clone(), self.entries[declared].shape.clone()));
                    if seen.insert(declared) {
                        queue.push_back((format!("{path}::"), declared));
                    }
                }
            }
        }
        listed
    }

    /// Shapes of what another crate finds at `path`.
    pub(crate) fn shapes(&self, path: &str) -> Vec<&str> {
        self.find(path).into_iter().map(|id| self.entries[id].shape.as_str()).collect()
    }

    /// For the last name of each of `paths`, the names under which it is declared here.
    pub(crate) fn declared_names<'a>(
        &'a self,
        paths: impl Iterator<Item = &'a str>,
    ) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
        let mut names: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for path in paths {
            let declared = self.find(path).into_iter().map(|id| self.entries[id].name.as_str());
            names.entry(path.rsplit("::").next().unwrap_or(path)).or_default().extend(declared);
        }
        names
    }

    fn find(&self, path: &str) -> Vec<Id> {
        path.split("::").fold(vec![ROOT], |owners, name| {
            let children = owners.into_iter().flat_map(|owner| self.children(owner));
            let named = children.filter(|(_, child)| child.is_public && child.name == name);
            named.flat_map(|(id, _)| self.follow(id, 0)).collect()
        })
    }

    fn children(&self, owner: Id) -> impl Iterator<Item = (Id, &Entry)> {
        self.entries[owner].children.iter().map(|id| (*id, &self.entries[*id]))
    }

    /// The declarations that `id` stands for. A name for an item of a dependency stands for itself.
    fn follow(&self, id: Id, hops: usize) -> BTreeSet<Id> {
        let Entry { parent, target, .. } = &self.entries[id];
        let found = self.resolve(*parent, target, hops + 1);
        let is_import = |id: &Id| self.entries[*id].shape == "use";
        if found.iter().all(is_import) { BTreeSet::from([id]) } else { found }
    }

    /// The declarations that `path` names in `module`.
    fn resolve(&self, module: Id, path: &[String], hops: usize) -> BTreeSet<Id> {
        if path.is_empty() || hops > HOPS_MAX {
            return BTreeSet::new();
        }
        let step = |owner: Id, name: &str| match name {
            "self" => vec![owner],
            "super" => vec![self.entries[owner].parent],
            "crate" => vec![self.crate_of(owner)],
            _ => {
                let named = self.children(owner).filter(|(_, child)| child.name == name);
                named.flat_map(|(id, _)| self.follow(id, hops)).collect()
            }
        };
        let start = if CRATES.iter().any(|(name, _)| *name == path[0]) { ROOT } else { module };
        path.iter().fold(BTreeSet::from([start]), |owners, name| {
            owners.into_iter().flat_map(|owner| step(owner, name)).collect()
        })
    }

    fn crate_of(&self, id: Id) -> Id {
        match self.entries[id].parent {
            ROOT => id,
            parent => self.crate_of(parent),
        }
    }

    fn add(&mut self, parent: Id, name: impl ToString, is_public: bool, shape: &str) -> Id {
        let id = self.entries.len();
        let (name, shape) = (name.to_string(), shape.to_owned());
        self.entries.push(Entry { name, parent, is_public, shape, ..Entry::default() });
        self.entries[parent].children.push(id);
        id
    }

    /// Adds the items of `module`, whose child modules have their files in `folder`.
    fn add_items(&mut self, module: Id, folder: &Path, items: Vec<Item>) {
        for item in items {
            let (first, is_hidden) = (self.entries.len(), is_hidden(&item));
            #[expect(clippy::wildcard_enum_match_arm, reason = "the crates export no other kinds")]
            match item {
                Item::Mod(item) if is_shipped(&item.attrs) => self.add_module(module, folder, item),
                Item::Impl(item) if is_shipped(&item.attrs) => self.impls.push((module, item)),
                // The facade is listed with its real side. The other side is `starling_world`.
                Item::Use(item) if text(&item).contains("pub use starling_world") => {}
                Item::Use(item) if is_shipped(&item.attrs) => {
                    self.add_use(module, is_public(&item.vis), Vec::new(), &item.tree);
                }
                Item::Fn(item) if is_shipped(&item.attrs) => {
                    let shape = shape::function(&item.sig, "");
                    self.add(module, &item.sig.ident, is_public(&item.vis), &shape);
                }
                Item::Const(syn::ItemConst { ident, vis, ty, .. })
                | Item::Static(syn::ItemStatic { ident, vis, ty, .. }) => {
                    self.add(module, ident, is_public(&vis), &shape::typed("const", &ty));
                }
                Item::Type(item) => {
                    let shape = shape::typed("type", &item.ty);
                    let id = self.add(module, &item.ident, is_public(&item.vis), &shape);
                    self.entries[id].target = path_of(&item.ty);
                }
                Item::Struct(item) => {
                    let shape = shape::structure(&item);
                    let id = self.add(module, &item.ident, is_public(&item.vis), &shape);
                    self.add_derives(id, &item.attrs);
                    self.add_fields(id, &item.fields);
                }
                Item::Enum(item) => {
                    let shape = shape::enumeration(&item);
                    let id = self.add(module, &item.ident, is_public(&item.vis), &shape);
                    self.add_derives(id, &item.attrs);
                    for variant in &item.variants {
                        self.add(id, &variant.ident, true, &shape::variant(variant));
                    }
                }
                Item::Trait(item) => self.add_trait(module, &item),
                Item::Macro(item) if faults::is_call(&item) => {
                    self.add_items(module, folder, vec![Item::Enum(self.faults.expand(item))]);
                }
                Item::Macro(item) => self.add_macro(module, item),
                _ => {}
            }
            self.hide_if(is_hidden, first);
        }
    }

    /// Marks the entries from `first` on.
    fn hide_if(&mut self, is_hidden: bool, first: Id) {
        self.entries[first..].iter_mut().for_each(|entry| entry.is_hidden |= is_hidden);
    }

    fn add_module(&mut self, parent: Id, folder: &Path, item: syn::ItemMod) {
        let module = self.add(parent, &item.ident, is_public(&item.vis), "mod");
        let folder = folder.join(item.ident.to_string());
        let items = match item.content {
            Some((_, items)) => items,
            // A module with a `#[path]` is a private backend for one platform.
            None if !is_public(&item.vis) && has_attribute(&item.attrs, "path") => Vec::new(),
            None if folder.join("mod.rs").exists() => parse(&folder.join("mod.rs")),
            None => parse(&folder.with_extension("rs")),
        };
        self.add_items(module, &folder, items);
    }

    fn add_use(&mut self, module: Id, is_public: bool, mut path: Vec<String>, tree: &UseTree) {
        let (last, rename) = match tree {
            UseTree::Path(step) => {
                path.push(step.ident.to_string());
                return self.add_use(module, is_public, path, &step.tree);
            }
            UseTree::Group(group) => {
                for tree in &group.items {
                    self.add_use(module, is_public, path.clone(), tree);
                }
                return;
            }
            UseTree::Glob(_) => return self.globs.extend(is_public.then_some((module, path))),
            UseTree::Name(used) => (&used.ident, None),
            UseTree::Rename(used) => (&used.ident, Some(used.rename.to_string())),
        };
        if last != "self" {
            path.push(last.to_string());
        }
        let name = rename.or(path.last().cloned()).unwrap_or_default();
        let id = self.add(module, name, is_public, "use");
        self.entries[id].target = path;
    }

    fn add_fields(&mut self, owner: Id, fields: &Fields) {
        for (name, field) in fields.members().zip(fields) {
            self.add(owner, text(&name), is_public(&field.vis), &shape::typed("field", &field.ty));
        }
    }

    fn add_derives(&mut self, owner: Id, attributes: &[Attribute]) {
        for derive in attributes.iter().filter(|attribute| attribute.path().is_ident("derive")) {
            let added = derive.parse_nested_meta(|derived| {
                self.add(owner, "impl", true, &shape::unqualified(&derived.path));
                Ok(())
            });
            added.expect("a derive lists traits");
        }
    }

    fn add_trait(&mut self, module: Id, item: &syn::ItemTrait) {
        let id = self.add(module, &item.ident, is_public(&item.vis), &shape::requirements(item));
        for member in &item.items {
            if let TraitItem::Fn(method) = member {
                self.add(id, &method.sig.ident, true, &shape::function(&method.sig, ""));
            } else if let TraitItem::Type(associated) = member {
                self.add(id, &associated.ident, true, &shape::typed("type", &associated.bounds));
            }
        }
    }

    fn add_impl(&mut self, owner: Id, block: &syn::ItemImpl) {
        if let Some((implemented, _)) = &block.trait_ {
            // Without its lifetime, `Deserialize` reads as it does in a derive.
            self.add(owner, "impl", true, &shape::unqualified(implemented).replace("<'de>", ""));
            return;
        }
        for member in &block.items {
            let first = self.entries.len();
            if let ImplItem::Fn(method) = member {
                let shape = shape::function(&method.sig, &self.entries[owner].name);
                let is_public = is_public(&method.vis) && is_shipped(&method.attrs);
                self.add(owner, &method.sig.ident, is_public, &shape);
            } else if let ImplItem::Const(constant) = member {
                let shape = shape::typed("const", &constant.ty);
                self.add(owner, &constant.ident, is_public(&constant.vis), &shape);
            }
            self.hide_if(is_hidden(member), first);
        }
    }

    /// Adds an exported macro, or the structs that `settings!` and `counters!` declare.
    fn add_macro(&mut self, module: Id, item: syn::ItemMacro) {
        if let Some(name) = item.ident.filter(|_| has_attribute(&item.attrs, "macro_export")) {
            self.add(self.crate_of(module), name, true, "macro");
        } else if item.mac.path.is_ident("counters") {
            let metrics = self.add(module, "Metrics", true, "struct");
            for token in item.mac.tokens {
                if let TokenTree::Ident(name) = token {
                    self.add(metrics, name, true, "field Counter");
                }
            }
        } else if item.mac.path.is_ident("settings") {
            self.add_settings(module, item.mac.tokens);
        }
    }

    fn add_settings(&mut self, module: Id, tokens: TokenStream) {
        let mut section = module;
        for token in tokens {
            if let TokenTree::Ident(name) = &token
                && name != "with"
            {
                section = self.add(module, name, true, "struct");
                for derived in ["Clone", "Debug", "PartialEq"] {
                    self.add(section, "impl", true, derived);
                }
            } else if let TokenTree::Group(body) = &token
                && body.delimiter() == Delimiter::Brace
            {
                for (name, shape) in shape::settings(body.stream()) {
                    self.add(section, name, true, &shape);
                }
            }
        }
    }
}

fn parse(file: &Path) -> Vec<Item> {
    let shown = file.display();
    let source = std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{shown}: {error}"));
    syn::parse_file(&source).unwrap_or_else(|error| panic!("{shown}: {error}")).items
}

/// True for an item under `#[doc(hidden)]`.
fn is_hidden(item: &impl quote::ToTokens) -> bool {
    let attributes = |input: ParseStream<'_>| {
        let attributes = input.call(Attribute::parse_outer)?;
        input.parse::<TokenStream>().map(|_| attributes)
    };
    let attributes = attributes.parse2(item.to_token_stream()).unwrap_or_default();
    attributes.iter().any(|at| text(at).replace(' ', "") == "#[doc(hidden)]")
}

/// False for what only tests and fuzzers compile.
fn is_shipped(attributes: &[Attribute]) -> bool {
    let mut conditions = attributes.iter().filter(|at| at.path().is_ident("cfg")).map(text);
    conditions.all(|condition| !condition.contains("test") || condition.contains("any (madsim"))
}

/// The segments of a named type. Empty for a reference, a tuple and the like.
fn path_of(named: &Type) -> Vec<String> {
    let Type::Path(named) = named else { return Vec::new() };
    named.path.segments.iter().map(|segment| segment.ident.to_string()).collect()
}
