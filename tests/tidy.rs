//! Checks rules on the source code: imports only go down from floor to floor, only the runtime
//! facade uses certain names, events are typed, every `select!` is `biased;`, every file has module
//! docs, comments and docs fit 100 columns, and the links of the manual work.

use std::fs;
use std::path::{Path, PathBuf};

/// Of a comment or a page of docs. rustfmt sees to the code.
const COLUMNS_MAX: usize = 100;

/// The sources that run in simulation, but for the facade.
const NODE_SOURCES: [&str; 5] =
    ["node/cryptography/src", "node/domain/src", "node/rpc/src", "node/storage/src", "node/src"];

/// Floor of each module that the crate `starling` has or re-exports. A module may import from its
/// own floor and those below, except for the pairs in [`SEPARATE`]. Cargo orders the other crates.
const FLOORS: &[(&str, u8)] = &[
    ("runtime", 0),
    ("config", 1),
    ("storage", 2),
    ("rpc", 2),
    ("tls", 2),
    ("service", 3),
    ("http", 4),
    ("client", 4),
    ("logging", 4),
    ("node", 5),
    ("largest_object", 5),
    ("cli", 6),
];

/// Modules that must not import from each other.
const SEPARATE: &[(&str, &str)] = &[("config", "runtime")];

/// Names that only `node/runtime/` may use, each with its replacement.
const BANNED: &[(&str, &str)] = &[
    ("tokio::net", "runtime::net"),
    ("tokio::time", "runtime::time"),
    ("tokio::spawn", "runtime::task::spawn"),
    ("tokio::task", "runtime::task"),
    ("tokio::fs", "runtime::fs"),
    ("tokio::signal", "runtime::signal"),
    ("tokio::runtime", "runtime::task::block_on"),
    ("tokio::join!", "a FuturesUnordered or two awaits"),
    ("std::thread", "runtime::task"),
    ("std::fs", "runtime::fs"),
    ("std::time::Instant", "runtime::time::Instant"),
    ("SystemTime", "runtime::time::wall_clock_ms"),
    ("getrandom", "runtime::rng"),
    ("thread_rng", "runtime::rng"),
    ("rand::rng()", "runtime::rng"),
    ("rand::random", "runtime::rng"),
    ("from_os_rng", "runtime::rng"),
    ("RandomState", "BTreeMap"),
    ("lazy_static", "a value passed down"),
    ("#[ignore", "a test that runs"),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_path_buf()
}

fn sources(folder: &Path) -> Vec<(String, String)> {
    files(folder, "rs")
}

/// The path and text of each page of the manual.
fn pages() -> Vec<(String, String)> {
    let readme = ("README.md".to_owned(), fs::read_to_string(root().join("README.md")).unwrap());
    let folders = ["node", "sim", "tests", "seeds"].iter();
    folders.flat_map(|folder| files(&root().join(folder), "md")).chain([readme]).collect()
}

fn files(folder: &Path, extension: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_path_buf()];
    while let Some(folder) = folders.pop() {
        let mut entries: Vec<_> =
            fs::read_dir(&folder).unwrap().map(|e| e.unwrap().path()).collect();
        entries.sort();
        for path in entries {
            if path.is_dir() {
                let name = path.file_name().unwrap().to_string_lossy();
                if !name.starts_with('.') && !["target", "node_modules"].contains(&&*name) {
                    folders.push(path);
                }
            } else if path.extension().is_some_and(|e| e == extension) {
                let name = path.strip_prefix(root()).unwrap().display().to_string();
                found.push((name, fs::read_to_string(&path).unwrap()));
            }
        }
    }
    found
}

fn everything() -> Vec<(String, String)> {
    ["node", "sim", "tests"].iter().flat_map(|folder| sources(&root().join(folder))).collect()
}

/// Lines of code with their numbers, without comments and without items under `#[cfg(test)]`.
fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    // The indentation of the test item that is being skipped. rustfmt ends it at the same one.
    let mut skipped: Option<usize> = None;
    let lines = text.lines().enumerate().filter(move |(_, line)| {
        let indent = line.len() - line.trim_start().len();
        if skipped.is_none() && line.trim_start().starts_with("#[cfg(test)]") {
            skipped = Some(indent);
        }
        let is_code = skipped.is_none();
        if skipped == Some(indent) && line.ends_with([';', '}', ',']) && !line.contains("//") {
            skipped = None;
        }
        is_code
    });
    lines.map(|(at, l)| (at + 1, l.split("//").next().unwrap_or(""))).filter(|(_, l)| !l.is_empty())
}

#[test]
fn code_after_a_test_item_is_checked() {
    let text = "a\n#[cfg(test)]\nmod tests;\nb\n#[cfg(test)]\nmod more {\n    x;\n}\nc // d";
    assert_eq!(code(text).collect::<Vec<_>>(), [(1, "a"), (4, "b"), (9, "c ")]);
}

fn assert_none(what: &str, problems: &[String]) {
    assert!(problems.is_empty(), "{what}:\n  {}", problems.join("\n  "));
}

#[test]
fn imports_only_go_down() {
    let floor = |name: &str| FLOORS.iter().find(|f| f.0 == name).map(|f| f.1);
    let mut problems = Vec::new();
    for (path, text) in sources(&root().join("node/src")) {
        let rest = path.trim_start_matches("node/src/");
        let own = rest.split('/').next().unwrap().trim_end_matches(".rs");
        let Some(own_floor) = floor(own) else {
            if !matches!(own, "lib" | "main") {
                problems.push(format!("{path}: give the module {own} a floor in tests/tidy.rs"));
            }
            continue;
        };
        for (at, line) in code(&text) {
            for named in line.split("crate::").skip(1) {
                let end = named.find(|c: char| !c.is_alphanumeric() && c != '_');
                let other = &named[..end.unwrap_or(named.len())];
                let Some(other_floor) = floor(other) else { continue };
                let are_separate =
                    SEPARATE.iter().any(|&(a, b)| (a, b) == (own, other) || (b, a) == (own, other));
                if other_floor > own_floor || are_separate {
                    problems.push(format!("{path}:{at}: {own} must not import from {other}"));
                }
            }
        }
    }
    assert_none("an import goes up", &problems);
}

/// `fs`, `net`, `ipc` and `task` share a floor: a process owns their state, and they act for it.
#[test]
fn imports_of_the_guest_kernel_only_go_down() {
    let floors = [
        "memory",
        "cpu time",
        "fs net ipc task",
        "calls",
        "client script job debugger supervisor mod",
    ];
    let floor = |path: &str| {
        let name = path.split(|c: char| !c.is_alphanumeric()).next()?;
        floors.iter().position(|names| names.split(' ').any(|known| known == name))
    };
    let mut problems = Vec::new();
    for (path, text) in sources(&root().join("sim/guest/src/linux")) {
        let own = floor(path.trim_start_matches("sim/guest/src/linux/")).expect(&path);
        for (at, line) in code(&text).filter(|(_, line)| line.starts_with("use ")) {
            let named = line.strip_prefix("use crate::linux::").unwrap_or_default();
            let names = named.strip_prefix('{').map_or(vec![named], |all| all.split(' ').collect());
            if line.contains("super::super")
                || names.into_iter().any(|name| floor(name) > Some(own))
            {
                problems.push(format!("{path}:{at}: {line}"));
            }
        }
    }
    assert_none("an import goes up", &problems);
}

/// The modules of the harness, from the bottom up. Each imports only from earlier rows.
const HARNESS_LAYERS: &[&str] = &[
    "dice machine catalog secrets sync",
    "text program_output output confinement fault_kinds",
    "effect host twins",
    "plan",
    "report",
    "page",
    "summary",
    "subject",
    "run",
    "sweep",
    "runner",
    "corpus",
    "shrink causality explore mutants",
    "cli system",
    "linearizability models",
    "testing",
    "lib",
];

/// The same within its module `system`.
const SYSTEM_LAYERS: &[&str] = &["describe", "draw", "run", "explain", "mod"];

/// The same for the model of the store's simulation.
const MODEL_LAYERS: &[&str] =
    &["dice machine", "events", "plan", "evidence", "oracle quality", "page", "lib"];

/// The same for its runs. The first layer is from other crates.
const RUN_LAYERS: &[&str] = &[
    "dice machine output events plan evidence oracle quality page",
    "crash import mutants report shrink",
    "coverage sweep",
    "run searches",
    "load measure protocols",
    "subject",
    "cli",
    "lib main",
];

/// The same for the services of the node.
const SERVICE_LAYERS: &[&str] = &[
    "base",
    "cluster",
    "replica",
    "gossip",
    "repair",
    "coordinator",
    "ring",
    "status",
    "peer_service",
    "mod",
];

/// The names that follow `prefix` in `code`, also those in a group.
fn names_after<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let mut names = Vec::new();
    for rest in code.split(prefix).skip(1) {
        let group = rest.strip_prefix('{').and_then(|group| group.split('}').next());
        for path in group.map_or(vec![rest], |group| group.split(',').collect()) {
            names.extend(path.trim().split(|c: char| !c.is_alphanumeric() && c != '_').next());
        }
    }
    names.retain(|name| !name.is_empty());
    names
}

/// What the file at `path` imports against `layers`. Both are within the module that `prefix`
/// names. A name without a layer counts too, since a re-export could hide any import.
fn upward_imports(path: &str, text: &str, prefix: &str, layers: &[&str]) -> Vec<String> {
    let layer = |name: &str| layers.iter().position(|row| row.split(' ').any(|one| one == name));
    let own = path.split(['/', '.']).next().unwrap();
    let Some(own_layer) = layer(own) else { return vec![format!("{path}: {own} has no layer")] };
    let code: String = code(text).map(|(_, line)| line).collect();
    let depth = path.trim_end_matches("/mod.rs").split('/').count();
    let mut names = names_after(&code, prefix);
    names.extend(names_after(&code, &"super::".repeat(depth)));
    names.retain(|name| *name != own && layer(name).is_none_or(|other| other >= own_layer));
    names.into_iter().map(|name| format!("{path}: {own} must not import {name}")).collect()
}

#[test]
fn an_upward_import_is_found_in_each_form() {
    let count = |text| upward_imports("plan/draw.rs", text, "crate::", HARNESS_LAYERS).len();
    for text in [
        "crate::cli::main()",
        "use crate::{\n dice,\n report,\n};",
        "use crate::Sim;",
        "super::super::run",
    ] {
        assert_eq!(count(text), 1, "{text}");
    }
    assert_eq!(count("use crate::{dice, plan};\nuse super::run; // crate::cli"), 0);
}

#[test]
fn imports_of_the_simulator_and_the_services_only_go_down() {
    let mut problems = Vec::new();
    for (folder, prefix, layers) in [
        ("sim/harness/src/", "crate::", HARNESS_LAYERS),
        ("sim/harness/src/system/", "crate::system::", SYSTEM_LAYERS),
        ("sim/store/model/src/", "crate::", MODEL_LAYERS),
        ("sim/store/src/", "crate::", RUN_LAYERS),
        ("node/src/service/", "crate::service::", SERVICE_LAYERS),
    ] {
        for (path, text) in sources(&root().join(folder)) {
            if !path.ends_with("tests.rs") {
                problems.extend(upward_imports(&path[folder.len()..], &text, prefix, layers));
            }
        }
    }
    assert_none("an import does not go down", &problems);
}

/// With another one, each edit of that crate would compile the oracle again.
#[test]
fn the_model_of_the_store_needs_only_the_domain_of_the_node() {
    let manifest = fs::read_to_string(root().join("sim/store/model/Cargo.toml")).unwrap();
    let (built, _) = manifest.split_once("[dev-dependencies]").unwrap();
    let names = built.lines().filter_map(|line| line.split(['.', ' ']).next());
    let ours = Vec::from_iter(names.filter(|name| name.starts_with("starling")));
    assert_eq!(ours, ["starling-domain", "starling-events", "starling-harness"]);
}

#[test]
fn only_runtime_uses_banned_names() {
    let mut problems = Vec::new();
    for (path, text) in NODE_SOURCES.iter().flat_map(|folder| sources(&root().join(folder))) {
        // The command line never runs in simulation.
        if path.starts_with("node/src/cli/") || path.ends_with("tests.rs") {
            continue;
        }
        for (at, line) in code(&text) {
            for (name, instead) in BANNED.iter().filter(|(name, _)| line.contains(name)) {
                problems.push(format!("{path}:{at}: {name}: use {instead}"));
            }
        }
    }
    assert_none("a name that only runtime/ may use", &problems);
}

/// True if `code` emits an event or a rare path without a declared type.
fn has_untyped_event(code: &str) -> bool {
    let code: String = code.split_whitespace().collect();
    let calls = ["event::note(", "event::note;", "event::{note", "rare::path(\"", "rare::pause(\""];
    calls.iter().any(|call| code.contains(call))
}

#[test]
fn events_of_the_node_are_typed() {
    for untyped in ["event::note(\n  name, 0, 0)", "rare::path(\n\"x\")", "runtime::event::{note};"]
    {
        assert!(has_untyped_event(untyped), "{untyped}");
    }
    let mut problems = Vec::new();
    for (path, text) in NODE_SOURCES.iter().flat_map(|folder| sources(&root().join(folder))) {
        if has_untyped_event(&code(&text).map(|(_, line)| line).collect::<String>()) {
            problems.push(path);
        }
    }
    assert_none("an untyped event: declare it in node/domain/src/event/", &problems);
}

/// Any other way would be missing from a bundle, and would let one read the host.
#[test]
fn real_files_of_a_run_are_read_through_host_files() {
    let banned = [
        "std::fs::read",
        "File::open(",
        ".exists()",
        "metadata()",
        ".canonicalize()",
        ".read_dir()",
        ".read_link()",
    ];
    let mut problems = Vec::new();
    for (path, text) in sources(&root().join("sim/test/src/file")) {
        for (at, line) in code(&text).filter(|_| !path.ends_with("tests.rs")) {
            for name in banned.iter().filter(|name| line.contains(*name)) {
                problems.push(format!("{path}:{at}: {name}"));
            }
        }
    }
    assert_none("use starling_guest::host_files", &problems);
}

#[test]
fn domain_does_no_io() {
    let allowed = ["event;", "mutant;", "rare::knob;", "time::Instant;"];
    let mut problems = Vec::new();
    for (path, text) in sources(&root().join("node/domain/src")) {
        for (at, line) in code(&text) {
            let used = line.split_once("starling_runtime::").map(|(_, used)| used.trim());
            let reads_clock = line.contains("Instant::now") || line.contains(".elapsed()");
            if reads_clock || used.is_some_and(|used| !allowed.contains(&used)) {
                problems.push(format!("{path}:{at}: {}", line.trim()));
            }
        }
    }
    assert_none("the domain uses only the facade's Instant, events, mutants and knobs", &problems);
}

#[test]
fn no_test_is_ignored_and_every_select_is_biased() {
    let ignore = concat!("#[ign", "ore");
    let mut problems = Vec::new();
    for (path, text) in everything() {
        let lines: Vec<&str> = text.lines().collect();
        for (at, line) in lines.iter().enumerate() {
            let line = line.split("//").next().unwrap_or("");
            if line.contains(ignore) && !path.ends_with("tidy.rs") {
                problems.push(format!("{path}:{}: a test that does not run", at + 1));
            }
            let opens = line.contains("select! {") && !line.contains('"');
            if opens && lines.get(at + 1).is_none_or(|next| next.trim() != "biased;") {
                problems.push(format!("{path}:{}: select! without biased;", at + 1));
            }
        }
    }
    assert_none("not deterministic, or not run", &problems);
}

#[test]
fn every_file_has_module_docs() {
    let silent = |(_, text): &(String, String)| !text.trim_start().starts_with("//!");
    let problems: Vec<String> = everything().into_iter().filter(silent).map(|(p, _)| p).collect();
    assert_none("a file without //! at its top", &problems);
}

#[test]
fn comments_and_docs_fit_a_screen() {
    let mut problems = Vec::new();
    let mut check = |path: &str, at: usize, line: &str| {
        if line.chars().count() > COLUMNS_MAX {
            problems.push(format!("{path}:{}: over {COLUMNS_MAX} columns", at + 1));
        }
    };
    for (path, text) in everything() {
        for (at, line) in text.lines().enumerate().filter(|(_, l)| l.trim().starts_with("//")) {
            check(&path, at, line);
        }
    }
    for (path, text) in pages() {
        let is_table_or_picture = |line: &str| line.starts_with(['|', '!']);
        for (at, line) in text.lines().enumerate().filter(|(_, l)| !is_table_or_picture(l)) {
            check(&path, at, line);
        }
    }
    assert_none("hard to read", &problems);
}

/// The lines of a page that are outside of fenced code.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").step_by(2).flat_map(str::lines)
}

/// True if `file` exists, and has a heading that GitHub gives this anchor. Empty: no anchor.
fn exists(file: &Path, anchor: &str) -> bool {
    let anchor_of = |heading: &str| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "")
    };
    let has_heading =
        |page: String| prose(&page).any(|line| line.starts_with('#') && anchor_of(line) == anchor);
    if anchor.is_empty() { file.exists() } else { fs::read_to_string(file).is_ok_and(has_heading) }
}

#[test]
fn links_lead_to_files_and_headings() {
    let mut problems = Vec::new();
    for (path, text) in pages() {
        let page = root().join(&path);
        let links = prose(&text).flat_map(|line| line.split("](").skip(1));
        for link in links.filter_map(|rest| rest.split(')').next()) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let file = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            if !link.contains("://") && !exists(&file, anchor) {
                problems.push(format!("{path}: {link}"));
            }
        }
    }
    assert_none("a broken link", &problems);
}

#[test]
fn pages_that_code_and_alerts_name_exist() {
    let mut problems = Vec::new();
    for (path, text) in everything().into_iter().chain(files(&root().join("node/deploy"), "yml")) {
        for word in text.split(|c: char| !c.is_alphanumeric() && !"/.#-_".contains(c)) {
            let word = word.trim_end_matches('.');
            let (file, anchor) = word.split_once('#').unwrap_or((word, ""));
            let is_ours = file.starts_with("node/") || file.starts_with("sim/");
            if is_ours && file.ends_with(".md") && !exists(&root().join(file), anchor) {
                problems.push(format!("{path}: {word}"));
            }
        }
    }
    assert_none("no such page", &problems);
}

/// The examples are in `sim/programs/likes`, and in tests that name their pages.
#[test]
fn rust_examples_of_the_manual_are_compiled() {
    let without_spaces = |text: &str| text.split_whitespace().collect::<String>();
    let compiled: Vec<String> = everything().iter().map(|(_, text)| without_spaces(text)).collect();
    let mut problems = Vec::new();
    // That page is for contributors, and shows a part of a macro's input.
    for (path, text) in pages().into_iter().filter(|(path, _)| !path.ends_with("development.md")) {
        for rest in text.split("```rust\n").skip(1) {
            let (block, _) = rest.split_once("```").unwrap();
            // An empty line may stand for other code.
            for paragraph in block.split("\n\n") {
                let example = without_spaces(paragraph);
                if !compiled.iter().any(|source| source.contains(&example)) {
                    problems.push(format!("{path}: {paragraph}"));
                }
            }
        }
    }
    assert_none("no source file has this example", &problems);
}

#[test]
fn only_the_upgrade_page_names_releases() {
    let releases = fs::read_to_string(root().join("tests/releases/list")).unwrap();
    let mut problems = Vec::new();
    for (path, text) in pages().into_iter().filter(|(path, _)| !path.ends_with("upgrading.md")) {
        let named = releases.split_whitespace().filter(|release| text.contains(release));
        problems.extend(named.map(|release| format!("{path}: {release}")));
    }
    assert_none("move it to node/docs/upgrading.md", &problems);
}

#[test]
fn contents_have_every_page_of_docs() {
    let contents = root().join("node/docs/SUMMARY.md");
    let text = fs::read_to_string(&contents).unwrap();
    let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    let files = links.chain(["SUMMARY.md"]).map(|link| contents.with_file_name(link));
    let listed = Vec::from_iter(files.filter_map(|file| file.canonicalize().ok()));
    let is_missing = |path: &String| {
        path.contains("/docs/") && !listed.contains(&root().join(path).canonicalize().unwrap())
    };
    let missing: Vec<String> = pages().into_iter().map(|(p, _)| p).filter(is_missing).collect();
    assert_none("not in node/docs/SUMMARY.md", &missing);
}

#[test]
fn top_level_has_only_known_entries() {
    let files = ["Cargo.toml", "Cargo.lock", "CHANGELOG.md", "LICENSE", "README.md"];
    let allowed = [&files[..], &["node", "sim", "tests", "seeds"]].concat();
    let made_by_tools = ["target", "starling-dev"];
    let mut problems = Vec::new();
    for entry in fs::read_dir(root()).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let known = allowed.contains(&&*name) || made_by_tools.contains(&&*name);
        if !known && !name.starts_with('.') {
            problems.push(name);
        }
    }
    assert_none("does not belong at the top level", &problems);
}
