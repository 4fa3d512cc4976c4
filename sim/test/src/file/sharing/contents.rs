//! What a shared volume has at first.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use starling_guest::host_files;
use starling_guest::internal::{Body, TreeEntry};
use starling_image::{Entry, Image};

use super::uses::{Source, Use};
use crate::file::container;
use crate::file::node::Node;
use crate::file::tree::{Contents, Files, Mounted};
use crate::file::volumes::Volume;
use crate::file::{Context, Read};

/// The user and the group of installed programs.
const GUEST: [u32; 2] = [1_000; 2];

/// A tree that has `source` at the path `top`. The `uses` are those at or below that source.
pub(super) fn tree(
    context: &Context<'_>,
    source: &Source,
    top: &Path,
    uses: &[&Use<'_>],
) -> Read<Files> {
    let user = owner(uses);
    let mut files = Files { user, project: context.folder.into(), ..Files::of(&Arc::default()) };
    let empty = |owner| Contents::Given(TreeEntry::new(Body::Folder, 0o755, owner));
    let contents = match source {
        Source::Bind(real) if host_files::exists(real) => Contents::Real(real.clone()),
        Source::Bind(_) => empty(user),
        Source::Named(_) => match template(uses)? {
            Some((image, folder)) => {
                files.first = image;
                Contents::Folder(folder)
            }
            None if uses.iter().any(|one| one.image.is_none()) => empty(GUEST),
            None => empty([0; 2]),
        },
    };
    files.mounts.push(Mounted { target: top.into(), contents, is_read_only: false });
    for one in uses {
        let rest = source.path_to(&one.source).unwrap_or(Path::new(""));
        files.folders.push(top.join(rest).join(subpath(&one.item)?));
    }
    Ok(files)
}

/// The part of a named volume that `item` mounts.
pub(super) fn subpath(item: &Node) -> Read<&Path> {
    let Some(node) = item.get("volume").and_then(|options| options.get("subpath")) else {
        return Ok(Path::new(""));
    };
    let path = Path::new(node.text());
    match path.is_absolute() || path.iter().any(|name| name == "..") {
        true => node.refuse("a `subpath` must stay inside of its volume"),
        false => Ok(path.strip_prefix(".").unwrap_or(path)),
    }
}

/// The owner of real files. Root needs no rights, and a writer needs them most.
fn owner(uses: &[&Use<'_>]) -> [u32; 2] {
    let writers_first = uses.iter().filter(|one| one.writes).chain(uses);
    let mut users = writers_first.map(|one| match &one.image {
        Some(image) => container::user_of(one.program, image),
        None => GUEST,
    });
    users.find(|user| user[0] != 0).unwrap_or_default()
}

/// The image and its folder from which Docker would fill a new volume: the first that has files
/// there. Of empty folders, one that root does not own goes first.
fn template(uses: &[&Use<'_>]) -> Read<Option<(Arc<Image>, PathBuf)>> {
    let mut found = Vec::new();
    for one in uses {
        let Some(image) = &one.image else { continue };
        let is_copied = !Volume::is_nocopy(&one.item)? && subpath(&one.item)? == Path::new("");
        let folder = Files::of(image).resolve(&one.target);
        if let Some(entry) = image.entry(&folder).filter(|_| is_copied)
            && let Some(children) = Entry::children(entry)
        {
            found.push((
                (children.is_empty(), children.is_empty() && entry.owner[0] == 0),
                image,
                folder,
            ));
        }
    }
    let best = found.into_iter().min_by_key(|(rank, ..)| *rank);
    Ok(best.map(|(_, image, folder)| (Arc::clone(image), folder)))
}
