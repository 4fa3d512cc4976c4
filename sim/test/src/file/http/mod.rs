//! The templates of an HTTP workload: its login, and the requests of each operation.

pub(crate) mod request;
pub(crate) mod selector;

use std::collections::BTreeMap;

pub(crate) use self::request::Template;
use self::request::{Role, statuses};
use super::Read;
use super::node::Node;
use super::requests::OF_EACH_OPERATION;
use super::workload::Model;

/// The most requests in a login or an operation.
const REQUESTS_MAX: usize = 16;

/// The fields that a login has. It outlasts the key and the value of an operation.
const OF_A_LOGIN: &[&str] = &["id", "client"];

#[derive(Debug)]
pub(crate) struct Http {
    pub(crate) login: Vec<Template>,
    /// Each operation has one request or more.
    pub(crate) requests: BTreeMap<String, Vec<Template>>,
    pub(crate) no_effect: Vec<u16>,
    pub(crate) has_cookies: bool,
}

/// The names that a request may have as placeholders.
#[derive(Clone)]
struct Names<'a> {
    fields: Vec<&'a str>,
    captured: Vec<&'a str>,
}

impl Names<'_> {
    fn all(&self) -> Vec<&str> {
        [self.fields.as_slice(), &self.captured].concat()
    }
}

impl Http {
    pub(super) fn read(node: &Node, model: Model) -> Read<Self> {
        let mut names = Names { fields: OF_A_LOGIN.to_vec(), captured: Vec::new() };
        let mut login = Vec::new();
        if let Some(list) = node.get("login") {
            login = sequence(node, list, Role::Login, &mut names)?;
        }
        let mut requests = BTreeMap::new();
        for (name, list) in node.entries_of("requests") {
            let fields = [model.fields(name)?, OF_EACH_OPERATION].concat();
            let mut names = Names { fields, captured: names.captured.clone() };
            let operation = if model == Model::None { "" } else { name.text() };
            let role = Role::Operation { name: operation, is_last: true };
            requests.insert(name.text().to_owned(), sequence(node, list, role, &mut names)?);
        }
        let has_sequence = !login.is_empty() || requests.values().any(|all| all.len() > 1);
        Ok(Self {
            login,
            requests,
            no_effect: node.optional("no_effect", statuses)?.unwrap_or_default(),
            has_cookies: node.optional("cookies", Node::flag)?.unwrap_or(has_sequence),
        })
    }
}

/// Reads one request or a `list` of them, and adds what they capture to `names`. `role` is that of
/// the last one.
fn sequence<'a>(
    workload: &Node,
    list: &'a Node,
    role: Role<'_>,
    names: &mut Names<'a>,
) -> Read<Vec<Template>> {
    let items = list.items();
    if items.is_empty() || items.len() > REQUESTS_MAX {
        return list.refuse(format!("write from 1 to {REQUESTS_MAX} requests"));
    }
    let mut all = Vec::new();
    for (place, item) in items.iter().enumerate() {
        let role = match role {
            Role::Login => Role::Login,
            Role::Operation { name, .. } => {
                Role::Operation { name, is_last: place + 1 == items.len() }
            }
        };
        all.push(Template::read(workload, item, role, &names.all())?);
        for (name, _) in item.entries_of("capture") {
            check_name(name)?;
            if !names.captured.contains(&name.text()) {
                names.captured.push(name.text());
            }
        }
    }
    Ok(all)
}

fn check_name(name: &Node) -> Read<()> {
    const FIELDS: [&str; 8] =
        ["value", "expected", "amount", "owner", "lease_ms", "offset", "steps", "receipt"];
    let text = name.text();
    let is_word = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
    if !is_word {
        return name.refuse("the name of a capture is one word that begins with a letter");
    } else if FIELDS.contains(&text) || OF_EACH_OPERATION.contains(&text) {
        return name.refuse(format!("`{text}` is a field of operations: choose another name"));
    }
    Ok(())
}
