//! The templates of RESP commands, and the check of placeholders in any request.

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

/// The fields that each operation has.
pub(super) const OF_EACH_OPERATION: &[&str] = &["key", "id", "client"];

/// Each placeholder may stand for a large value.
const PLACEHOLDERS_MAX: usize = 16;

#[derive(Debug)]
pub(crate) struct Resp {
    pub(crate) requests: BTreeMap<String, Vec<String>>,
    pub(crate) no_effect: Vec<String>,
    pub(crate) password: Option<String>,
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
            if words.is_empty() || template.items().iter().any(Node::is_map) {
                return name.refuse("write a command, such as \"GET {{key}}\"");
            }
            let known = [model.fields(name)?, OF_EACH_OPERATION].concat();
            check_placeholders(template, words.iter().map(String::as_str), &known)?;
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

/// Checks that the `texts` of a template use only the `known` names.
pub(super) fn check_placeholders<'a>(
    node: &Node,
    texts: impl Iterator<Item = &'a str>,
    known: &[&str],
) -> Read<()> {
    let count = Cell::new(0);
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
