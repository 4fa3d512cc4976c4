//! Bundles: archives with a plan and all that its run reads. The guide is `sim/docs/hosts.md`.
//!
//! A bundle is someone else's input. Its files are unpacked under numbers, and its configuration is
//! read from a [snapshot](starling_guest::host_files) that stands in for the whole host. So it can
//! name no path here. Its runs are confined to its own files.

mod archive;
mod manifest;
mod pack;

use std::path::{Path, PathBuf};

use starling_guest::host_files;
use starling_harness::cli::USAGE;
use starling_harness::output;

use super::Handover;
use crate::file::text::shown;
use crate::file::{File, Given};
use manifest::Manifest;

pub(crate) use pack::pack;

/// A bundle whose files have replaced those of the host.
pub(crate) struct Bundle {
    /// Its plan. New plans and reports go beside it.
    pub(crate) plan: PathBuf,
    /// Its configuration files, and what their meaning depends on.
    pub(crate) paths: Vec<PathBuf>,
    pub(crate) given: Given,
}

impl Bundle {
    /// Unpacks `file`, and starts this program anew without the user's variables. So it succeeds
    /// only in the next program of the process. The error is an exit code.
    pub(crate) fn open(file: &Path, keeps_input: bool) -> Result<Self, u8> {
        let refuse = |error: std::io::Error| {
            let (file, why) = (shown(&file.to_string_lossy()), shown(&error.to_string()));
            output::notice(&format!("cannot open the bundle {file}: {why}"));
            USAGE
        };
        let Some(folder) = Handover::received().and_then(Handover::into_bundle) else {
            let folder = archive::unpack(file).map_err(refuse)?;
            return Err(Handover::of_bundle(folder).restart(&File::default(), keeps_input));
        };
        let manifest = Manifest::read(&folder).map_err(refuse)?;
        if let Some(packer) = manifest.other_build() {
            output::notice(&format!(
                "warning    starling-test {} packed this bundle, and this is {}: the run may differ",
                shown(packer),
                crate::VERSION
            ));
        }
        host_files::replace(manifest.snapshot(&folder).map_err(refuse)?);
        let (plan, paths) = (folder.join(archive::PLAN), manifest.paths());
        Ok(Self { plan, paths, given: manifest.into_given().map_err(refuse)? })
    }
}
