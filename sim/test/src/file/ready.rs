//! The keys `ready` and `healthcheck`.

use std::time::Duration;

use starling_guest::Program;

use super::Read;
use super::node::{Node, Value};
use super::program::Surroundings;

/// The defaults of a command. Each attempt starts a process, so they are not as frequent as those
/// of a port.
const PAUSE: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(30);

/// The time that a service gets to open a port that it may not use.
pub(crate) const LISTEN_WITHIN: Duration = Duration::from_secs(15);
const PORTS_MAX: usize = 64;

/// How to tell that a replica is ready.
#[derive(Debug)]
pub(crate) enum Ready {
    Port(u16),
    Http { port: u16, path: String, has_tls: bool },
    Command { program: Box<Program>, pause: Duration, timeout: Duration },
}

pub(super) fn read(around: &mut Surroundings<'_>, service: &Node) -> Read<Option<Ready>> {
    let node = match (service.get("ready"), service.get("healthcheck")) {
        (Some(node), Some(check)) if node.origin == check.origin => {
            return node.refuse("use `ready` or `healthcheck`, not both");
        }
        (None, Some(check)) => return health_check(around, check),
        (None, None) if around.config().is_some() => {
            return health_check(around, &service.with(Value::default()));
        }
        (None, None) => return Ok(None),
        (Some(node), _) => node,
    };
    let port = node.optional("port", |port| port.number(1..=u16::MAX))?;
    Ok(Some(match (port, node.get("http"), node.get("command")) {
        (_, Some(url), None) => http(url, port)?,
        (Some(port), None, None) => Ready::Port(port),
        (None, None, Some(command)) => {
            Ready::Command { program: around.main(command)?.into(), pause: PAUSE, timeout: TIMEOUT }
        }
        _ if node.text().starts_with("http") => http(node, None)?,
        _ if node.text().starts_with(|c: char| c.is_ascii_digit()) => {
            Ready::Port(node.number(1..=u16::MAX)?)
        }
        _ => {
            return node
                .refuse("`ready` is one of: 8080, http://localhost:8080/path, { command: … }");
        }
    }))
}

/// The host of a URL does not count: the request goes to the replica.
fn http(node: &Node, port: Option<u16>) -> Read<Ready> {
    let secure = node.text().strip_prefix("https://");
    let has_tls = secure.is_some();
    let rest = secure.or(node.text().strip_prefix("http://")).unwrap_or(node.text());
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    let usual = port.or((!host.is_empty()).then_some(if has_tls { 443 } else { 80 }));
    match host.rsplit_once(':').map_or(usual, |(_, port)| port.parse().ok()) {
        Some(port) if !path.contains(char::is_whitespace) => {
            Ok(Ready::Http { port, path: format!("/{path}"), has_tls })
        }
        Some(_) | None => node.refuse("write a URL like http://localhost:8080/health"),
    }
}

fn health_check(around: &mut Surroundings<'_>, check: &Node) -> Read<Option<Ready>> {
    if check.is_on("disable")? {
        return Ok(None);
    }
    let test = &match around.config().filter(|_| check.get("test").is_none()) {
        Some(config) if config.health_test.is_empty() => return Ok(None),
        Some(config) => check.with(Value::List(
            config.health_test.iter().map(|word| check.with_text(word)).collect(),
        )),
        None => check.need("test")?.clone(),
    };
    let in_shell = |line: &str| ["/bin/sh", "-c", line].map(str::to_owned).into();
    let listed = if test.is_list() { test.words()? } else { Vec::new() };
    let words = match listed.first().map(String::as_str) {
        None if !test.is_list() => in_shell(test.text()),
        Some("NONE") => return Ok(None),
        Some("CMD") => listed[1..].to_vec(),
        Some("CMD-SHELL") => in_shell(&listed[1..].join(" ")),
        Some(_) | None => {
            return test.refuse("a `test` that is a list begins with CMD, CMD-SHELL or NONE");
        }
    };
    Ok(Some(Ready::Command {
        program: around.command(test, words)?.into(),
        pause: check.optional("start_interval", |time| time.time(10))?.unwrap_or(PAUSE),
        timeout: check.optional("timeout", |time| time.time(1))?.unwrap_or(TIMEOUT),
    }))
}

/// The time that a health check gives its service to start.
pub(super) fn start_period(check: &Node) -> Read<Duration> {
    let time = |key| check.optional(key, |time| time.time(0));
    let retries = check.optional("retries", |retries| retries.number(0..=u16::MAX))?.unwrap_or(0);
    Ok(time("start_period")?.unwrap_or_default()
        + time("interval")?.unwrap_or(TIMEOUT) * retries.into())
}

/// The first TCP ports on the service's side, in items of `ports` or `expose`.
pub(super) fn ports(items: &[Node]) -> Read<Vec<u16>> {
    let mut found = Vec::new();
    for item in items {
        let text = if item.is_map() { item.need("target")? } else { item }.text();
        let (text, protocol) =
            text.split_once('/').unwrap_or((text, item.get("protocol").map_or("tcp", Node::text)));
        let own = text.rsplit(':').next().unwrap_or(text);
        let (first, last) = own.split_once('-').unwrap_or((own, own));
        let [first, last] = [first, last].map(|port| item.with_text(port).number(0..=u16::MAX));
        if protocol.eq_ignore_ascii_case("tcp") {
            found.extend((first?..=last?).take(PORTS_MAX - found.len()));
        }
    }
    Ok(found)
}
