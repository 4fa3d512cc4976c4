//! The keys `image` and `build`. Reading a file only notes which images it needs.

use std::collections::BTreeMap;
use std::sync::Arc;

use starling_harness::internal::Date;
use starling_image::{Build, Image, Source};

use super::compose::merge::as_map;
use super::node::Node;
use super::{Context, Problem, Read, keys, program};

/// The longest chain of builds, each a context of the next.
const BASES_MAX: usize = 8;
/// What a base costs of the file's budget, which so bounds the number of builds.
const BASE_BYTES: usize = 64 << 10;

/// An image that a file needs.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    /// What plans call it: its name, or `build` and a service.
    pub(crate) name: String,
    pub(crate) source: Source,
    /// It is empty unless the reader was [given](super::Given) it.
    pub(crate) image: Arc<Image>,
    /// False with `pull_policy: never`.
    pub(crate) may_pull: bool,
    /// The start of a message about it.
    pub(crate) problem: Problem,
}

pub(super) fn has_image(service: &Node) -> bool {
    service.get("image").or(service.get("build")).is_some()
}

/// Refuses the keys that need an image.
pub(super) fn refuse_container_keys(node: &Node) -> Read<()> {
    for (key, ..) in keys::CONTAINER {
        if let Some(value) = node.get(key) {
            return value.refuse(format!("`{key}` needs an `image` or a `build`"));
        }
    }
    Ok(())
}

/// The image of the service `name`, if it has one.
pub(super) fn read(context: &Context<'_>, name: &str, service: &Node) -> Read<Option<Arc<Image>>> {
    let (node, mut name, source) = match (service.get("build"), service.get("image")) {
        (Some(node), image) => {
            let mut build = build(context, node)?;
            build.name = image.map(|name| name.text().to_owned());
            (node, format!("build {name}"), Source::Build(build))
        }
        (None, Some(node)) => {
            (node, node.text().to_owned(), Source::parse(node.text(), &context.path(node, "")))
        }
        (None, None) => return Ok(None),
    };
    let all = &mut *context.shared.images.borrow_mut();
    let may_pull = service.get("pull_policy").is_none_or(|policy| policy.text() != "never");
    if let Some(known) = all.iter_mut().find(|one| one.source == source) {
        known.may_pull &= may_pull;
        return Ok(Some(Arc::clone(&known.image)));
    }
    let problem = node.problem(if service.get("build").is_some() {
        format!("cannot {name}")
    } else {
        format!("cannot get `{name}`")
    });
    // A mutant may have a build of its own.
    while all.iter().any(|one| one.name == name) {
        name += " (another)";
    }
    let image = context.shared.given.images.get(&name).cloned().unwrap_or_default();
    all.push(Wanted { name, source, image: Arc::clone(&image), may_pull, problem });
    Ok(Some(image))
}

pub(super) fn build(context: &Context<'_>, node: &Node) -> Read<Build> {
    build_at(context, node, 0)
}

/// `depth` is the number of builds that wait for this one.
fn build_at(context: &Context<'_>, node: &Node, depth: usize) -> Read<Build> {
    let is_url = |text: &str| text.contains("://") || text.starts_with("git@");
    let place =
        |at: &Node| if is_url(at.text()) { at.text().into() } else { context.path(at, at.text()) };
    let (mut build, folder) = (Build::default(), node.get("context").unwrap_or(node));
    build.context = place(folder);
    build.inline = node.get("dockerfile_inline").map(|text| text.text().to_owned());
    let mut add = |option: &str, value: &str| build.options.push(format!("--{option}={value}"));
    if let Some(file) = node.get("dockerfile").map(Node::text) {
        add(
            "file",
            &if is_url(folder.text()) { file.into() } else { place(folder).join(file) }
                .to_string_lossy(),
        );
    }
    for key in ["target", "network", "ssh"] {
        node.items_of(key).iter().for_each(|value| add(key, value.text()));
    }
    for (name, value) in program::variables(context, node, "args")? {
        add("build-arg", &format!("{name}={value}"));
    }
    for (name, value) in
        as_map(node.get("additional_contexts").cloned().unwrap_or_default()).entries()
    {
        match value.text().strip_prefix("service:") {
            Some(service) => {
                build.bases.push((name.text().to_owned(), base(context, value, service, depth)?));
            }
            None => add("build-context", &format!("{}={}", name.text(), place(value).display())),
        }
    }
    for item in node.items_of("secrets") {
        let name = item.get("source").unwrap_or(item);
        let declared = context.declared("secrets", name)?;
        let from = match declared.get("file") {
            Some(file) => format!("src={}", place(file).display()),
            None => {
                let variable = declared.need("environment")?.text();
                // Only the builder gets it. `Variables::get` would pass it on to the runs.
                let value = context.variables.values.get(variable);
                build.environment.extend(value.map(|value| (variable.to_owned(), value.clone())));
                format!("env={variable}")
            }
        };
        add("secret", &format!("id={},{from}", item.get("target").unwrap_or(name).text()));
    }
    Ok(build)
}

/// The build of `service`, which is named as a context `at` a node.
fn base(context: &Context<'_>, at: &Node, service: &str, depth: usize) -> Read<Build> {
    let Some(node) = context.builds.get(service) else {
        return at.refuse(format!("there is no service `{service}` with a `build`"));
    };
    if depth == BASES_MAX {
        return at
            .refuse(format!("these builds go in a circle, or deeper than {BASES_MAX} levels"));
    }
    context.spend(BASE_BYTES + node.weight()).map_err(|why| at.problem(why))?;
    build_at(context, node, depth + 1)
}

/// The `build` of each service that has one.
pub(super) fn builds(root: &Node) -> BTreeMap<String, Node> {
    let own = |(name, service): &(Node, Node)| {
        Some((name.text().to_owned(), service.get("build")?.clone()))
    };
    root.entries_of("services").iter().filter_map(own).collect()
}

/// A date at which no file of these `images` is from the future. Caches distrust such files, and
/// other times for them would outdate what Python has compiled.
pub(super) fn date_after(images: &[Wanted]) -> Option<Date> {
    let mut waiting = Vec::from_iter(images.iter().filter_map(|one| one.image.entry("/".as_ref())));
    Date::after(std::iter::from_fn(|| {
        let entry = waiting.pop()?;
        waiting.extend(entry.children().into_iter().flat_map(BTreeMap::values));
        Some(entry.modified_s)
    }))
}
