//! The programs that tests need, besides Rust and a C compiler.
//!
//! A test asks for its program here, and skips without it. `cargo verify` makes the same searches
//! before it builds anything, so it can say at once what will be skipped.

use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

/// True on the platform that runs guests.
pub const HAS_GUESTS: bool =
    cfg!(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"));

/// That platform, for people.
pub const GUEST_PLATFORM: &str = "Linux with glibc on x86-64";

/// This variable is set for tests that must need no program.
pub const FORBIDDEN: &str = "VERIFY_WITHOUT_PROGRAMS";

/// A program that some tests need.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Need {
    /// Its name for people, with the oldest version that works.
    pub name: &'static str,
    /// Its package in Debian, or its component in rustup.
    pub package: &'static str,
    /// The tests that skip without it.
    pub tests: &'static str,
    /// Returns its path, and prints nothing.
    pub search: fn() -> Option<PathBuf>,
}

impl Need {
    /// Returns its path. Without one, it says that the calling test is skipped.
    ///
    /// # Panics
    /// If programs are [`FORBIDDEN`].
    pub fn find(&self) -> Option<PathBuf> {
        assert!(
            std::env::var_os(FORBIDDEN).is_none(),
            "this test needs {}: it must be in node/tests/processes, and not in quick-clusters.txt",
            self.name
        );
        (self.search)().or_else(|| skip(self.name))
    }

    /// True if it is missing. It then says that the calling test is skipped.
    pub fn is_missing(&self) -> bool {
        self.find().is_none()
    }
}

/// Declares constants and a list of them, so that no list can lack one.
macro_rules! needs {
    ($(#[$doc:meta])* $list:ident:
     $($id:ident = $name:literal, $package:literal, $tests:literal, $search:expr;)*) => {
        $(
            #[doc = concat!("For ", $tests, ".")]
            pub const $id: Need =
                Need { name: $name, package: $package, tests: $tests, search: || $search };
        )*
        $(#[$doc])*
        pub const $list: &[Need] = &[$($id),*];
    };
}

needs! {
    /// What the tests of the real world need.
    OF_REAL_WORLD:
    CURL = "curl", "curl", "the README's commands, and a node behind nginx", on_path("curl");
    PYTHON = "Python 3.9", "python3", "the Python client, and the data and routes of releases",
        working("python3", &["-c", "import sys; sys.exit(sys.version_info < (3, 9))"]);
    PIP = "pip", "python3-pip", "the Python client's package",
        working("python3", &["-c", "import pip"]);
    NODE = "Node.js 26", "nodejs", "the TypeScript client, and the store as a guest",
        working("node", &["-e", "process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)"]);
    NPM = "npm", "npm", "the TypeScript client's package", on_path("npm");
    CHROMIUM = "Chromium", "chromium", "pages in a browser",
        std::env::var_os("CHROMIUM").map(PathBuf::from).or_else(|| on_path("chromium"));
    CERTUTIL = "certutil", "libnss3-tools", "TLS in a browser", on_path("certutil");
    NGINX = "nginx", "nginx", "a node behind nginx",
        on_path("nginx").or_else(|| file("/usr/sbin/nginx"));
    PROMETHEUS = "Prometheus", "prometheus", "the dashboard's queries", on_path("prometheus");
    FAKETIME = "faketime", "faketime", "processes with wrong clocks", on_path("faketime");
    TRACER = "strace", "strace", "a guard of a lock that is slow to start", on_path("strace");
}

needs! {
    /// What the tests of guests need. Those of `starling-test` have only `/usr/bin` on `PATH`.
    OF_GUESTS:
    SYSTEM_PYTHON = "/usr/bin/python3", "python3", "Python as a guest and as a service",
        file("/usr/bin/python3");
    OPENSSL = "OpenSSL", "openssl", "a workload over TLS", on_path("openssl");
    REDIS = "/usr/bin/redis-server", "redis-server", "workloads over RESP",
        file("/usr/bin/redis-server");
    GDB = "gdb", "gdb", "replay --gdb", on_path("gdb");
    TCPDUMP = "tcpdump", "tcpdump", "replay --pcap", on_path("tcpdump");
    STRACE = "strace", "strace", "the faults of a command on the real kernel", on_path("strace");
    SQLITE = "/usr/bin/sqlite3", "sqlite3", "a command with a journal", file("/usr/bin/sqlite3");
    GUEST_NODE = "node", "nodejs", "Node.js as a guest", guest("node");
    GO = "go", "golang-go", "Go as a guest", guest("go");
    JAVA = "javac", "default-jdk-headless", "Java as a guest", guest("javac");
    BUSYBOX = "busybox", "busybox-static", "shell scripts as guests", guest("busybox");
    UMOCI = "umoci", "umoci", "services with images", on_path("umoci");
    SKOPEO = "skopeo", "skopeo", "images in archives and registries", on_path("skopeo");
    REGISTRY = "docker-registry", "docker-registry", "pulls", on_path("docker-registry");
}

needs! {
    /// What `cargo shipped` needs, besides [`NODE`].
    OF_SHIPPED:
    NEWER_PYTHON = "Python 3.10", "python3", "the store as a guest",
        working("python3", &["-c", "import sys; sys.exit(sys.version_info < (3, 10))"]);
}

needs! {
    /// What a minimal installation of Rust lacks.
    OF_RUSTUP:
    RUSTFMT = "rustfmt", "rustfmt", "formatting", working("cargo", &["fmt", "--version"]);
    CLIPPY = "clippy", "clippy", "lints", working("cargo", &["clippy", "--version"]);
}

/// Says that the calling test, or a part of it, is skipped since `name` is missing.
pub fn skip<T>(name: &str) -> Option<T> {
    let thread = std::thread::current();
    let line = format!("SKIPPED: {} needs {name}\n", thread.name().unwrap_or("a test"));
    // The test harness would capture `eprintln!`.
    std::io::stderr().write_all(line.as_bytes()).expect("stderr is open");
    None
}

/// The executable `name` in `/usr/bin`, in `/usr/sbin` or on `PATH`. Scripts, such as the shims of
/// version managers, do not count.
pub fn guest(name: &str) -> Option<PathBuf> {
    let is_elf = |path: &PathBuf| {
        let mut head = [0; 4];
        let read = std::fs::File::open(path).and_then(|mut file| file.read_exact(&mut head));
        read.is_ok() && head == *b"\x7fELF"
    };
    let folders = format!("/usr/bin:/usr/sbin:{}", std::env::var("PATH").unwrap_or_default());
    std::env::split_paths(&folders).map(|folder| folder.join(name)).find(is_elf)
}

fn file(path: impl AsRef<Path>) -> Option<PathBuf> {
    path.as_ref().is_file().then(|| path.as_ref().to_owned())
}

fn on_path(name: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?).find_map(|folder| file(folder.join(name)))
}

/// The program `name` on `PATH`, if it succeeds with these arguments.
fn working(name: &str, arguments: &[&str]) -> Option<PathBuf> {
    let program = on_path(name)?;
    Command::new(&program).args(arguments).output().ok()?.status.success().then_some(program)
}
