//! Takes images from Docker, Podman or Buildah, and lets them build. All goes through their command
//! lines, so that the user's contexts and settings apply.

use std::io::{self, BufRead as _, BufReader, Read as _};
use std::process::{Command, Stdio};

use super::{Progress, Store, about, archive, refuse};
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

impl Engine {
    /// The first one that works. A client of Docker may be there without its daemon.
    pub(super) fn builder() -> Option<Self> {
        [DOCKER, PODMAN, BUILDAH].into_iter().find(|one| one.ask(&["info"]).is_some())
    }

    /// `None`: no engine has an image with this name for this platform.
    pub(super) fn find(
        store: &Store,
        name: &str,
        progress: Progress<'_>,
    ) -> Option<io::Result<Image>> {
        [DOCKER, PODMAN].into_iter().find_map(|engine| {
            let found: serde_json::Value =
                serde_json::from_slice(&engine.ask(&["image", "inspect", name])?).ok()?;
            let id = found[0]["Id"].as_str().filter(|_| found[0]["Architecture"] == "amd64")?;
            // With the digest of its registry, another machine can pull the same image.
            let pulled = found[0]["RepoDigests"][0].as_str().and_then(|name| name.split_once('@'));
            Some(engine.export(store, id, pulled.map_or(id, |(_, digest)| digest), progress))
        })
    }

    pub(super) fn build(
        self,
        store: &Store,
        build: &Build,
        pulls: bool,
        progress: Progress<'_>,
    ) -> io::Result<Image> {
        let (id, inline, mut command) =
            (store.temporary()?, store.temporary()?, Command::new(self.0));
        command.args(["build", "--platform=linux/amd64", "--iidfile"]).arg(id.path());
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
        command.args(pulls.then_some("--pull"));
        command.args(&build.options).arg("--").arg(&build.context);
        run(command, progress).map_err(about(format!("`{} build` fails", self.0)))?;
        let id = std::fs::read_to_string(&id)?;
        self.export(store, id.trim(), id.trim(), progress)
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
        store.keep(Image { digest, ..archive::import(store, file.path(), None, progress)? })
    }

    /// What it prints, if it succeeds.
    fn ask(self, arguments: &[&str]) -> Option<Vec<u8>> {
        let output = Command::new(self.0).args(arguments).output().ok()?;
        output.status.success().then_some(output.stdout)
    }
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
