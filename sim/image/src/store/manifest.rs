//! From an index or a manifest to an image, wherever its blobs are.

use std::io::{self, Read};
use std::time::Duration;

use oci_spec::image::{Descriptor, ImageIndex, ImageManifest, RootFs};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::layer::{self, Layer, Merged};
use super::{Progress, Store, about, digest, refuse};
use crate::{Config, Image};

/// The size of a manifest that the distribution specification asks clients to accept.
const JSON_BYTES_MAX: u64 = 4 << 20;
const LAYERS_MAX: usize = 256;
const INDEXES_MAX: usize = 4;
const PLATFORM: &str = "linux/amd64";

/// A registry, or a layout.
pub(super) trait Blobs {
    /// A manifest or an index. The caller checks its digest.
    fn manifest(&self, digest: &str) -> io::Result<Vec<u8>>;

    /// A configuration or a layer, whose digest is checked.
    fn blob(&self, of: &Descriptor, progress: Progress<'_>) -> io::Result<Box<dyn Read>>;
}

/// The image whose manifest or index has these `bytes`.
pub(super) fn import(
    store: &Store,
    blobs: &dyn Blobs,
    mut bytes: Vec<u8>,
    progress: Progress<'_>,
) -> io::Result<Image> {
    let name = digest::of(&bytes);
    if let Some(image) = store.get(&name) {
        return Ok(image);
    }
    for _ in 0..INDEXES_MAX {
        if parse::<Value>("manifest", &bytes)?.get("manifests").is_none() {
            break;
        }
        bytes =
            follow(blobs, for_this_platform(parse::<ImageIndex>("index", &bytes)?.manifests())?)?;
    }
    let manifest: ImageManifest = parse("manifest", &bytes)?;
    let open = |blob: &Descriptor, progress: Progress<'_>| match blob.size() {
        ..=layer::BYTES_MAX => blobs.blob(blob, progress),
        _ => refuse("it is larger than the limit of 16 GiB"),
    };
    let config =
        open(manifest.config(), progress).and_then(read).map_err(about("its configuration"))?;
    assemble(store, name, &config, manifest.layers(), open, progress)
}

/// The manifest or index that an index names.
pub(super) fn follow(blobs: &dyn Blobs, entry: &Descriptor) -> io::Result<Vec<u8>> {
    let bytes = blobs.manifest(entry.digest().as_ref())?;
    digest::check(&digest::of(&bytes), entry.digest().as_ref()).map(|()| bytes)
}

pub(super) fn for_this_platform(all: &[Descriptor]) -> io::Result<&Descriptor> {
    let platform = |one: &Descriptor| {
        one.platform().as_ref().map(|own| format!("{}/{}", own.os(), own.architecture()))
    };
    let fitting = all.iter().filter(|one| platform(one).is_none_or(|own| own == PLATFORM));
    // The lowest variant needs the least of a processor.
    let best = fitting.min_by_key(|one| {
        (one.platform().is_none(), one.platform().as_ref().map(|own| own.variant()))
    });
    best.map_or_else(|| other_platforms(all.iter().filter_map(platform).collect()), Ok)
}

fn other_platforms<T>(mut names: Vec<String>) -> io::Result<T> {
    // That is how builders mark attestations.
    names.retain(|name| name != "unknown/unknown");
    names.dedup();
    refuse(format!("it is only for [{}], and the simulation runs {PLATFORM}", names.join(", ")))
}

/// The parts of a configuration that count here. `oci-spec` lacks Docker's health check.
#[derive(Deserialize)]
struct Configuration {
    os: String,
    architecture: String,
    rootfs: RootFs,
    #[serde(default)]
    config: Value,
}

/// Merges the `layers`. Only those that the cache lacks are opened.
pub(super) fn assemble<L>(
    store: &Store,
    digest: String,
    config: &[u8],
    layers: &[L],
    open: impl Fn(&L, Progress<'_>) -> io::Result<Box<dyn Read>>,
    progress: Progress<'_>,
) -> io::Result<Image> {
    let Configuration { os, architecture, rootfs, config } = parse("configuration", config)?;
    let (platform, ids) = (format!("{os}/{architecture}"), rootfs.diff_ids());
    if platform != PLATFORM {
        return other_platforms(vec![platform]);
    } else if layers.len() > LAYERS_MAX {
        return refuse(format!("it has more than the limit of {LAYERS_MAX} layers"));
    } else if layers.len() != ids.len() {
        return refuse(format!(
            "it has {} layers, but its configuration names {}",
            layers.len(),
            ids.len()
        ));
    }
    let mut merged = Merged::default();
    for (number, (source, id)) in (1..).zip(layers.iter().zip(ids)) {
        let title = format!("layer {number} of {}", layers.len());
        let progress = |text: &str| progress(&format!("{title}: {text}"));
        let unpack = || {
            let layer = Layer::unpack(store, open(source, &progress)?, id, &progress)?;
            store.write("layers", id, &layer).map(|()| layer)
        };
        let known = store.read::<Layer>("layers", id).filter(|layer| layer.is_whole(store));
        known
            .map_or_else(unpack, Ok)
            .and_then(|layer| merged.apply(layer))
            .map_err(about(&title))?;
    }
    let config = settings(&config).map_err(about("its configuration is damaged"))?;
    store.keep(Image { digest, config, root: merged.root, ..Image::default() })
}

fn settings(json: &Value) -> serde_json::Result<Config> {
    let own = Option::<oci_spec::image::Config>::deserialize(json)?.unwrap_or_default();
    let [entrypoint, command, environment, mut ports, mut volumes] =
        [own.entrypoint(), own.cmd(), own.env(), own.exposed_ports(), own.volumes()]
            .map(|list| list.clone().unwrap_or_default());
    let [user, working_folder, stop_signal] = [own.user(), own.working_dir(), own.stop_signal()]
        .map(|text| text.clone().unwrap_or_default());
    ports.sort();
    volumes.sort();
    let health = &json["Healthcheck"];
    let number = |key: &str, default: u64| {
        health[key].as_u64().filter(|number| *number > 0).unwrap_or(default)
    };
    let retries_ns = number("Interval", 30_000_000_000).saturating_mul(number("Retries", 3));
    Ok(Config {
        entrypoint,
        command,
        environment,
        user,
        working_folder,
        stop_signal,
        ports,
        volumes,
        health_test: Option::deserialize(&health["Test"])?.unwrap_or_default(),
        healthy_within: Duration::from_nanos(retries_ns.saturating_add(number("StartPeriod", 0))),
    })
}

/// The bytes of a JSON document.
pub(super) fn read(from: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match from.take(JSON_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 {
        ..=JSON_BYTES_MAX => Ok(bytes),
        _ => refuse("a JSON document is larger than the limit of 4 MiB"),
    }
}

pub(super) fn parse<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> io::Result<T> {
    serde_json::from_slice(bytes)
        .map_err(about(format!("its {what} is damaged, or of an unknown format")))
}
