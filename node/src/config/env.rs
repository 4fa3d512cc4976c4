//! Environment variables that override single settings: `STARLING_STORAGE__SYNC=interval`.
//!
//! An empty variable counts as not set. Kubernetes and Compose pass one if what it should hold does
//! not exist, such as the zone of a machine that has none.

use std::collections::BTreeMap;

use serde_json::Value;

use super::ConfigErrors;
use super::errors::nearest;
use super::read::{Tree, convert_and_check, find, path};
use super::removed::GOSSIP_SECRET;
use super::schema::Allowed;
use super::settings::SECTIONS;

const PREFIX: &str = "STARLING_";

/// The access token that commands send. It is no setting of a node.
pub(crate) const ACCESS_TOKEN: &str = "STARLING_TOKEN";

/// The file of certificates with which commands verify nodes. It is no setting of a node.
pub(crate) const AUTHORITY: &str = "STARLING_AUTHORITY";

/// The nodes that commands talk to. It is no setting of a node.
pub(crate) const NODE_URL: &str = "STARLING_URL";

/// The configured id of the cluster. No file has it, since files are copied between clusters.
pub(crate) const CLUSTER_ID: &str = "STARLING_CLUSTER_ID";

/// Puts the values of the variables into the file. Other programs' variables are ignored.
pub(super) fn overlay(
    file: &mut Tree,
    variables: &BTreeMap<String, String>,
    errors: &mut ConfigErrors,
) {
    for (variable, text) in variables {
        let Some(name) = variable.strip_prefix(PREFIX) else { continue };
        if [ACCESS_TOKEN, AUTHORITY, NODE_URL, CLUSTER_ID, GOSSIP_SECRET]
            .contains(&variable.as_str())
        {
            continue;
        }
        let name = name.to_ascii_lowercase();
        let steps: Vec<&str> = name.split("__").collect();
        let path = match steps[..] {
            ["members", _, name] => format!("members[].{name}"),
            _ => steps.join("."),
        };
        let Some(setting) = find(&path) else {
            errors.add(variable, unknown_variable(variable));
            continue;
        };
        if text.is_empty() {
            continue;
        }
        let is_number = matches!(
            setting.allowed,
            Allowed::Between(..) | Allowed::PowerOfTwo(..) | Allowed::Quorum
        );
        let number = text.parse::<u64>().ok().filter(|_| is_number).map(Value::from);
        let is_flag = matches!(setting.allowed, Allowed::Flag);
        let flag = text.parse::<bool>().ok().filter(|_| is_flag).map(Value::from);
        let mut value = number.or(flag).unwrap_or_else(|| Value::from(text.as_str()));
        let put = convert_and_check(setting, &mut value).and_then(|()| put(file, &steps, value));
        if let Err(problem) = put {
            errors.add(variable, problem);
        }
    }
}

fn unknown_variable(variable: &str) -> String {
    let mut known = Vec::new();
    // Names of buckets keep their letters, which the name of a variable does not.
    for section in SECTIONS.iter().filter(|section| section.path != "buckets{}") {
        for setting in section.settings {
            let path = path(&section.path.replace("[]", ".0"), setting.name).replace('.', "__");
            known.push(format!("{PREFIX}{}", path.to_ascii_uppercase()));
        }
    }
    let known: Vec<&str> = known.iter().map(String::as_str).collect();
    match nearest(variable, &known) {
        Some(name) => format!("names no field; did you mean {name}?"),
        None => "names no field; unset it, or see starling config --example".to_owned(),
    }
}

/// Sets the value at `steps`: a name, a section and a name, or `members`, an index and a name.
fn put(file: &mut Tree, steps: &[&str], value: Value) -> Result<(), String> {
    let section = match *steps {
        ["members", index, _] => {
            let members = file.get_mut("members").and_then(Value::as_array_mut);
            let count = members.as_ref().map_or(0, |members| members.len());
            let entry = index.parse::<usize>().ok().and_then(|index| members?.get_mut(index));
            entry.ok_or_else(|| format!("there is no member {index}; the file lists {count}"))?
        }
        [section, _] => file.entry(section).or_insert(Value::Null),
        _ => {
            file.insert(steps.concat(), value);
            return Ok(());
        }
    };
    if section.is_null() {
        *section = Value::Object(Tree::new());
    }
    // A section that is no mapping is an error of the file, which `complete` reports.
    if let (Value::Object(section), Some(name)) = (section, steps.last()) {
        section.insert((*name).to_owned(), value);
    }
    Ok(())
}
