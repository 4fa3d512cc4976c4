//! Reads a configuration from YAML text and environment variables.
//!
//! ```text
//! YAML ──> tree of values <── environment
//!              │ check each setting, give missing ones their defaults
//!              ▼
//!           Config ──> check the rules between settings
//! ```
//!
//! All errors are reported at once. A setting with an error is read as its default, so that one
//! error does not hide another.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value};

use super::address::HostPort;
use super::errors::nearest;
use super::schema::{Allowed, Default, Section, Setting};
use super::settings::SECTIONS;
use super::units::Unit;
use super::{BUCKETS_MAX, Config, ConfigErrors, MEMBERS_MAX, env, removed, rules, typos};
use crate::domain::key::{BUCKET_BYTES_MAX, Printable};
use crate::domain::quorum::Level;

pub(super) type Tree = Map<String, Value>;

/// See [`Config::from_yaml`].
pub(super) fn from_yaml(
    text: &str,
    variables: &BTreeMap<String, String>,
) -> Result<Config, ConfigErrors> {
    read(text, variables).map_err(|errors| {
        let (corrected, mut found) = typos::correct(text);
        if found.errors.is_empty() {
            return errors;
        }
        let remaining = read(&corrected, variables).err().unwrap_or_default();
        if remaining == errors {
            return errors;
        }
        found.errors.extend(remaining.errors);
        found
    })
}

fn read(text: &str, variables: &BTreeMap<String, String>) -> Result<Config, ConfigErrors> {
    let mut errors = ConfigErrors::default();
    let mut file = match parse(text) {
        Ok(file) => file,
        Err(problem) => {
            errors.add("", problem);
            return Err(errors);
        }
    };
    removed::refuse_gossip_secret(&mut file, variables, &mut errors);
    env::overlay(&mut file, variables, &mut errors);
    complete(&mut file, &mut errors);
    match serde_json::from_value(Value::Object(file)) {
        Ok(config) => {
            rules::check(&config, &mut errors);
            errors.or(config)
        }
        // A number that the settings allow and this machine does not.
        Err(error) => {
            errors.add("", error.to_string());
            Err(errors)
        }
    }
}

/// The configuration of an empty file. Settings without a default are empty.
pub(super) fn defaults() -> Config {
    let mut file = Tree::new();
    complete(&mut file, &mut ConfigErrors::default());
    serde_json::from_value(Value::Object(file)).expect("a default fits the type of its setting")
}

fn parse(text: &str) -> Result<Tree, String> {
    match serde_saphyr::from_str::<Option<Value>>(text) {
        Ok(None) => Ok(Tree::new()),
        Ok(Some(Value::Object(file))) => Ok(file),
        Ok(Some(other)) => {
            Err(format!("found {}; allowed: fields, such as \"node: a\"", shown(&other)))
        }
        Err(error) => {
            let error = error.without_snippet();
            let text = error.render_with_formatter(&serde_saphyr::UserMessageFormatter);
            let problem = text.lines().next().unwrap_or("unknown problem");
            Err(format!("cannot be read as YAML: {problem}"))
        }
    }
}

/// Finds a setting by its path, such as `ring.vnodes` or `members[].rpc`.
pub(super) fn find(path: &str) -> Option<&'static Setting> {
    let (section, name) = path.rsplit_once('.').unwrap_or(("", path));
    let section = SECTIONS.iter().find(|known| known.path == section)?;
    section.settings.iter().find(|setting| setting.name == name)
}

/// Checks every setting of the file, and gives those that are missing or wrong their defaults.
fn complete(file: &mut Tree, errors: &mut ConfigErrors) {
    let given = file.clone();
    let mut check = Check { given: &given, errors };
    for section in SECTIONS {
        match section.path {
            "" => {
                check.settings(section, "", file);
                check.fill(section, file);
            }
            "members[]" => check.members(section, file),
            "buckets{}" => check.buckets(section, file),
            path => {
                let value = file.entry(path).or_insert(Value::Null);
                if value.is_null() {
                    *value = Value::Object(Tree::new());
                }
                check.section(section, path, value);
            }
        }
    }
}

/// Checks the sections of a file.
struct Check<'a> {
    /// The file before defaults were filled in.
    given: &'a Tree,
    errors: &'a mut ConfigErrors,
}

impl Check<'_> {
    fn members(&mut self, section: &Section, file: &mut Tree) {
        let Some(value) = file.get_mut("members") else {
            file.insert("members".to_owned(), Value::Array(Vec::new()));
            return;
        };
        let found = if let Value::Array(members) = &mut *value {
            if (1..=MEMBERS_MAX).contains(&members.len()) {
                for (index, member) in members.iter_mut().enumerate() {
                    self.section(section, &format!("members[{index}]"), member);
                }
                return;
            }
            format!("{} members", members.len())
        } else {
            shown(value)
        };
        let allowed = format!("a list of 1 to {MEMBERS_MAX} members, each with name, rpc and http");
        self.errors.add("members", format!("found {found}; allowed: {allowed}"));
        *value = Value::Array(Vec::new());
    }

    fn buckets(&mut self, section: &Section, file: &mut Tree) {
        let value = file.entry("buckets").or_insert(Value::Null);
        if value.is_null() {
            *value = Value::Object(Tree::new());
        }
        let found = if let Value::Object(buckets) = &mut *value {
            if buckets.len() <= BUCKETS_MAX {
                for (name, bucket) in buckets.iter_mut() {
                    self.bucket(section, name, bucket);
                }
                return;
            }
            format!("{} buckets", buckets.len())
        } else {
            shown(value)
        };
        let allowed =
            format!("up to {BUCKETS_MAX} buckets, such as sessions: {{ conflicts: lww }}");
        self.errors.add("buckets", format!("found {found}; allowed: {allowed}"));
        *value = Value::Object(Tree::new());
    }

    fn bucket(&mut self, section: &Section, name: &str, bucket: &mut Value) {
        let path = format!("buckets.{name}");
        if !is_bucket(name) {
            let problem = format!(
                "is no name of a bucket; allowed: 1 to {BUCKET_BYTES_MAX} bytes without a slash \
                 or control characters"
            );
            self.errors.add(&path, problem);
        }
        self.section(section, &path, bucket);
    }

    /// Checks and completes the section at `path`.
    fn section(&mut self, section: &Section, path: &str, value: &mut Value) {
        if let Value::Object(settings) = value {
            self.settings(section, path, settings);
        } else {
            let allowed = names(section).join(", ");
            self.errors.add(path, format!("found {}; allowed: {allowed}", shown(value)));
            *value = Value::Object(Tree::new());
        }
        if let Value::Object(settings) = value {
            self.fill(section, settings);
        }
    }

    /// Reports unknown, wrong and missing settings, and removes wrong ones.
    fn settings(&mut self, section: &Section, at: &str, settings: &mut Tree) {
        let known = names(section);
        for name in settings.keys().filter(|name| !known.contains(&name.as_str())) {
            let problem = match (home_of(name).filter(|_| at.is_empty()), nearest(name, &known)) {
                (Some((section, name)), _) => {
                    format!("no such field here; write {name} indented, below \"{section}:\"")
                }
                (None, Some(meant)) => format!("no such field; did you mean {meant}?"),
                (None, None) => format!("no such field; allowed here: {}", known.join(", ")),
            };
            let name: String = name.chars().take(80).collect();
            self.errors.add(path(at, &Printable(&name).to_string()), problem);
        }
        for setting @ Setting { name, default, allowed, .. } in section.settings {
            let problem = match (settings.get_mut(*name), default) {
                (Some(value), _) => convert_and_check(setting, value).err(),
                (None, Default::Required) => Some(format!("found nothing; allowed: {allowed}")),
                (
                    None,
                    Default::Number(_) | Default::Text(_) | Default::Flag(_) | Default::SameAs(_),
                ) => None,
            };
            if let Some(problem) = problem {
                self.errors.add(path(at, name), problem);
                settings.remove(*name);
            }
        }
    }

    /// Gives missing settings their defaults, and lists the form that [`Config`] has.
    fn fill(&self, section: &Section, settings: &mut Tree) {
        for setting in section.settings {
            let value = settings.entry(setting.name).or_insert_with(|| self.default(setting));
            if matches!(setting.allowed, Allowed::Names | Allowed::Addresses) {
                *value = texts(value).into();
            }
        }
    }

    fn default(&self, setting: &Setting) -> Value {
        match setting.default {
            Default::Number(number) => number.into(),
            Default::Text(text) => text.into(),
            Default::Flag(flag) => flag.into(),
            // Without an address the node listens at any free port.
            Default::Required if matches!(setting.allowed, Allowed::Address) => {
                "127.0.0.1:0".into()
            }
            Default::Required => "".into(),
            Default::SameAs(paths) => {
                let given = paths.iter().find_map(|path| self.given(path));
                let last = paths.last().and_then(|path| find(path));
                given.or_else(|| last.map(|last| self.default(last))).unwrap_or_default()
            }
        }
    }

    /// Value of the setting at `path`, if the file has a right one. Of `members[]`, this node's own
    /// entry counts.
    fn given(&self, path: &str) -> Option<Value> {
        let (section, name) = path.rsplit_once('.').unwrap_or(("", path));
        let value = match section {
            "" => self.given.get(name)?,
            "members[]" => {
                let members = self.given.get("members")?.as_array()?;
                let node = self.given.get("node")?;
                members.iter().find(|member| member.get("name") == Some(node))?.get(name)?
            }
            _ => self.given.get(section)?.get(name)?,
        };
        check(find(path)?.allowed, value).is_ok().then(|| value.clone())
    }
}

/// Finds the one section that has the setting `name` or `section.name`. Returns both names.
fn home_of(name: &str) -> Option<(&'static str, &'static str)> {
    let sections = SECTIONS.iter().filter(|section| !section.path.ends_with([']', '}']));
    let all = sections.flat_map(|section| section.settings.iter().map(|s| (section.path, s.name)));
    let mut homes = all.filter(|&(section, own)| own == name || path(section, own) == name);
    homes.next().filter(|_| homes.next().is_none())
}

/// Names that a section may hold. The top of the file also holds the other sections.
fn names(section: &Section) -> Vec<&'static str> {
    let settings = section.settings.iter().map(|setting| setting.name);
    let sections = SECTIONS.iter().map(|inner| inner.path.trim_end_matches(['[', ']', '{', '}']));
    let sections = sections.filter(|name| section.path.is_empty() && !name.is_empty());
    settings.chain(sections).collect()
}

pub(super) fn path(section: &str, name: &str) -> String {
    if section.is_empty() { name.to_owned() } else { format!("{section}.{name}") }
}

fn quorum(value: &Value) -> Option<Level> {
    Level::deserialize(value).ok()
}

/// Splits a list of texts: a YAML list, or one text with commas. None: it is neither.
fn texts(value: &Value) -> Option<Vec<String>> {
    if let Some(text) = value.as_str() {
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        return Some(parts.map(str::to_owned).collect());
    }
    value.as_array()?.iter().map(|text| text.as_str().map(str::to_owned)).collect()
}

/// Turns a size or a time with a unit into a plain number, and [checks](check) the value.
pub(super) fn convert_and_check(setting: &Setting, value: &mut Value) -> Result<(), String> {
    let allowed = setting.allowed;
    let text = value.as_str().filter(|text| text.contains(char::is_alphabetic));
    let (Some(unit), Some(text)) = (Unit::of(setting.name), text) else {
        return check(allowed, value);
    };
    let found = shown(value);
    let Some(count) = unit.count(text) else {
        return Err(format!("found {found}; allowed: {allowed}, or as much in {}", unit.choices()));
    };
    *value = count.into();
    check(allowed, value)
        .map_err(|_| format!("found {found}, which is {count}; allowed: {allowed}"))
}

/// Says what is wrong with `value`, if it is not one of the `allowed`.
pub(super) fn check(allowed: Allowed, value: &Value) -> Result<(), String> {
    let text = value.as_str();
    let is_address = |text: &str| text.parse::<HostPort>().is_ok();
    let is_list = |right: &dyn Fn(&str) -> bool| {
        texts(value).is_some_and(|list| list.len() <= MEMBERS_MAX && list.iter().all(|t| right(t)))
    };
    let right = match allowed {
        Allowed::Name => text.is_some_and(is_name),
        Allowed::Path => text.is_some_and(|text| !text.is_empty() && !text.contains('\0')),
        Allowed::PathOrNone => text.is_some_and(|text| !text.contains('\0')),
        Allowed::Address => text.is_some_and(is_address),
        Allowed::Between(min, max) => value.as_u64().is_some_and(|n| (min..=max).contains(&n)),
        Allowed::PowerOfTwo(min, max) => {
            value.as_u64().is_some_and(|n| (min..=max).contains(&n) && n.is_power_of_two())
        }
        Allowed::Quorum => quorum(value).is_some(),
        Allowed::Names => is_list(&is_name),
        Allowed::Addresses => is_list(&is_address),
        Allowed::OneOf(words) => text.is_some_and(|text| words.contains(&text)),
        Allowed::Flag => value.is_boolean(),
    };
    if right {
        return Ok(());
    }
    let needs_quotes = matches!(allowed, Allowed::Name | Allowed::Path)
        && (value.is_number() || value.is_boolean());
    let unquoted = text.and_then(|text| serde_json::from_str::<Value>(text).ok());
    let has_quotes = unquoted.is_some_and(|v| !v.is_string() && check(allowed, &v).is_ok());
    let hint = match (needs_quotes, has_quotes) {
        (true, _) => " (put it in quotes)",
        (false, true) => " (remove the quotes)",
        (false, false) => "",
    };
    Err(format!("found {}{hint}; allowed: {allowed}", shown(value)))
}

fn is_name(text: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    (1..=64).contains(&text.len()) && text.bytes().all(plain)
}

fn is_bucket(name: &str) -> bool {
    let is_allowed = |letter: char| letter != '/' && !letter.is_control();
    (1..=BUCKET_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed)
}

/// Shows a value in an error message. Long ones are cut.
fn shown(value: &Value) -> String {
    let text = match value {
        Value::Null => "nothing".to_owned(),
        Value::Array(_) => "a list".to_owned(),
        Value::Object(_) => "a section".to_owned(),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => value.to_string(),
    };
    match text.char_indices().nth(60) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}
