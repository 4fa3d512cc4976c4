//! Decides which volumes machines share, and which services lose power together for that.
//!
//! A volume that only one machine has stays a folder of that machine's disk. Nested binds are one
//! volume, from the outermost path that a program can write.

mod contents;
mod inherit;
mod uses;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use starling_guest::internal::{SharedMount, SharedVolume};
use starling_harness::Fault;
use starling_harness::internal::FileSystem;

use super::node::Node;
use super::service::{Service, Trust};
use super::volumes::{Volume, normal};
use super::{Context, Read, images};
pub(super) use inherit::volumes_from;
use uses::{Holder, Source, Use};

/// The shared volumes of a file.
#[derive(Default)]
pub(super) struct Sharing(Vec<Shared>);

struct Shared {
    source: Source,
    volume: Arc<SharedVolume>,
    /// The places of the services that mount it.
    services: BTreeSet<usize>,
    /// Its first item in the file.
    item: Node,
}

impl Sharing {
    pub(super) fn read(context: &Context<'_>) -> Read<Self> {
        let (all, mut sharing) = (uses::all(context)?, Self::default());
        let is_top = |one: &&Use<'_>| match &one.source {
            Source::Named(_) => true,
            Source::Bind(_) => {
                let is_above = |other: &Use<'_>| {
                    other.writes
                        && other.source != one.source
                        && other.source.path_to(&one.source).is_some()
                };
                one.writes && !all.iter().any(is_above)
            }
        };
        for source in BTreeSet::from_iter(all.iter().filter(is_top).map(|one| &one.source)) {
            let uses = Vec::from_iter(all.iter().filter(|one| source.overlaps(&one.source)));
            if is_shared(context, &uses) {
                sharing.add(context, source, &uses)?;
            }
        }
        Ok(sharing)
    }

    fn add(&mut self, context: &Context<'_>, source: &Source, uses: &[&Use<'_>]) -> Read<()> {
        let name = self.new_name(source);
        let within = Vec::from_iter(
            uses.iter().copied().filter(|one| source.path_to(&one.source).is_some()),
        );
        let tree = contents::tree(context, source, &Path::new("/").join(&name), &within)?;
        let place = |one: &&Use<'_>| {
            if let Holder::Service(place) = one.holder { Some(place) } else { None }
        };
        self.0.push(Shared {
            source: source.clone(),
            volume: SharedVolume::new(name, file_system(context, uses)?, Arc::new(tree)).into(),
            services: uses.iter().filter_map(place).collect(),
            item: within[0].item.clone(),
        });
        Ok(())
    }

    /// What reports call a volume. It is the same on each host, and can be the name of a file.
    fn new_name(&self, source: &Source) -> String {
        let text = match source {
            Source::Named(name) => name.clone(),
            Source::Bind(_) => "bind".to_owned(),
        };
        let plain = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
        let mut name = String::from_iter(text.chars().take(64).map(plain));
        if self.0.iter().any(|known| known.volume.name == name) {
            name = format!("{name}.{}", self.0.len() + 1);
        }
        name
    }

    /// What the program with the keys `node` shares.
    pub(super) fn mounts(&self, context: &Context<'_>, node: &Node) -> Read<Vec<SharedMount>> {
        let mut mounts = Vec::new();
        for item in node.items_of("volumes") {
            mounts.extend(self.mounts_of(context, item, images::has_image(node))?);
        }
        Ok(mounts)
    }

    /// True if all of the files of `item` are on a shared volume.
    pub(super) fn covers(&self, context: &Context<'_>, item: &Node, has_image: bool) -> Read<bool> {
        let source = Source::of(context, item, has_image)?;
        Ok(source.is_some_and(|own| self.0.iter().any(|one| one.source.path_to(&own).is_some())))
    }

    fn mounts_of(
        &self,
        context: &Context<'_>,
        item: &Node,
        has_image: bool,
    ) -> Read<Vec<SharedMount>> {
        let Some(own) = Source::of(context, item, has_image)? else { return Ok(Vec::new()) };
        let (Volume { target, is_read_only, .. }, mut mounts) = (Volume::read(item)?, Vec::new());
        for Shared { source, volume, .. } in &self.0 {
            let (top, target) = (Path::new("/").join(&volume.name), PathBuf::from(target));
            let (source, target) = match (source.path_to(&own), own.path_to(source)) {
                (Some(rest), _) => (top.join(rest).join(contents::subpath(item)?), target),
                // It reads a folder above the volume.
                (None, Some(rest)) => (top, target.join(rest)),
                (None, None) => continue,
            };
            let mut mount = SharedMount::new(Arc::clone(volume), normal(&source), normal(&target));
            mount.is_read_only = is_read_only;
            mounts.push(mount);
        }
        Ok(mounts)
    }

    /// Puts services on one host if a power loss can take something from a volume of theirs. Notes
    /// each volume of a service under test from which it cannot.
    pub(super) fn assign_hosts(&self, context: &Context<'_>, services: &mut [Service]) {
        let loses_power = |one: &Service| one.faults.kinds.contains(&Fault::PowerLoss);
        let is_limited = context.root.get("max_failing").is_some();
        for (host, Shared { volume, services: places, item, .. }) in self.0.iter().enumerate() {
            let lasting =
                Vec::from_iter(places.iter().copied().filter(|at| !services[*at].runs_once));
            let is_tested = |at: &usize| loses_power(&services[*at]) && !services[*at].is_trusted();
            let is_spared =
                |one: &Service| !loses_power(one) || is_limited || one.failing_max.is_some();
            let reason = match lasting.iter().map(|at| &services[*at]).find(|one| is_spared(one)) {
                _ if volume.file_system == FileSystem::Lossless => {
                    "no service under test writes it, or a trusted one does".to_owned()
                }
                Some(one) => {
                    format!("the faults of `{}` do not let it fail with the others", one.name)
                }
                None => {
                    let merged = Vec::from_iter(lasting.iter().filter_map(|at| services[*at].host));
                    for (at, one) in services.iter_mut().enumerate() {
                        if lasting.contains(&at)
                            || one.host.is_some_and(|old| merged.contains(&old))
                        {
                            one.host = Some(host);
                        }
                    }
                    continue;
                }
            };
            if lasting.iter().any(is_tested) {
                context.warn(
                    item.problem(format!("note: a power loss spares this shared volume: {reason}")),
                );
            }
        }
    }
}

/// True if the `uses` of a source see each other's files.
fn is_shared(context: &Context<'_>, uses: &[&Use<'_>]) -> bool {
    if uses.iter().any(|one| one.asks_to_share) {
        return true;
    }
    let is_bind = matches!(uses[0].source, Source::Bind(_));
    let is_apart =
        |one: &Use<'_>, other: &Use<'_>| (one.holder, one.index) != (other.holder, other.index);
    let has_partner = |one: &Use<'_>| {
        // Outside of a Compose file, replicas stand for machines with their own disks.
        let is_partner = |other: &Use<'_>| {
            one.holder != other.holder
                || one.item.is_for_compose() && one.image.is_some() && is_apart(one, other)
        };
        uses.iter().any(|other| is_partner(other) && one.source.overlaps(&other.source))
    };
    if !uses.iter().any(|one| (one.writes || !is_bind) && has_partner(one)) {
        return false;
    }
    // For installed programs, a bind is how each gets a copy of some files.
    let writers = || uses.iter().filter(|one| one.writes && is_bind);
    let copier =
        writers().find(|one| one.image.is_none() && writers().any(|other| is_apart(one, other)));
    if let Some(one) = copier {
        context.warn(one.item.problem(
            "note: each program that writes here has a copy of its own. To share the files, give \
             the volume `shared: true`",
        ));
    }
    copier.is_none()
}

/// That of the first service that writes a volume. A trusted writer makes it lossless.
fn file_system(context: &Context<'_>, uses: &[&Use<'_>]) -> Read<FileSystem> {
    let mut found = None;
    for one in uses.iter().filter(|one| one.writes && matches!(one.holder, Holder::Service(_))) {
        match Trust::read(one.program, context.root.get("disk"))? {
            Trust::Trusted => return Ok(FileSystem::Lossless),
            Trust::UnderTest(file_system) => found = found.or(Some(file_system)),
        }
    }
    Ok(found.unwrap_or(FileSystem::Lossless))
}
