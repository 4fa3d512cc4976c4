//! Lists who mounts which volume or real path.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use starling_guest::host_files;
use starling_image::Image;

use crate::file::node::{Node, Value};
use crate::file::volumes::{self, Volume};
use crate::file::{Context, Read, images};

/// What an item of `volumes` mounts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Named(String),
    /// A real path, without symbolic links as far as it exists.
    Bind(PathBuf),
}

/// Whose files a program has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    /// The service at this place.
    Service(usize),
    /// All scripts without an image. They have one disk.
    Scripts,
    /// The script at this place, which has an image.
    Container(usize),
    Clients,
}

/// An item of `volumes` of one machine.
pub(super) struct Use<'a> {
    pub(super) source: Source,
    pub(super) item: Node,
    pub(super) target: PathBuf,
    pub(super) writes: bool,
    /// The key `shared` is `true`.
    pub(super) asks_to_share: bool,
    pub(super) holder: Holder,
    /// The index of the replica or the client.
    pub(super) index: u16,
    /// The keys of its program.
    pub(super) program: &'a Node,
    pub(super) image: Option<Arc<Image>>,
}

impl Source {
    /// `None`: nothing else can mount the same, or the item asks for a copy.
    pub(super) fn of(context: &Context<'_>, item: &Node, has_image: bool) -> Read<Option<Self>> {
        let Volume { source, is_bind, target, .. } = Volume::read(item)?;
        let is_tmpfs = item.get("type").is_some_and(|kind| kind.text() == "tmpfs");
        let is_private = item.optional("shared", Node::flag)? == Some(false);
        if source.is_empty() || is_tmpfs || is_private || volumes::is_of_the_kernel(target.as_ref())
        {
            return Ok(None);
        } else if !is_bind {
            let declared = context.root.get("volumes").and_then(|all| all.get(source)?.get("name"));
            return Ok(Some(Self::Named(declared.map_or(source, Node::text).to_owned())));
        }
        let path = real(&context.path(item, source));
        let is_special =
            host_files::status(&path).is_ok_and(|found| !found.is_file() && !found.is_dir());
        // An installed program has the project as an overlay.
        let is_overlay = !has_image && context.folder.starts_with(&path);
        Ok((!is_special && !is_overlay).then_some(Self::Bind(path)))
    }

    /// The path of `inner` within this source. It is empty if they are the same.
    pub(super) fn path_to<'a>(&self, inner: &'a Self) -> Option<&'a Path> {
        match (self, inner) {
            (Self::Bind(outer), Self::Bind(inner)) => inner.strip_prefix(outer).ok(),
            _ => (self == inner).then_some(Path::new("")),
        }
    }

    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.path_to(other).or(other.path_to(self)).is_some()
    }
}

/// `path` without symbolic links in the part that exists.
fn real(path: &Path) -> PathBuf {
    let found = path.ancestors().find_map(|start| {
        Some(host_files::canonical(start).ok()?.join(path.strip_prefix(start).ok()?))
    });
    volumes::normal(&found.unwrap_or(path.into()))
}

/// Those of all replicas, scripts and clients.
pub(super) fn all<'a>(context: &'a Context<'_>) -> Read<Vec<Use<'a>>> {
    let mut all = Vec::new();
    for (place, (name, node)) in context.root.entries_of("services").iter().enumerate() {
        for index in 0..context.layout.0[place].1 {
            add(context, &mut all, (name.text(), node), Holder::Service(place), index)?;
        }
    }
    for (place, (name, node)) in context.root.entries_of("scripts").iter().enumerate() {
        let holder =
            if images::has_image(node) { Holder::Container(place) } else { Holder::Scripts };
        add(context, &mut all, (name.text(), node), holder, 0)?;
    }
    if let Some(node) = context.root.get("workload") {
        // Two stand for any number.
        for index in 0..2 {
            add(context, &mut all, ("workload", node), Holder::Clients, index)?;
        }
    }
    Ok(all)
}

fn add<'a>(
    context: &Context<'_>,
    all: &mut Vec<Use<'a>>,
    (name, program): (&str, &'a Node),
    holder: Holder,
    index: u16,
) -> Read<()> {
    // The others have no part in the placeholders of a volume.
    let keys = program
        .entries()
        .iter()
        .filter(|(key, _)| ["volumes", "image", "build"].contains(&key.text()));
    let place = if let Holder::Service(place) = holder { Some((place, index)) } else { None };
    let filled = context.fill(&program.with(Value::Map(keys.cloned().collect())), place)?;
    let image = images::read(context, name, program)?;
    for item in filled.items_of("volumes") {
        let Some(source) = Source::of(context, item, image.is_some())? else { continue };
        let Volume { target, is_read_only, .. } = Volume::read(item)?;
        // Each is compared with all others.
        context.spend(all.len()).map_err(|why| item.problem(why))?;
        all.push(Use {
            source,
            item: item.clone(),
            target: volumes::normal(target.as_ref()),
            writes: !is_read_only,
            asks_to_share: item.is_on("shared")?,
            holder,
            index,
            program,
            image: image.clone(),
        });
    }
    Ok(())
}
