//! The command `bundle`: replays a plan, and packs the real files that the run has used.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use starling_guest::host_files::{self, Contents, Snapshot, Use, Uses};
use starling_harness::internal::{self, Recording};
use starling_harness::output;
use starling_harness::report::Verdict;
use starling_image::Kind;

use super::archive::{self, Packed};
use super::manifest::Manifest;
use crate::BundleArguments;
use crate::file::File;
use crate::file::text::shown;
use crate::location::Location;
use crate::run::{confinement, simulation};

/// Returns the exit code. Real files must have been [recorded](host_files::record) while `file` was
/// read.
pub(crate) fn pack(
    file: &'static File,
    location: &Location,
    name: &str,
    arguments: &BundleArguments,
) -> u8 {
    let of_configuration = host_files::take_recorded();
    confinement::arrange(file, false);
    let (what, limit) = (&arguments.what, arguments.limit.seed_limit);
    let Recording { plan, expected, report, collected, .. } =
        match internal::record(&simulation(file), name, what, limit, host_files::take_recorded) {
            Ok(recording) => recording,
            Err(code) => return code,
        };
    output::line(&format!(
        "run        {}, digest {}",
        report.verdict.name(),
        shown(&report.digest)
    ));
    if report.verdict == Verdict::Ok
        && expected.is_some_and(|old| old.verdict != Verdict::Ok.name())
    {
        output::notice(&format!(
            "{what} passes here, so nothing is packed. Pack it where it has failed, with the same \
             variables"
        ));
        return Verdict::Harness.exit_code();
    }
    let path = arguments.output.clone().unwrap_or_else(|| default_path(what, location));
    let write = || {
        let packer = Packer::of(file, of_configuration, collected, arguments.whole_images)?;
        packer.list(file);
        let manifest = Manifest::new(file, location, packer.snapshot);
        for name in manifest.variables.keys() {
            output::line(&format!("variable   {}", shown(name)));
        }
        archive::write(&path, &manifest, &plan, &packer.files)
    };
    match write() {
        Ok(bytes) => {
            let path = path.to_string_lossy();
            output::line(&format!(
                "wrote      {path}, {:.1} MiB. Whoever gets it can read all of the above, also secrets\n\
                 again      starling-test replay {}",
                bytes as f64 / f64::from(1 << 20),
                starling_text::shell::quote(&path)
            ));
            0
        }
        Err(error) => {
            output::notice(&format!(
                "cannot write {}: {}",
                path.display(),
                shown(&error.to_string())
            ));
            Verdict::Harness.exit_code()
        }
    }
}

/// In a folder that no guest lists, so that the archive changes no run.
fn default_path(what: &str, location: &Location) -> PathBuf {
    let name = Path::new(what).with_extension("tar.gz");
    let failures = location.own().with_file_name("target/sim-failures");
    if name.starts_with(&failures) {
        name
    } else {
        failures.join(name.file_name().unwrap_or_default())
    }
}

/// Collects the files of a bundle.
#[derive(Default)]
struct Packer {
    snapshot: Snapshot,
    files: Vec<Packed>,
    /// The places in `files`, by device and inode. Guests share the code of one inode, so equal
    /// copies must stay apart, and hard links together.
    numbers: BTreeMap<(u64, u64), usize>,
}

impl Packer {
    fn of(
        file: &File,
        of_configuration: Uses,
        of_run: Uses,
        wants_images: bool,
    ) -> io::Result<Self> {
        let mut packer = Self::default();
        packer.snapshot.working_folder = std::env::current_dir()?;
        for (path, how) in of_run {
            // A hostile image could name any file of this host.
            packer.add(path.as_ref(), how, internal::runs_can_read)?;
        }
        for (path, how) in of_configuration {
            packer.add(path.as_ref(), how, |_| true)?;
        }
        for (path, text) in &file.variable_files {
            packer.add_excerpt(path, text)?;
        }
        let how = if wants_images { Use::Read } else { Use::Look };
        for image in file.images.iter().map(|one| &one.image) {
            for (_, entry) in image.listing() {
                if let Kind::File(name, _) = entry.kind {
                    packer.add(&image.files.join(name), how, |_| true)?;
                }
            }
        }
        Ok(packer)
    }

    fn add(&mut self, path: &Path, how: Use, is_allowed: fn(&Path) -> bool) -> io::Result<()> {
        let Ok(path) = self.snapshot.capture(path) else { return Ok(()) };
        if how == Use::List && is_allowed(&path) {
            for entry in path.read_dir().into_iter().flatten().flatten() {
                // A link may lead nowhere.
                self.snapshot.capture(&entry.path()).ok();
            }
        } else if how == Use::Read {
            let contents =
                if is_allowed(&path) { self.contents_of(&path)? } else { Contents::Denied };
            self.snapshot.entries.entry(path).or_default().contents = contents;
        }
        Ok(())
    }

    /// Packs `text` in place of the file of variables at `path`, unless the run has opened that.
    fn add_excerpt(&mut self, path: &Path, text: &str) -> io::Result<()> {
        let path = self.snapshot.capture(path)?;
        let entry = self.snapshot.entries.entry(path.clone()).or_default();
        if !matches!(entry.contents, Contents::Numbered(_)) {
            // Empty lines keep its size, which the run may have seen.
            entry.status.len = entry.status.len.max(text.len() as u64);
            entry.contents = Contents::Numbered(self.files.len());
            self.files.push(Packed { path, len: entry.status.len, excerpt: Some(text.to_owned()) });
        }
        Ok(())
    }

    fn contents_of(&mut self, path: &Path) -> io::Result<Contents> {
        let found = path.metadata()?;
        if !found.is_file() && path != Path::new("/dev/null") {
            return Ok(Contents::Unread);
        } else if std::fs::File::open(path).is_err() {
            return Ok(Contents::Denied);
        }
        let number = self.numbers.entry((found.dev(), found.ino())).or_insert_with(|| {
            self.files.push(Packed { path: path.to_owned(), len: found.len(), excerpt: None });
            self.files.len() - 1
        });
        Ok(Contents::Numbered(*number))
    }

    /// Prints each file that is not of an image, and each image.
    fn list(&self, file: &File) {
        let cache = file.images.first().and_then(|one| one.image.files.canonicalize().ok());
        let (mut of_images, mut without_contents) = (0, 0);
        for (path, entry) in &self.snapshot.entries {
            let is_packed = matches!(entry.contents, Contents::Numbered(_));
            if cache.as_ref().is_some_and(|cache| path.starts_with(cache)) {
                of_images += usize::from(is_packed);
            } else if let Contents::Numbered(number) = entry.contents {
                let is_excerpt = self.files[number].excerpt.is_some();
                let label = if is_excerpt { "used lines" } else { "file      " };
                output::line(&format!("{label} {}", shown(&path.to_string_lossy())));
            } else {
                without_contents += 1;
            }
        }
        output::line(&format!(
            "names      of {without_contents} more files and folders, without their contents"
        ));
        if !file.images.is_empty() {
            let names = Vec::from_iter(file.images.iter().map(|one| shown(&one.name))).join(", ");
            output::line(&format!("images     {of_images} files and the settings of {names}"));
        }
    }
}
