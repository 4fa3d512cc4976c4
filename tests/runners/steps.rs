//! The steps of `cargo verify`.

use starling_runners::needs::{self, Need};
use starling_runners::{REAL, SIM, SIMULATED};

/// One step of the verification.
pub(crate) struct Step {
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    pub(crate) cargo: Vec<String>,
    pub(crate) check: Check,
    pub(crate) tier: Tier,
    /// The name of another step, which runs this one too.
    pub(crate) part_of: Option<&'static str>,
    /// It runs only on the platform of guests.
    pub(crate) is_of_guests: bool,
    /// Without one of these, the whole step is skipped.
    pub(crate) requires: Vec<Need>,
    /// Without one of these, some of its tests skip.
    pub(crate) uses: Vec<Need>,
}

/// When a step runs, unless steps are named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tier {
    /// Also with `--quick`. It needs only Rust and a C compiler.
    Quick,
    /// Without `--quick`.
    Usual,
    /// Only with `--all`.
    Extra,
}

impl Step {
    /// A step of each run, which needs only cargo.
    pub(crate) fn new(name: &'static str, what: &'static str, words: &str, check: Check) -> Self {
        let cargo = words.split_whitespace().map(str::to_owned).collect();
        let (requires, uses) = (Vec::new(), Vec::new());
        let (tier, part_of) = (Tier::Usual, None);
        Self { name, what, cargo, check, tier, part_of, is_of_guests: false, requires, uses }
    }

    fn in_sim(mut self) -> Self {
        self.cargo.splice(1..1, SIM.map(str::to_owned));
        self
    }

    fn part_of(self, whole: &'static str) -> Self {
        Self { part_of: Some(whole), ..self }
    }

    /// True if its tests often wait for nodes. It then runs more of them than there are cores, and
    /// later steps are built in the meantime.
    pub(crate) fn waits_often(&self) -> bool {
        matches!(self.name, "store" | "clusters" | "test")
    }

    fn of_guests(self) -> Self {
        Self { is_of_guests: true, ..self }
    }

    fn requires(mut self, needs: &[Need]) -> Self {
        self.requires.extend(needs);
        self
    }

    fn uses(mut self, needs: &[Need]) -> Self {
        self.uses.extend(needs);
        self
    }

    /// Makes its command report all failures, not only the first.
    pub(crate) fn keep_going(&mut self) {
        let (at, flag) = match (self.cargo[0].as_str(), self.name) {
            ("test" | "programs", _) => (1, "--no-fail-fast"),
            ("clippy" | "check" | "doc", _) => (1, "--keep-going"),
            (_, "seeds" | "sweep") => (self.cargo.len(), "--keep-going"),
            _ => return,
        };
        self.cargo.insert(at, flag.to_owned());
    }

    /// Makes its tests build sooner and run more slowly. Other steps cannot share that build.
    pub(crate) fn shorten_build(&mut self) {
        if self.cargo[0] == "test" {
            let options = SHORT_BUILD.iter().flat_map(|setting| ["--config", setting]);
            self.cargo.splice(1..1, options.map(str::to_owned));
        }
    }

    /// The command that builds for this step and runs nothing. `None` if it has nothing of its own
    /// to build, or builds in the usual folder, whose lock other steps need.
    pub(crate) fn build(&self) -> Option<Vec<String>> {
        if self.cargo[0] == "sim" {
            return Some(vec!["sim".to_owned(), "--version".to_owned()]);
        }
        let is_elsewhere = |word: &String| word.contains("target-dir") || word == "programs";
        let only_build = match self.cargo[0].as_str() {
            "test" | "programs" => Some("--no-run".to_owned()),
            "check" => None,
            _ => return None,
        };
        let words = self.cargo.iter().cloned().chain(only_build).collect();
        self.cargo.iter().any(is_elsewhere).then_some(words)
    }
}

/// What a step needs to pass, besides exit status 0.
pub(crate) enum Check {
    /// Nothing else.
    Succeeds,
    /// At least one test ran.
    CountsTests,
    /// Each of these tests ran.
    RunsEach(Vec<&'static str>),
    /// The output names none of these packages.
    NamesNoneOf(&'static [&'static str]),
    /// Nothing else, and the output is shown.
    Shows,
}

/// Packages that must not be in the production build: the simulator, and sources of randomness or
/// time that the runtime facade does not control.
const NOT_IN_PRODUCTION: &[&str] = &[
    "madsim",
    "madsim-tokio",
    "starling-world",
    "turmoil",
    "turmoil-fs",
    "getrandom v0.2",
    "fastrand",
    "ahash",
    "async-std",
    "smol",
    "rayon",
];

/// The packages of the store. Those that are not named depend on one of these.
const STORE: &[&str] = &[
    "starling-api",
    "starling-cryptography",
    "starling-domain",
    "starling-http1",
    "starling-lease",
];

/// Options for the crates that are no part of the workspace. They share their dependencies.
const OUTSIDE: &str = "--config build.rustflags=['--cfg','fuzzing'] --target-dir target/outside";

/// The targets of the real world's unit tests, and those of its other tests.
const UNIT_TESTS: &str = "--lib --bins";
const OTHER_TESTS: &str = "--test * --examples";

/// Lists of tests. For each list, one step runs exactly these tests, and one step all the others.
const SLOW_TESTS: &str = include_str!("slow-tests.txt");
const QUICK_CLUSTERS: &str = include_str!("quick-clusters.txt");

/// Settings for a build whose tests run once, and leave out the slow ones.
const SHORT_BUILD: [&str; 3] = [
    "profile.dev.debug=false",
    "profile.dev.incremental=false",
    "profile.dev.package.starling-domain.opt-level=0",
];

/// The sweep with which the README begins.
const FIRST_SWEEP: &str = "sim sweep --seeds 1..25";

/// All steps, in their order.
pub(crate) fn steps() -> Vec<Step> {
    let quick = quick().into_iter().map(|step| Step { tier: Tier::Quick, ..step });
    let extra = extra().into_iter().map(|step| Step { tier: Tier::Extra, ..step });
    lints().into_iter().chain(quick).chain(usual()).chain(extra).collect()
}

fn quick() -> Vec<Step> {
    let step = Step::new;
    vec![
        all_tests_but("store", "unit tests", UNIT_TESTS, SLOW_TESTS).part_of("test"),
        only_tests("clusters", "real clusters", "--test processes", QUICK_CLUSTERS).part_of("test"),
        step("corpus", "regression plans in seeds/", "sim corpus", Check::Succeeds),
        step(
            "mutants",
            "planted bugs are still found",
            // Small clusters find most of them sooner, but have no access control.
            "sim mutants --quick --search main,small --seeds 64",
            Check::Succeeds,
        ),
    ]
}

/// The names in a list of tests.
fn names(list: &'static str) -> Vec<&'static str> {
    list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

/// A step that runs the tests in `list`, from these `targets` of the real world.
fn only_tests(name: &'static str, what: &'static str, targets: &str, list: &'static str) -> Step {
    let words = format!("test {REAL} {targets} -- --exact {}", names(list).join(" "));
    Step::new(name, what, &words, Check::RunsEach(names(list)))
}

/// A step that runs the tests of these `targets` of the real world, but for those in `list`.
fn all_tests_but(
    name: &'static str,
    what: &'static str,
    targets: &str,
    list: &'static str,
) -> Step {
    let words = format!("test {REAL} {targets} -- --exact --skip {}", names(list).join(" --skip "));
    Step::new(name, what, &words, Check::CountsTests)
}

fn lints() -> Vec<Step> {
    let step = Step::new;
    vec![
        step("format", "rustfmt", "fmt --all --check", Check::Succeeds).requires(&[needs::RUSTFMT]),
        step(
            "tree",
            "the production build holds no simulation code",
            "tree -p starling-node -e normal --prefix none",
            Check::NamesNoneOf(NOT_IN_PRODUCTION),
        ),
        step(
            "harness",
            "the harness holds no code of the store",
            "tree -p starling-harness -p starling-guest -p starling-test -e normal --prefix none \
             --config build.rustflags=['--cfg','madsim']",
            Check::NamesNoneOf(STORE),
        ),
        lint("lint", "clippy, real world", REAL),
        lint("lint-sim", "clippy, simulated world", SIMULATED).in_sim(),
        step(
            "check",
            "plain cargo compiles every target",
            "check -q --workspace --all-targets",
            Check::Succeeds,
        ),
        step("docs", "rustdoc, every link", "doc -q --workspace --no-deps", Check::Succeeds),
    ]
}

fn usual() -> Vec<Step> {
    let step = Step::new;
    vec![
        only_tests("slow", "slow unit tests", UNIT_TESTS, SLOW_TESTS).part_of("test"),
        all_tests_but(
            "test",
            "more clusters, clients, browser, earlier releases",
            OTHER_TESTS,
            QUICK_CLUSTERS,
        )
        .uses(needs::OF_REAL_WORLD),
        step(
            "doctests",
            "examples in the documentation",
            &format!("test {REAL} --doc"),
            Check::CountsTests,
        )
        .part_of("test"),
        step(
            "test-sim",
            "tests in the simulated world",
            &format!("test {SIMULATED}"),
            Check::CountsTests,
        )
        .in_sim()
        .uses(&[needs::CHROMIUM])
        .uses(needs::OF_GUESTS),
        step(
            "nightly",
            "the long tests of guests compile",
            &format!("build {SIMULATED} --test *"),
            Check::Succeeds,
        )
        .in_sim(),
        step("seeds", "the sweep of the README", FIRST_SWEEP, Check::Shows).part_of("sweep"),
        step("sweep", "200 more seeds", "sim sweep --seeds 25..225 --floors", Check::Shows),
        step("explore", "a part of the small clusters", "sim explore --shard 1/7", Check::Shows),
        step(
            "shipped",
            "the program and its clients as guests",
            "shipped --smoke",
            Check::Succeeds,
        )
        .of_guests()
        .requires(needs::OF_SHIPPED)
        .requires(&[needs::NODE]),
    ]
}

/// Most of these compile our crates once more: in the other world, with other features, or outside
/// the workspace.
fn extra() -> Vec<Step> {
    let step = Step::new;
    let outside = |name, what, folder: &str, options: &str| {
        let words =
            format!("check -q --manifest-path tests/{folder}/Cargo.toml {options} {OUTSIDE}");
        step(name, what, &words, Check::Succeeds)
    };
    vec![
        step(
            "crashes",
            "the storage engine, crashed at every point",
            "sim crashes --seeds 0..8",
            Check::Shows,
        ),
        lint(
            "detectors",
            "clippy, the simulator without its world, with foca and chitchat",
            "--workspace --features starling-sim/compare",
        ),
        step(
            "no-world",
            "the simulator, built without its world",
            "test --workspace --test command",
            Check::CountsTests,
        ),
        step(
            "aws-lc",
            "encryption with the other cryptography",
            "test -p starling-cryptography -p starling-domain -p starling-rpc \
             --features starling-cryptography/aws-lc-rs --lib -- every_other_library tls:: seal",
            Check::CountsTests,
        ),
        step(
            "guests",
            "axum with SQLite, unmodified",
            "programs -p sqlite-example",
            Check::CountsTests,
        )
        .of_guests(),
        step("book", "the manual as a website", "book", Check::Succeeds),
        outside("fuzz", "the fuzz targets compile", "fuzz", "--no-default-features"),
        outside("engines", "the benchmark of engines compiles", "engine_bench", "--all-features"),
        outside("peers", "the benchmark of other stores compiles", "peer_bench", ""),
    ]
}

fn lint(name: &'static str, what: &'static str, packages: &str) -> Step {
    let words = format!("clippy -q {packages} --all-targets -- -D warnings");
    Step::new(name, what, &words, Check::Succeeds).requires(&[needs::CLIPPY])
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::process::Command;

    use super::*;

    #[test]
    fn builds_ahead_run_no_test_and_leave_the_usual_folder_alone() {
        let ahead = |step: &Step| Some((step.name, step.build()?));
        let builds: BTreeMap<_, _> = steps().iter().filter_map(ahead).collect();
        for name in ["corpus", "fuzz", "guests", "test-sim"] {
            assert!(builds.contains_key(name), "{name}");
        }
        assert!(!builds.contains_key("store") && !builds.contains_key("test"));
        for words in builds.values() {
            let runs_nothing = ["--no-run", "--version"].contains(&words.last().unwrap().as_str());
            assert!(words[0] == "check" || runs_nothing, "{words:?}");
        }
    }

    #[test]
    fn quick_steps_need_no_program() {
        for step in quick() {
            assert!(step.requires.is_empty() && step.uses.is_empty() && !step.is_of_guests);
        }
    }

    #[test]
    fn a_step_runs_the_sweep_of_the_readme() {
        assert!(usual().iter().any(|step| step.cargo.join(" ") == FIRST_SWEEP));
        let first = include_str!("../../README.md").lines().find(|line| line.starts_with("cargo "));
        assert!(first.unwrap().starts_with(&format!("cargo {FIRST_SWEEP} ")), "{first:?}");
    }

    /// Each crate that is built for `packages`, with its features.
    fn crates(world: &[&str], edges: &str, packages: &str) -> BTreeSet<String> {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["tree", "--prefix=none", "--format={p} {f}", "--edges", edges]);
        crate::set_variables(cargo.args(world).args(packages.split_whitespace()));
        let done = cargo.output().unwrap();
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        let text = String::from_utf8(done.stdout).unwrap();
        text.lines().map(|line| line.trim_end_matches("(*)").trim().to_owned()).collect()
    }

    #[test]
    fn the_version_of_starling_test_covers_all_its_crates() {
        let script = include_str!("../../sim/test/build.rs");
        let top = env!("CARGO_MANIFEST_DIR").trim_end_matches("tests/runners");
        let all = crates(&SIM[..2], "normal", "-p starling-test --target x86_64-unknown-linux-gnu");
        let ours =
            Vec::from_iter(all.iter().filter_map(|line| line.split_once(top)?.1.split_once(')')));
        assert!(ours.len() > 5, "{all:?}");
        for (directory, _) in ours {
            assert!(script.contains(&format!("\"{directory}\"")), "{directory}");
        }
    }

    /// Cargo compiles a crate once for each set of its features, and all that depends on it too.
    #[test]
    fn each_world_has_one_set_of_features() {
        for (world, whole, edges, part) in [
            (&SIM[..2], SIMULATED, "no-dev", "-p starling-sim"),
            (&SIM[..2], SIMULATED, "no-dev", "-p starling-test"),
            (&[], "--workspace", "normal,build,dev", REAL),
        ] {
            let (all, own) = (crates(world, "normal,build,dev", whole), crates(world, edges, part));
            let pair = |line: &String| {
                let is_same =
                    |other: &&String| other.split(' ').take(2).eq(line.split(' ').take(2));
                format!(
                    "{line}, but the tests have {:?}",
                    Vec::from_iter(all.iter().filter(is_same))
                )
            };
            let twice = Vec::from_iter(own.difference(&all).map(pair));
            assert!(own.len() > 50 && twice.is_empty(), "`{part}` builds\n{}", twice.join("\n"));
        }
    }
}
