//! The key `workload`.

use std::time::Duration;

use starling_harness::transactions::Isolation;

use super::http::Http;
use super::node::{Node, Value};
use super::placeholders::Place;
use super::requests::Resp;
use super::runner::{self, Caller, Runner};
use super::shape::choices;
use super::strict::Strict;
use super::{Context, Problem, Read, keys, label, service};

/// Keys that only some models or protocols have, with those.
const ONLY_WITH: [(&str, &[&str]); 18] = [
    ("isolation", &["transactions"]),
    ("exactly_once", &["queue"]),
    ("ordered", &["queue"]),
    ("exclusive", &["queue"]),
    ("max_value_size", &["register", "set", "queue", "log"]),
    ("eventual", &["counter"]),
    ("lease", &["lock", "queue"]),
    ("fencing", &["lock"]),
    ("renewal", &["lock"]),
    ("redelivery", &["queue"]),
    ("requests", &["http", "resp"]),
    ("no_effect", &["http", "resp"]),
    ("headers", &["http"]),
    ("login", &["http"]),
    ("cookies", &["http"]),
    ("encoding", &["http"]),
    ("password", &["resp"]),
    ("restart", &["command"]),
];

#[derive(Debug)]
pub(crate) struct Workload {
    pub(crate) model: Model,
    pub(crate) protocol: Protocol,
    pub(crate) operations: Vec<String>,
    pub(crate) targets: Vec<Target>,
    pub(crate) clients: Option<u16>,
    pub(crate) rate: Option<u16>,
    pub(crate) timeout: Duration,
    pub(crate) value_bytes_max: Option<u64>,
    pub(crate) is_base64: bool,
    /// `None`: the file does not say.
    pub(crate) strict: Option<Strict>,
    pub(crate) missing: Vec<Problem>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Model {
    /// Operations have any names, and any response is right.
    None,
    Register,
    Set,
    Counter {
        is_eventual: bool,
    },
    Lock {
        lease: Option<Duration>,
        has_tokens: bool,
        is_renewed: bool,
    },
    Queue(Promises),
    Log,
    Transactions(Isolation),
}

/// What a queue promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Promises {
    pub(crate) redelivery: Duration,
    pub(crate) is_exactly_once: bool,
    pub(crate) is_ordered: bool,
    /// How long a consumer has a message to itself.
    pub(crate) lease: Option<Duration>,
}

#[derive(Debug)]
pub(crate) enum Protocol {
    Resp(Resp),
    Http(Http),
    Command { runner: Runner, may_exit: bool },
}

/// A replica that gets requests.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) place: Place,
    pub(crate) port: u16,
    /// Such as `db-1:6379`.
    pub(crate) address: String,
    pub(crate) has_tls: bool,
    /// The number of its node, if it gets no requests while it is deployed.
    pub(crate) balanced: Option<u32>,
}

impl Model {
    /// Its operations, each with its fields beside `key`. It needs the first two.
    pub(super) const fn operations(self) -> &'static [(&'static str, &'static [&'static str])] {
        match self {
            Self::None => &[],
            Self::Register => {
                &[("read", &[]), ("write", &["value"]), ("cas", &["value", "expected"])]
            }
            Self::Set => &[("read", &[]), ("add", &["value"])],
            Self::Counter { .. } => &[("read", &[]), ("add", &["amount"])],
            Self::Lock { lease: None, .. } => &[("acquire", &["owner"]), ("release", &["owner"])],
            Self::Lock { .. } => &[("acquire", &["owner", "lease_ms"]), ("release", &["owner"])],
            Self::Log => &[("read", &["offset"]), ("append", &["value"])],
            Self::Transactions(_) => &[("transaction", &["steps"])],
            Self::Queue(_) => {
                &[("enqueue", &["value"]), ("dequeue", &[]), ("ack", &["value", "receipt"])]
            }
        }
    }

    /// The fields of the operation that `name` names.
    pub(super) fn fields(self, name: &Node) -> Read<&'static [&'static str]> {
        let all = self.operations();
        match all.iter().find(|(known, _)| *known == name.text()) {
            Some((_, fields)) => Ok(fields),
            None if self == Self::None => label(name).map(|_| &["value"][..]),
            None => {
                let advice = choices(name.text(), all.iter().map(|(known, _)| *known));
                name.refuse(format!("this model has no operation `{}`. {advice}", name.text()))
            }
        }
    }

    fn read(node: &Node) -> Read<Self> {
        let time = |key, least_ms| node.optional(key, |time| time.time(least_ms));
        Ok(match node.get("model").map(Node::text) {
            Some("register") => Self::Register,
            Some("set") => Self::Set,
            Some("counter") => Self::Counter { is_eventual: node.is_on("eventual")? },
            Some("lock") => Self::Lock {
                lease: time("lease", 1)?,
                has_tokens: node.is_on("fencing")?,
                is_renewed: node.is_on("renewal")?,
            },
            Some("queue") => {
                let lease = time("lease", 1)?;
                let redelivery =
                    time("redelivery", 0)?.or(lease).unwrap_or(Duration::from_secs(10));
                let is_exclusive = node.is_on("exclusive")?;
                if lease.is_some_and(|lease| !is_exclusive || lease > redelivery) {
                    return node.need("lease")?.refuse("the `lease` of a queue needs `exclusive: true`, and must end within `redelivery`");
                }
                Self::Queue(Promises {
                    redelivery,
                    is_exactly_once: node.is_on("exactly_once")?,
                    is_ordered: node.is_on("ordered")?,
                    lease: is_exclusive.then_some(lease.unwrap_or(redelivery)),
                })
            }
            Some("log") => Self::Log,
            Some("transactions") => Self::Transactions(
                node.optional("isolation", isolation)?.unwrap_or(Isolation::Serializable),
            ),
            Some(_) | None => Self::None,
        })
    }
}

pub(super) fn read(context: &Context<'_>, whole: &Node) -> Read<Workload> {
    // Requests get their placeholders when they are sent.
    let is_template = |key: &Node| ["requests", "headers", "login"].contains(&key.text());
    let others = whole.entries().iter().filter(|(key, _)| !is_template(key));
    let node = context.fill(&whole.with(Value::Map(others.cloned().collect())), None)?;
    let has_command = ["command", "entrypoint", "image", "build"]
        .iter()
        .find_map(|key| node.get(key))
        .map(|_| "command");
    let Some(protocol) = node.get("protocol").map(Node::text).or(has_command) else {
        return node.refuse("`workload` needs `protocol: resp`, `protocol: http` or a `command`");
    };
    let protocol = if protocol == "https" { "http" } else { protocol };
    refuse_unused(whole, protocol)?;
    let (model, mut missing) = (Model::read(&node)?, Vec::new());
    let targets = targets(context, &node)?;
    let protocol = match protocol {
        "resp" | "http" if targets.is_empty() => {
            return node.refuse("`workload` needs a `target`, such as db:6379");
        }
        "resp" => Protocol::Resp(Resp::read(whole, model)?),
        "http" => Protocol::Http(Http::read(whole, model)?),
        _ => {
            let runner = if let Some(replica) = runner::replica(context, &node)? {
                Runner::InService(replica, Caller::Workload)
            } else {
                let mut around = runner::surroundings(context, "workload", &node)?;
                let program = around.service(&node)?.without_preemption();
                missing = around.missing;
                Runner::Own(around.disk.add_to(program).into())
            };
            let may_exit = node.get("restart").is_some_and(|restart| restart.text() != "no");
            Protocol::Command { runner, may_exit }
        }
    };
    // Each read of a set has all values.
    let most = if matches!(model, Model::Set | Model::Log) { 64 << 10 } else { 16 << 20 };
    let operations = operations(whole, model, &protocol)?;
    if node.is_on("exclusive")? && !operations.iter().any(|name| name == "ack") {
        return node
            .need("exclusive")?
            .refuse("`exclusive` needs the operation `ack`. Without that, use `exactly_once`");
    }
    Ok(Workload {
        operations,
        model,
        protocol,
        targets,
        clients: node.optional("clients", |count| count.number(1..=100))?,
        rate: node.optional("rate", |rate| rate.number(1..=1_000))?,
        timeout: node.optional("timeout", |time| time.time(1))?.unwrap_or(Duration::from_secs(5)),
        value_bytes_max: node.optional("max_value_size", |size| size.bytes(most))?,
        strict: node.optional("strict", Strict::read)?,
        is_base64: node.get("encoding").is_some(),
        missing,
    })
}

/// Reads a level, also as SQL spells it.
fn isolation(node: &Node) -> Read<Isolation> {
    const LEVELS: [(&str, Isolation); 6] = [
        ("read_committed", Isolation::ReadCommitted),
        ("snapshot", Isolation::Snapshot),
        ("snapshot_isolation", Isolation::Snapshot),
        ("repeatable_read", Isolation::Snapshot),
        ("serializable", Isolation::Serializable),
        ("strict_serializable", Isolation::StrictSerializable),
    ];
    let name = node.text().trim().to_lowercase().replace([' ', '-'], "_");
    LEVELS.iter().find(|level| level.0 == name).map(|level| level.1).ok_or_else(|| {
        node.problem(format!(
            "`{}` is no isolation level. {}",
            node.text(),
            choices(&name, LEVELS.map(|level| level.0))
        ))
    })
}

/// Refuses a key that this model or protocol would ignore.
fn refuse_unused(node: &Node, protocol: &str) -> Read<()> {
    let model = node.get("model").map_or("", Node::text);
    let of_commands = keys::PROGRAM
        .iter()
        .chain(keys::PLACE)
        .chain(keys::CONTAINER)
        .map(|key| (key.0, &["command"][..]));
    for (name, with) in ONLY_WITH.into_iter().chain(of_commands) {
        let is_used = with.contains(&model)
            || with.contains(&protocol)
            || (name, model) == ("max_value_size", "");
        if let Some((key, _)) =
            node.entries().iter().find(|(key, _)| key.text() == name && !is_used)
        {
            let kind =
                if ["http", "resp", "command"].contains(&with[0]) { "protocol" } else { "model" };
            return key.refuse(format!("`{name}` is only for the {kind} {}", with.join(" or ")));
        }
    }
    Ok(())
}

fn targets(context: &Context<'_>, node: &Node) -> Read<Vec<Target>> {
    let (layout, mut found) = (&context.layout, Vec::new());
    for item in node.items_of("target") {
        let text = item.text().trim_start_matches("http://").trim_start_matches("redis://");
        let protocol = node.get("protocol").map(Node::text);
        let secure = text.strip_prefix("https://").filter(|_| protocol != Some("resp"));
        let has_tls = secure.is_some() || protocol == Some("https") && text == item.text();
        let parts = secure.unwrap_or(text).trim_end_matches('/').split_once(':');
        let Some((host, Ok(port @ 1..))) = parts.map(|(host, port)| (host, port.parse::<u16>()))
        else {
            return item.refuse(format!("`{}` is no target: write service:port", item.text()));
        };
        let before = found.len();
        for (service, (name, count)) in layout.0.iter().enumerate() {
            for place in (0..*count).map(|index| (service, index)) {
                let [own, .., ip] = layout.parts(place);
                if [name, &own, &ip].iter().any(|known| *known == host) {
                    let is_balanced =
                        context.root.entries_of("services")[service].1.is_on("zero_downtime")?;
                    let before: u16 = layout.0[..service].iter().map(|(_, count)| count).sum();
                    let balanced = is_balanced.then_some(u32::from(before + place.1 + 1));
                    found.push(Target {
                        place,
                        port,
                        has_tls,
                        balanced,
                        address: format!("{own}:{port}"),
                    });
                }
            }
        }
        if found.len() == before {
            return Err(service::unknown(layout, item, host));
        } else if found.len() > 1_000 {
            return item.refuse("there may be 1000 targets");
        }
    }
    Ok(found)
}

fn operations(node: &Node, model: Model, protocol: &Protocol) -> Read<Vec<String>> {
    let needed = || model.operations().iter().take(2).map(|(name, _)| (*name).to_owned());
    let templates: Option<Vec<String>> = match protocol {
        Protocol::Resp(resp) => Some(resp.requests.keys().cloned().collect()),
        Protocol::Http(http) => Some(http.requests.keys().cloned().collect()),
        Protocol::Command { .. } => None,
    };
    let listed = |item: &Node| {
        let name = model.fields(item).map(|_| item.text().to_owned())?;
        match templates.as_ref().is_none_or(|all| all.contains(&name)) {
            true => Ok(name),
            false => item.refuse(format!("`{name}` needs a template in `requests`")),
        }
    };
    let listed = node.optional("operations", |list| list.items().iter().map(listed).collect())?;
    let key = if listed.is_none() && templates.is_some() { "requests" } else { "operations" };
    let all: Vec<String> = listed.or(templates).unwrap_or_else(|| needed().collect());
    let at = node.get(key).unwrap_or(node);
    match needed().find(|name| !all.contains(name)) {
        Some(name) => at.refuse(format!("this model needs `{name}` in `{key}`")),
        None if all.is_empty() => at.refuse(format!("`workload` needs a `model`, or `{key}`")),
        None => Ok(all),
    }
}
