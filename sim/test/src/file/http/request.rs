//! The template of one HTTP request, and the meaning of its statuses.

use super::selector::Selector;
use crate::file::Read;
use crate::file::node::Node;
use crate::file::placeholders::fill;
use crate::file::requests::check_placeholders;

/// The most captures of one request.
const CAPTURES_MAX: usize = 16;

#[derive(Debug)]
pub(crate) struct Template {
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Body,
    pub(crate) result: Option<Selector>,
    pub(crate) receipt: Option<Selector>,
    pub(crate) captures: Vec<(String, Selector)>,
    /// `None`: 200 to 299.
    success: Option<Vec<u16>>,
    pub(crate) absent: Vec<u16>,
    pub(crate) rejected: Vec<u16>,
}

#[derive(Debug)]
pub(crate) enum Body {
    Text(String),
    Form(Vec<(String, String)>),
}

/// What a request is a part of.
#[derive(Clone, Copy)]
pub(super) enum Role<'a> {
    Login,
    /// Without a model, `name` is empty.
    Operation {
        name: &'a str,
        is_last: bool,
    },
}

impl Template {
    /// Reads `node`, whose placeholders may be the `known` ones.
    pub(super) fn read(workload: &Node, node: &Node, role: Role<'_>, known: &[&str]) -> Read<Self> {
        let (method, path, body) = parts(node)?;
        let headers = headers(workload, node, role, known)?;
        let mut texts = vec![path.as_str()];
        texts.extend(headers.iter().map(|(_, value)| value.as_str()));
        match &body {
            Body::Text(text) => texts.push(text),
            Body::Form(fields) => texts.extend(fields.iter().flat_map(|(a, b)| [&**a, &**b])),
        }
        check_placeholders(node, texts.into_iter(), known)?;
        refuse_unused(node, role)?;
        let mut captures = Vec::new();
        for (name, selector) in node.entries_of("capture") {
            if captures.len() == CAPTURES_MAX {
                return name.refuse(format!("a request may have {CAPTURES_MAX} captures"));
            }
            captures.push((name.text().to_owned(), Selector::read(selector, known)?));
        }
        let (absent, rejected) = match role {
            Role::Operation { name, is_last: true } => usual_statuses(name),
            Role::Operation { .. } | Role::Login => Default::default(),
        };
        let success = node.optional("success", statuses)?;
        let unless_success = |mut usual: Vec<u16>| {
            usual.retain(|status| !success.as_ref().is_some_and(|all| all.contains(status)));
            usual
        };
        Ok(Self {
            method,
            path,
            headers,
            body,
            result: node.optional("result", |at| Selector::read(at, known))?,
            receipt: node.optional("receipt", |at| Selector::read(at, known))?,
            captures,
            absent: node.optional("absent", statuses)?.unwrap_or(unless_success(absent)),
            rejected: node.optional("rejected", statuses)?.unwrap_or(unless_success(rejected)),
            success,
        })
    }

    pub(crate) fn is_success(&self, status: u16) -> bool {
        self.success.as_ref().map_or((200..=299).contains(&status), |all| all.contains(&status))
    }

    /// True if its method says that it changes nothing.
    pub(crate) fn is_safe(&self) -> bool {
        ["GET", "HEAD"].contains(&self.method.as_str())
    }
}

/// The method, the path and the body.
fn parts(node: &Node) -> Read<(String, String, Body)> {
    // So that the spaces in `{{ key }}` split nothing.
    let tight = |text: &str| text.trim().replace("{{ ", "{{").replace(" }}", "}}");
    let (method, path, body) = if node.is_map() {
        let body = match (node.get("body"), node.get("form")) {
            (Some(_), Some(form)) => return form.refuse("a request has a `body` or a `form`"),
            (Some(text), None) => Some(Body::Text(text.text().to_owned())),
            (None, Some(form)) => {
                let pair = |(name, value): &(Node, Node)| (name.text().into(), value.text().into());
                Some(Body::Form(form.entries().iter().map(pair).collect()))
            }
            (None, None) => None,
        };
        let usual = if body.is_some() { "POST" } else { "GET" };
        let method = node.get("method").map_or(usual, Node::text).to_owned();
        (method, tight(node.need("path")?.text()), body.unwrap_or(Body::Text(String::new())))
    } else {
        let line = tight(node.text());
        let (method, rest) = line.split_once(' ').unwrap_or_default();
        let (path, body) = rest.trim().split_once(char::is_whitespace).unwrap_or((rest.trim(), ""));
        (method.to_owned(), path.to_owned(), Body::Text(body.trim().to_owned()))
    };
    if !method.bytes().all(|c| c.is_ascii_alphabetic())
        || !path.starts_with('/')
        || path.contains(char::is_whitespace)
    {
        return node.refuse(
            "a request has a method, a path and perhaps a body: PUT /kv/{{key}} {{value}}",
        );
    }
    Ok((method.to_ascii_uppercase(), path, body))
}

/// The request's own headers, and the others of the workload. A login goes without those of the
/// workload whose values it does not have yet.
fn headers(
    workload: &Node,
    node: &Node,
    role: Role<'_>,
    known: &[&str],
) -> Read<Vec<(String, String)>> {
    let value_of = |name: &str| known.contains(&name).then(String::new).ok_or_else(String::new);
    let applies =
        |value: &Node| !matches!(role, Role::Login) || fill(value.text(), value_of).is_ok();
    let shared = workload.entries_of("headers").iter().filter(|(_, value)| applies(value));
    let mut all: Vec<(String, String)> = Vec::new();
    for (name, value) in node.entries_of("headers").iter().chain(shared) {
        if name.text().contains([' ', ':', '\n']) || value.text().trim().contains('\n') {
            return name.refuse("a header is one line, and its name is one word");
        } else if !all.iter().any(|(own, _)| own.eq_ignore_ascii_case(name.text())) {
            all.push((name.text().to_owned(), value.text().trim().to_owned()));
        }
    }
    Ok(all)
}

/// The defaults of `absent` and `rejected`.
fn usual_statuses(operation: &str) -> (Vec<u16>, Vec<u16>) {
    match operation {
        "read" | "dequeue" => (vec![204, 404], vec![]),
        "cas" | "acquire" | "release" => (vec![], vec![404, 409, 412, 423]),
        _ => Default::default(),
    }
}

/// Refuses a key that has no meaning in this role.
fn refuse_unused(node: &Node, role: Role<'_>) -> Read<()> {
    let first_of = |keys: &[&'static str]| keys.iter().find_map(|key| Some((*key, node.get(key)?)));
    let Role::Operation { name, is_last } = role else {
        return match first_of(&["result", "receipt", "absent", "rejected"]) {
            Some((key, at)) => at.refuse(format!("a login has no `{key}`: use `capture`")),
            None => Ok(()),
        };
    };
    if let Some((key, at)) = first_of(&["result", "receipt"]).filter(|_| !is_last) {
        return at.refuse(format!("only the last request of an operation has a `{key}`"));
    }
    let (absent, rejected) = usual_statuses(name);
    for (key, usual) in [("absent", absent), ("rejected", rejected)] {
        if let Some(list) =
            node.get(key).filter(|_| usual.is_empty() && !["", "ack"].contains(&name))
        {
            return list
                .refuse(format!("`{name}` cannot be {key}: use `no_effect` for the workload"));
        }
    }
    Ok(())
}

pub(super) fn statuses(list: &Node) -> Read<Vec<u16>> {
    list.items().iter().map(|status| status.number(200..=599)).collect()
}
