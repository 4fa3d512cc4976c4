//! The file that `starling config --example` prints: every setting, its help and its default.

use super::schema::{Allowed, Default, Setting};
use super::settings::SECTIONS;

const HEAD: &str = "\
# Starling: the configuration of one node. Every field is shown with its default; what has
# one may be left out. An environment variable overrides a field: STARLING_HTTP,
# STARLING_STORAGE__SYNC (two underscores for each dot).
";

const MEMBERS: &str = "
# Every node of a new cluster; the same list on every node. Or leave it out, and set founders and
# seeds; or only seeds, to join a cluster that runs.
members:
  - { name: a, rpc: 127.0.0.1:7001, http: 127.0.0.1:8001, zone: rack-1 }
  - { name: b, rpc: 127.0.0.1:7002, http: 127.0.0.1:8002, zone: rack-2 }
  - { name: c, rpc: 127.0.0.1:7003, http: 127.0.0.1:8003, zone: rack-3 }
";

const BUCKETS: &str = "
# Buckets that differ from the default, by name. `starling bucket create` does the same.
# buckets:
#   sessions: { conflicts: lww }
#   locks: { conflicts: linearizable }
";

/// See [`Config::example`](super::Config::example).
pub(super) fn example() -> String {
    let mut out = HEAD.to_owned();
    for section in SECTIONS {
        match section.path {
            "" => {}
            "members[]" => out.push_str(MEMBERS),
            "buckets{}" => out.push_str(BUCKETS),
            path => out.push_str(&format!("\n{path}:\n")),
        }
        for setting in section.settings {
            out.push_str(&entry(section.path, setting));
        }
    }
    out
}

fn entry(section: &str, setting: &Setting) -> String {
    let Setting { name, help, allowed, .. } = setting;
    let help = format!("{} [{allowed}]", help.trim().trim_end_matches('.'));
    let default = default(setting);
    if section.ends_with([']', '}']) {
        return format!("  #   {name}: {help}; {default}\n");
    }
    let (indent, gap) = if section.is_empty() { ("", "\n") } else { ("  ", "") };
    match setting.default {
        Default::Required => {
            let value = if *name == "node" { "a" } else { "demo" };
            format!("{gap}{indent}# {help}\n{indent}{name}: {value}\n")
        }
        Default::SameAs(_) => {
            let value = match *name {
                "http" => "127.0.0.1:8001",
                "rpc" => "127.0.0.1:7001",
                _ => "256",
            };
            format!("{gap}{indent}# {help}; {default}\n{indent}# {name}: {value}\n")
        }
        Default::Number(_) | Default::Text(_) | Default::Flag(_) => {
            let comment = if section.is_empty() { "# " } else { "" };
            format!("{gap}{indent}# {help}\n{indent}{comment}{name}: {default}\n")
        }
    }
}

fn default(setting: &Setting) -> String {
    let is_list = matches!(setting.allowed, Allowed::Names | Allowed::Addresses);
    match setting.default {
        Default::Required => "required".to_owned(),
        Default::Number(number) => number.to_string(),
        Default::Flag(flag) => flag.to_string(),
        Default::Text("") if is_list => "[]".to_owned(),
        Default::Text("") => "\"\"".to_owned(),
        Default::Text(text) => text.to_owned(),
        Default::SameAs(paths) => format!("as {}", paths.join(", or as ")),
    }
}
