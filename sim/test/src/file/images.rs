//! The keys `image` and `build`. Reading a file only notes which images it needs.

use std::sync::Arc;

use starling_image::{Build, Image, Source};

use super::compose::merge::as_map;
use super::node::Node;
use super::{Context, Problem, Read, program};

/// An image that a file needs.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    /// What plans call it: its name, or `build` and a service.
    pub(crate) name: String,
    pub(crate) source: Source,
    /// It is empty unless the reader was [given](super::Given) it.
    pub(crate) image: Arc<Image>,
    /// The start of a message about it.
    pub(crate) problem: Problem,
}

pub(super) fn has_image(service: &Node) -> bool {
    service.get("image").or(service.get("build")).is_some()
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
    if let Some(known) = all.iter().find(|one| one.source == source) {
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
    all.push(Wanted { name, source, image: Arc::clone(&image), problem });
    Ok(Some(image))
}

pub(super) fn build(context: &Context<'_>, node: &Node) -> Read<Build> {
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
        add("build-context", &format!("{}={}", name.text(), place(value).display()));
    }
    for item in node.items_of("secrets") {
        let name = item.get("source").unwrap_or(item);
        let declared = context.declared("secrets", name)?;
        let from = match declared.get("file") {
            Some(file) => format!("src={}", place(file).display()),
            None => format!("env={}", declared.need("environment")?.text()),
        };
        add("secret", &format!("id={},{from}", item.get("target").unwrap_or(name).text()));
    }
    Ok(build)
}
