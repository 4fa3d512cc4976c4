//! The templates of requests, for RESP and HTTP.

use std::cell::Cell;
use std::collections::BTreeMap;

use super::Read;
use super::node::Node;
use super::placeholders::fill;
use super::workload::Model;

/// The errors with which Valkey and Redis refuse a command before they run it.
const REFUSALS: [&str; 9] = [
    "ASK",
    "BUSY",
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "MOVED",
    "NOREPLICAS",
    "READONLY",
    "TRYAGAIN",
];

/// Each placeholder may stand for a large value.
const PLACEHOLDERS_MAX: usize = 16;

#[derive(Debug)]
pub(crate) struct Resp {
    pub(crate) requests: BTreeMap<String, Vec<String>>,
    pub(crate) no_effect: Vec<String>,
    pub(crate) password: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Http {
    pub(crate) requests: BTreeMap<String, HttpRequest>,
    pub(crate) no_effect: Vec<u16>,
}

#[derive(Debug, Default)]
pub(crate) struct HttpRequest {
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: String,
    /// JSON pointers.
    pub(crate) result: Option<String>,
    pub(crate) receipt: Option<String>,
    pub(crate) absent: Vec<u16>,
    pub(crate) rejected: Vec<u16>,
}

impl Resp {
    pub(super) fn read(node: &Node, model: Model) -> Read<Self> {
        let listed = node.get("operations").map(Node::words).transpose()?;
        let has_acks = listed.is_none_or(|all| all.iter().any(|name| name == "ack"));
        let split = |line: String| shlex::split(&line).expect("its quotes are closed");
        let names = model.operations().iter().map(|(name, _)| (*name).to_owned());
        let mut requests: BTreeMap<_, _> =
            names.zip(commands(model, has_acks).into_iter().map(split)).collect();
        for (name, template) in node.entries_of("requests") {
            let words = template.words()?;
            if words.is_empty() {
                return name.refuse("write a command, such as \"GET {{key}}\"");
            }
            check_placeholders(template, words.iter().map(String::as_str), model.fields(name)?)?;
            requests.insert(name.text().to_owned(), words);
        }
        if requests.is_empty() {
            requests.insert("ping".to_owned(), vec!["PING".to_owned()]);
        }
        let no_effect =
            node.optional("no_effect", Node::words)?.unwrap_or(REFUSALS.map(str::to_owned).into());
        Ok(Self {
            requests,
            no_effect,
            password: node.get("password").map(|text| text.text().to_owned()),
        })
    }
}

/// The default commands, in the order of [`Model::operations`].
fn commands(model: Model, has_acks: bool) -> Vec<String> {
    let script = |lua: &str, arguments: &str| format!("EVAL \"{lua}\" 1 {{{{key}}}} {arguments}");
    let if_equal = |call: &str, arguments: &str| {
        let test = "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end";
        script(&format!("{test} redis.call({call}) return 1"), arguments)
    };
    let plain = |all: &[&str]| all.iter().map(|line| (*line).to_owned()).collect();
    match model {
        Model::None => Vec::new(),
        Model::Register => {
            let cas = if_equal("'SET', KEYS[1], ARGV[2]", "{{expected}} {{value}}");
            plain(&["GET {{key}}", "SET {{key}} {{value}}", &cas])
        }
        Model::Set => plain(&["SMEMBERS {{key}}", "SADD {{key}} {{value}}"]),
        Model::Counter { .. } => plain(&["GET {{key}}", "INCRBY {{key}} {{amount}}"]),
        Model::Lock { lease, has_tokens, .. } => {
            let arguments = lease.map_or("{{owner}} NX", |_| "{{owner}} NX PX {{lease_ms}}");
            let counted =
                "return redis.call('SET', KEYS[1], unpack(ARGV)) and redis.call('INCR', 'token')";
            let acquire = if has_tokens {
                script(counted, arguments)
            } else {
                format!("SET {{{{key}}}} {arguments}")
            };
            vec![acquire, if_equal("'DEL', KEYS[1]", "{{owner}}")]
        }
        Model::Log => {
            let read = "local all = redis.call('LRANGE', KEYS[1], ARGV[1], ARGV[1] + 99) \
                for i, value in ipairs(all) do all[i] = {ARGV[1] + i - 1, value} end return all";
            vec![
                script(read, "{{offset}}"),
                script("return redis.call('RPUSH', KEYS[1], ARGV[1]) - 1", "{{value}}"),
            ]
        }
        Model::Transactions(_) => {
            let all = "local all = {} for _, step in ipairs(cjson.decode(ARGV[1])) do \
                if step.value then redis.call('RPUSH', step.key, step.value) \
                else all[#all + 1] = redis.call('LRANGE', step.key, 0, -1) end end return all";
            vec![script(all, "{{steps}}")]
        }
        Model::Queue(_) => {
            let dequeue = if has_acks { "RPOPLPUSH {{key}} {{key}}" } else { "RPOP {{key}}" };
            plain(&["LPUSH {{key}} {{value}}", dequeue, "LREM {{key}} 0 {{value}}"])
        }
    }
}

impl Http {
    pub(super) fn read(node: &Node, model: Model) -> Read<Self> {
        let mut requests = BTreeMap::new();
        for (name, template) in node.entries_of("requests") {
            let fields = model.fields(name)?;
            let mut request =
                HttpRequest::read(template, if model == Model::None { "" } else { name.text() })?;
            for (key, value) in
                template.entries_of("headers").iter().chain(node.entries_of("headers"))
            {
                if key.text().contains([' ', ':', '\n']) || value.text().trim().contains('\n') {
                    return key.refuse("a header is one line, and its name is one word");
                } else if !request
                    .headers
                    .iter()
                    .any(|(own, _)| own.eq_ignore_ascii_case(key.text()))
                {
                    request.headers.push((key.text().to_owned(), value.text().trim().to_owned()));
                }
            }
            let texts = request
                .headers
                .iter()
                .map(|(_, value)| value)
                .chain([&request.path, &request.body]);
            check_placeholders(template, texts.map(String::as_str), fields)?;
            requests.insert(name.text().to_owned(), request);
        }
        Ok(Self { requests, no_effect: node.optional("no_effect", statuses)?.unwrap_or_default() })
    }
}

impl HttpRequest {
    fn read(node: &Node, operation: &str) -> Read<Self> {
        // So that the spaces in `{{ key }}` split nothing.
        let tight = |text: &str| text.trim().replace("{{ ", "{{").replace(" }}", "}}");
        let (method, path, body) = if node.is_map() {
            let body = node.get("body").map(Node::text);
            let method = node.get("method").map_or(body.map_or("GET", |_| "POST"), Node::text);
            (
                method.to_owned(),
                tight(node.need("path")?.text()),
                body.unwrap_or_default().to_owned(),
            )
        } else {
            let line = tight(node.text());
            let (method, rest) = line.split_once(' ').unwrap_or_default();
            let (path, body) =
                rest.trim().split_once(char::is_whitespace).unwrap_or((rest.trim(), ""));
            (method.to_owned(), path.to_owned(), body.trim().to_owned())
        };
        if !method.bytes().all(|c| c.is_ascii_alphabetic())
            || !path.starts_with('/')
            || path.contains(char::is_whitespace)
        {
            return node.refuse(
                "a request has a method, a path and perhaps a body: PUT /kv/{{key}} {{value}}",
            );
        }
        let pointer = |at: &Node| match at.text().starts_with('/') {
            true => Ok(at.text().to_owned()),
            false => at.refuse("write a JSON pointer, such as /value or /items/0/value"),
        };
        let (absent, rejected) = match operation {
            "read" | "dequeue" => (vec![204, 404], vec![]),
            "cas" | "acquire" | "release" => (vec![], vec![404, 409, 412, 423]),
            _ => Default::default(),
        };
        for (key, usual) in [("absent", &absent), ("rejected", &rejected)] {
            if let Some(list) =
                node.get(key).filter(|_| usual.is_empty() && !["", "ack"].contains(&operation))
            {
                return list.refuse(format!(
                    "`{operation}` cannot be {key}: use `no_effect` for the workload"
                ));
            }
        }
        Ok(Self {
            method: method.to_ascii_uppercase(),
            path,
            headers: Vec::new(),
            body,
            result: node.optional("result", pointer)?,
            receipt: node.optional("receipt", pointer)?,
            absent: node.optional("absent", statuses)?.unwrap_or(absent),
            rejected: node.optional("rejected", statuses)?.unwrap_or(rejected),
        })
    }
}

fn statuses(list: &Node) -> Read<Vec<u16>> {
    list.items().iter().map(|status| status.number(200..=599)).collect()
}

/// Checks that the `texts` of a template use only these `fields`.
fn check_placeholders<'a>(
    node: &Node,
    texts: impl Iterator<Item = &'a str>,
    fields: &[&str],
) -> Read<()> {
    let (known, count) = ([fields, &["key", "id", "client"]].concat(), Cell::new(0));
    let check = |name: &str| match count.replace(count.get() + 1) {
        PLACEHOLDERS_MAX.. => Err(format!("a request may have {PLACEHOLDERS_MAX} placeholders")),
        _ if known.contains(&name) => Ok(String::new()),
        _ => Err(format!("this request has no `{{{{{name}}}}}`. Use one of: {}", known.join(", "))),
    };
    for text in texts {
        let rest = fill(text, check).map_err(|why| node.problem(why))?;
        if let Some(name) = known
            .iter()
            .find(|name| rest.contains(&format!("{{{name}}}")) && !text.contains("\\{{"))
        {
            return node.refuse(format!("a placeholder has two braces: write {{{{{name}}}}}"));
        }
    }
    Ok(())
}
