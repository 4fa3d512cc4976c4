//! `cargo sim mixed`: builds a simulator that has today's node and an earlier one, and runs it.
//!
//! The earlier source comes from git. It is built as another package against today's simulated
//! world, in `target/mixed`:
//!
//! ```text
//! Cargo.toml      starling-mixed: depends on starling-sim and on both nodes
//! main.rs         sim/store/mixed/main.rs
//! process.rs      run/cluster/process.rs, which starts the earlier node here
//! runtime         sim/store/mixed/runtime.rs: today's runtime, as the earlier node needs it
//! before/node     the earlier node, renamed to starling-before, and its crates as version 0.0.0
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::output;

use super::{CommandError, MixedArguments};

/// The version that is tried unless another one is named.
const LAST_RELEASE: &str = include_str!("../../mixed/last-release");

const MAIN: &str = include_str!("../../mixed/main.rs");
const RUNTIME: &str = include_str!("../../mixed/runtime.rs");
const PROCESS: &str = include_str!("../run/cluster/process.rs");

/// Builds the program for `arguments` and runs it. Returns its exit code.
pub(super) fn mixed(arguments: &MixedArguments) -> Result<u8, CommandError> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let root = root.canonicalize().map_err(CommandError::System)?;
    let version = arguments.before.as_deref().unwrap_or(LAST_RELEASE).trim();
    let folder = root.join("target/mixed");
    export(&root, version, &folder)?;
    write_packages(&root, &folder).map_err(CommandError::System)?;
    output::line(&format!("building the node of {version} beside today's. This takes minutes"));
    let program = build(&root, &folder)?;
    let default = ["sweep".to_owned(), "--count".to_owned(), "100".to_owned()];
    let rest = if arguments.rest.is_empty() { &default[..] } else { &arguments.rest };
    let status = Command::new(program).args(rest).status().map_err(CommandError::System)?;
    Ok(u8::try_from(status.code().unwrap_or(3)).unwrap_or(3))
}

/// Writes the node of `version` to `folder/before`.
fn export(root: &Path, version: &str, folder: &Path) -> Result<(), CommandError> {
    let before = folder.join("before");
    match fs::remove_dir_all(&before) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(CommandError::System(error));
        }
        Ok(()) | Err(_) => {}
    }
    fs::create_dir_all(&before).map_err(CommandError::System)?;
    let mut archive = Command::new("git")
        .arg("-C")
        .arg(root)
        .args(["archive", "--format=tar", version, "Cargo.toml", "node"])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(CommandError::System)?;
    let tar = archive.stdout.take().map_or(Stdio::null(), Stdio::from);
    let mut unpack = Command::new("tar");
    let unpacked = unpack.arg("-x").arg("-C").arg(&before).stdin(tar).stderr(Stdio::null());
    let unpacked = unpacked.status().map_err(CommandError::System)?;
    let archived = archive.wait().map_err(CommandError::System)?;
    if archived.success() && unpacked.success() {
        return Ok(());
    }
    Err(CommandError::NoVersion(version.to_owned()))
}

/// Writes the manifests and the program.
fn write_packages(root: &Path, folder: &Path) -> io::Result<()> {
    let manifest = folder.join("before/node/Cargo.toml");
    fs::write(&manifest, renamed(&fs::read_to_string(&manifest)?))?;
    let workspace = fs::read_to_string(folder.join("before/Cargo.toml"))?;
    fs::remove_file(folder.join("before/Cargo.toml"))?;
    fs::write(folder.join("Cargo.toml"), workspace_of_both(&workspace, &root.to_string_lossy()))?;
    fs::copy(root.join("Cargo.lock"), folder.join("Cargo.lock"))?;
    fs::create_dir_all(folder.join("runtime"))?;
    fs::write(folder.join("runtime/Cargo.toml"), runtime_manifest(&root.to_string_lossy()))?;
    fs::write(folder.join("runtime/lib.rs"), RUNTIME)?;
    fs::write(folder.join("process.rs"), PROCESS)?;
    fs::write(folder.join("main.rs"), MAIN)
}

/// The manifest of the earlier node: a library with another name.
fn renamed(manifest: &str) -> String {
    let without_programs = manifest.split("[[bin]]").enumerate().map(|(at, part)| {
        let end = if at == 0 { Some(0) } else { part.find("\n[") };
        end.map_or("", |end| &part[end..])
    });
    let manifest: String = without_programs.collect();
    let manifest = manifest.replace("default-run = \"starling\"\n", "");
    // That package is not exported, and only tests need it.
    let manifest = manifest.replace("starling-tests = { path = \"../tests\" }\n", "");
    // Only the program has an allocator, and cargo refuses two versions of its C library.
    let manifest = manifest.replace("libmimalloc-sys.workspace = true\n", "");
    let manifest = manifest.replace("mimalloc.workspace = true\n", "");
    manifest.replacen("name = \"starling-node\"", "name = \"starling-before\"\nautobins = false", 1)
}

/// The manifest of [`RUNTIME`].
fn runtime_manifest(root: &str) -> String {
    format!(
        "[package]\n\
         name = \"runtime-before\"\n\
         version = \"0.0.0\"\n\
         edition = \"2024\"\n\n\
         [lib]\n\
         path = \"lib.rs\"\n\n\
         [lints]\n\n\
         [dependencies]\n\
         rand_chacha.workspace = true\n\
         today = {{ package = \"starling-runtime\", path = \"{root}/node/runtime\" }}\n"
    )
}

/// The manifest of the whole: the dependencies and profiles of the earlier version, with today's
/// world and runtime.
fn workspace_of_both(earlier: &str, root: &str) -> String {
    let (_, rest) = earlier.split_once("[workspace.package]").unwrap_or(("", earlier));
    let rest: Vec<String> = rest.lines().filter_map(line_of_both).collect();
    let ours = format!(
        "[workspace.dependencies]\n\
         starling-client = {{ path = \"{root}/node/clients/rust\" }}\n\
         starling-events = {{ path = \"{root}/node/events\" }}\n\
         starling-runtime = {{ path = \"runtime\", package = \"runtime-before\" }}\n\
         starling-world = {{ path = \"{root}/sim/world\" }}"
    );
    let rest = rest.join("\n").replacen("[workspace.dependencies]", &ours, 1);
    format!(
        "[package]\n\
         name = \"starling-mixed\"\n\
         version = \"0.0.0\"\n\
         edition = \"2024\"\n\
         publish = false\n\n\
         [[bin]]\n\
         name = \"starling-mixed\"\n\
         path = \"main.rs\"\n\n\
         [dependencies]\n\
         starling = {{ package = \"starling-before\", path = \"before/node\" }}\n\
         serde_json.workspace = true\n\
         starling-world.workspace = true\n\
         starling-sim = {{ path = \"{root}/sim/store\" }}\n\
         tokio.workspace = true\n\n\
         [lints]\n\n\
         [workspace]\n\
         resolver = \"3\"\n\n\
         [workspace.lints.cargo]\n\
         unused_workspace_dependencies = \"allow\"\n\n\
         [workspace.package]{rest}\n"
    )
}

/// Adapts a line of the earlier workspace's manifest. `None`: today's crate takes its place.
fn line_of_both(line: &str) -> Option<String> {
    // A lock file cannot hold two local packages of one name and version.
    if line.starts_with("version =") {
        return Some("version = \"0.0.0\"".to_owned());
    }
    let own = line.split_once(" = { path = \"").filter(|_| line.starts_with("starling"));
    let Some((name, rest)) = own else { return Some(line.to_owned()) };
    let path = rest.split('"').next()?;
    let is_earlier = path.starts_with("node/")
        && !matches!(name, "starling-client" | "starling-events" | "starling-runtime");
    is_earlier.then(|| format!("{name} = {{ path = \"before/{path}\" }}"))
}

fn build(root: &Path, folder: &Path) -> Result<PathBuf, CommandError> {
    let target = root.join("target/sim");
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.current_dir(folder).env_remove("RUSTFLAGS").env_remove("CARGO_ENCODED_RUSTFLAGS");
    command.args(["build", "--quiet", "--profile", "sim-test"]);
    command.args(["--config", "build.rustflags=['--cfg','madsim']", "--target-dir"]).arg(&target);
    let status = command.status().map_err(CommandError::System)?;
    if !status.success() {
        let why = io::Error::other("the node of that version does not build beside today's");
        return Err(CommandError::System(why));
    }
    Ok(target.join("sim-test/starling-mixed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_node_has_its_own_crates_and_todays_runtime() {
        let both = workspace_of_both(include_str!("../../../../Cargo.toml"), "/today");
        let paths = |name: &str| {
            let start = format!("starling-{name} = {{ path = ");
            both.lines().filter_map(|line| line.strip_prefix(&start)).collect::<Vec<_>>()
        };
        assert_eq!(paths("storage"), ["\"before/node/storage\" }"]);
        assert_eq!(paths("runtime"), ["\"runtime\", package = \"runtime-before\" }"]);
        assert_eq!(paths("events"), ["\"/today/node/events\" }"]);
        assert!(both.contains("[workspace.package]\nversion = \"0.0.0\""), "{both}");
    }

    #[test]
    fn earlier_node_is_a_library_with_another_name() {
        let manifest = "[package]\nname = \"starling-node\"\ndefault-run = \"starling\"\n\n\
                        [lib]\nname = \"starling\"\n\n\
                        [[bin]]\nname = \"starling\"\npath = \"src/main.rs\"\n\n[lints]\nx = 1\n";
        assert_eq!(
            renamed(manifest),
            "[package]\nname = \"starling-before\"\nautobins = false\n\n[lib]\n\
             name = \"starling\"\n\n\n[lints]\nx = 1\n"
        );
    }
}
