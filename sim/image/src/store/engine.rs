//! Takes images from Docker, Podman or Buildah, and lets them build. All goes through their command
//! lines, so that the user's contexts and settings apply.

use std::io::{self, BufRead as _, BufReader, Read as _};
use std::process::{Command, Stdio};

use super::{Progress, Store, about, archive, digest, refuse};
use crate::{Build, Image};

/// The lines of output that an error shows.
const LAST_LINES: usize = 20;
const LINE_BYTES_MAX: u64 = 4_096;

/// The name of its program.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Engine(&'static str);

const DOCKER: Engine = Engine("docker");
const PODMAN: Engine = Engine("podman");
const BUILDAH: Engine = Engine("buildah");

/// An image that an engine has.
pub(super) struct EngineImage {
    engine: Engine,
    id: String,
    /// Its digest in the registry that it is from. With that, another machine can pull it.
    pub(super) pulled: Option<String>,
}

impl EngineImage {
    pub(super) fn export(&self, store: &Store, progress: Progress<'_>) -> io::Result<Image> {
        self.engine.export(store, &self.id, self.pulled.as_ref().unwrap_or(&self.id), progress)
    }
}

impl Engine {
    /// The first one that works. A client of Docker may be there without its daemon.
    pub(super) fn builder() -> Option<Self> {
        [DOCKER, PODMAN, BUILDAH].into_iter().find(|one| one.ask(&["info"]).is_some())
    }

    /// `None`: no engine has an image with this name for this platform.
    pub(super) fn find(name: &str) -> Option<EngineImage> {
        [DOCKER, PODMAN].into_iter().find_map(|engine| engine.inspect(name))
    }

    fn inspect(self, name: &str) -> Option<EngineImage> {
        let found: serde_json::Value =
            serde_json::from_slice(&self.ask(&["image", "inspect", name])?).ok()?;
        let id = found[0]["Id"].as_str().filter(|_| found[0]["Architecture"] == "amd64")?;
        let pulled = found[0]["RepoDigests"][0].as_str().and_then(|name| name.split_once('@'));
        let pulled = pulled.map(|(_, digest)| digest.to_owned());
        Some(EngineImage { engine: self, id: id.to_owned(), pulled })
    }

    pub(super) fn build(
        self,
        store: &Store,
        build: &Build,
        pulls: bool,
        progress: Progress<'_>,
    ) -> io::Result<Image> {
        let id = self.run_build(store, build, pulls, progress)?;
        self.export(store, &id, &id, progress)
    }

    /// Builds an image after its bases, and gives it its [`tag`]. Returns its id.
    fn run_build(
        self,
        store: &Store,
        build: &Build,
        pulls: bool,
        progress: Progress<'_>,
    ) -> io::Result<String> {
        let (id, inline, mut command) =
            (store.temporary()?, store.temporary()?, Command::new(self.0));
        command.args(["build", "--platform=linux/amd64", "--iidfile"]).arg(id.path());
        command.arg(format!("--tag={}", tag(build))).envs(&build.environment);
        if self != DOCKER {
            // The format of OCI would drop a HEALTHCHECK.
            command.args(["--layers", "--format=docker"]);
        } else if self.ask(&["buildx", "version"]).is_some() {
            // An attestation has a time, so each build would have a new id.
            command.arg("--load").env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");
        }
        if let Some(text) = &build.inline {
            std::fs::write(&inline, text)?;
            command.arg("--file").arg(inline.path());
        }
        for (name, base) in &build.bases {
            self.run_build(store, base, pulls, progress)
                .map_err(about(format!("its context {name}")))?;
            command.arg(format!("--build-context={name}=docker-image://{}", tag(base)));
        }
        // No registry has a base.
        command.args((pulls && build.bases.is_empty()).then_some("--pull"));
        command.args(&build.options).arg("--").arg(&build.context);
        run(command, progress).map_err(about(format!("`{} build` fails", self.0)))?;
        // With containerd's image store, some versions of buildx write an id that Docker lacks.
        match (self == DOCKER).then(|| self.inspect(&tag(build))).flatten() {
            Some(built) => Ok(built.id),
            None => Ok(std::fs::read_to_string(&id)?.trim().to_owned()),
        }
    }

    /// Keeps the engine's image `id` under `digest`.
    fn export(
        self,
        store: &Store,
        id: &str,
        digest: &str,
        progress: Progress<'_>,
    ) -> io::Result<Image> {
        let [id, digest] = [id, digest].map(|one| one.trim_start_matches("sha256:"));
        let digest = format!("sha256:{digest}");
        if let Some(image) = store.get(&digest) {
            return Ok(image);
        }
        let (file, mut command) = (store.temporary()?, Command::new(self.0));
        match self {
            BUILDAH => {
                command.args(["push", id]).arg(format!("docker-archive:{}", file.path().display()))
            }
            _ => command.args(["save", "--output"]).arg(file.path()).arg(id),
        };
        run(command, progress).map_err(about(format!("{} cannot export it", self.0)))?;
        let image = archive::import(store, file.path(), None, progress)
            .map_err(about(format!("what {} exports is not whole", self.0)))?;
        store.keep(Image { digest, ..image })
    }

    /// What it prints, if it succeeds.
    fn ask(self, arguments: &[&str]) -> Option<Vec<u8>> {
        let output = Command::new(self.0).args(arguments).output().ok()?;
        output.status.success().then_some(output.stdout)
    }
}

/// The engine's name for the image of `build`. It is the same each time, so tags do not pile up,
/// and it is none of the user's.
fn tag(build: &Build) -> String {
    let bases = Vec::from_iter(build.bases.iter().map(|(name, base)| (name, tag(base))));
    let recipe = format!("{:?}", (&build.context, &build.options, &build.inline, bases));
    let hash = digest::of(recipe.as_bytes());
    format!("localhost/starling-build:{}", &hash[hash.len() - 16..])
}

/// The error has its last lines.
fn run(mut command: Command, progress: Progress<'_>) -> io::Result<()> {
    let (output, input) = io::pipe()?;
    let mut child =
        command.stdin(Stdio::null()).stdout(input.try_clone()?).stderr(input).spawn()?;
    // It holds the pipe open.
    drop(command);
    let (mut output, mut line, mut last) = (BufReader::new(output), Vec::new(), Vec::new());
    while (&mut output).take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? > 0 {
        let text = String::from_utf8_lossy(&std::mem::take(&mut line)).trim_end().to_owned();
        progress(&text);
        last.push(format!("\n    {text}"));
        last.drain(..last.len().saturating_sub(LAST_LINES));
    }
    let status = child.wait()?;
    if status.success() { Ok(()) } else { refuse(format!("{status}{}", last.concat())) }
}
