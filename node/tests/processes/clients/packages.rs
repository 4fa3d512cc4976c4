//! Installs the clients as users get them: from a wheel and from a tarball. A file that a package
//! lacks then fails the client's tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use starling_tests::needs;

use super::{Player, clients};

const PIP: [&str; 4] = ["-m", "pip", "--quiet", "--disable-pip-version-check"];

/// Installs a client in `folder`, and returns a copy of its tests that can import only that.
/// Without the tools for it, it says so and returns the tests beside the source.
pub(super) fn install_with_tests(player: &Player, folder: &Path) -> PathBuf {
    let tests = player.file.replace("run_cases", "test_client");
    // Builds leave files behind, so they get a copy.
    let (source, target) = (folder.join("source"), folder.join(player.name));
    run(Command::new("cp").arg("-R").arg(clients().join(player.name)).arg(&source));
    std::fs::create_dir(&target).unwrap();
    let install = if player.name == "python" { install_wheel } else { install_tarball };
    if install(&source, &target).is_none() {
        return clients().join(tests);
    }
    for file in ["values.json", &tests] {
        std::fs::copy(clients().join(file), folder.join(file)).unwrap();
    }
    folder.join(tests)
}

fn install_wheel(source: &Path, target: &Path) -> Option<()> {
    needs::PIP.find()?;
    // Fetched once. This version is the first that builds wheels without another package.
    let backend = Path::new(env!("CARGO_TARGET_TMPDIR")).join("setuptools-70.1.0");
    let mut fetch = Command::new("python3");
    fetch.args(PIP).args(["install", "--retries=0", "--timeout=10", "setuptools==70.1.0"]);
    fetch.arg("--target").arg(&backend);
    if !backend.exists() && !fetch.output().is_ok_and(|done| done.status.success()) {
        return needs::skip("setuptools from PyPI");
    }
    let build = "from setuptools import build_meta; build_meta.build_wheel('.')";
    run(Command::new("python3").args(["-c", build]).env("PYTHONPATH", backend).current_dir(source));
    let mut install = Command::new("python3");
    install.args(PIP).args(["install", "--no-index", "--no-compile", "--target"]).arg(target);
    run(install.arg(built(source, "whl")));
    assert!(target.join("starling/py.typed").exists());
    Some(())
}

fn install_tarball(source: &Path, target: &Path) -> Option<()> {
    needs::NPM.find()?;
    let npm = |folder: &Path| {
        let mut npm = Command::new("npm");
        npm.args(["--offline", "--no-audit", "--no-update-notifier", "--cache"]);
        npm.arg(source.with_file_name("cache")).current_dir(folder);
        npm
    };
    let packed = npm(source).arg("pack").output().unwrap();
    assert!(packed.status.success(), "{}", String::from_utf8_lossy(&packed.stderr));
    std::fs::write(target.join("package.json"), r#"{"type":"module"}"#).unwrap();
    run(npm(target).arg("install").arg(built(source, "tgz")));
    assert!(target.join("node_modules/starling-client/index.d.ts").exists());
    Some(())
}

fn built(folder: &Path, extension: &str) -> PathBuf {
    let mut files = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
    files.find(|file| file.extension().is_some_and(|found| found == extension)).unwrap()
}

fn run(command: &mut Command) {
    let done = command.output().unwrap();
    assert!(done.status.success(), "{command:?}: {}", String::from_utf8_lossy(&done.stderr));
}
