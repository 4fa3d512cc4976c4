//! The key `mocks`: the hosts of third parties for which a service stands in.

use super::Service;
use crate::file::node::Node;
use crate::file::ready::Ready;
use crate::file::{Context, Read};

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// How the connections for those hosts reach the service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mock {
    /// The port on which it serves plain HTTP.
    pub(crate) port: u16,
    /// The first of its hosts, for a client that does not say which one it wants.
    pub(crate) first_host: String,
    pub(crate) fronts: Vec<Front>,
}

/// A port of the third party.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Front {
    pub(crate) port: u16,
    pub(crate) has_tls: bool,
}

pub(in crate::file) fn has_mocks(context: &Context<'_>) -> bool {
    let services = context.root.entries_of("services");
    services.iter().any(|(_, node)| !node.items_of("mocks").is_empty())
}

/// Makes each mock in `root` trusted, unless it says otherwise.
pub(in crate::file) fn trust_mocks(root: &mut Node) {
    for (name, node) in root.get_mut("services").and_then(Node::entries_mut).into_iter().flatten() {
        if node.get("mocks").is_some() && node.get("trusted").is_none() {
            node.set("trusted", name.with_text("true"));
        }
    }
}

/// Gives each service the hosts that it names. The others of `services` must have their aliases.
pub(super) fn connect(
    context: &Context<'_>,
    services: &mut [Service],
    nodes: &[(Node, Node)],
) -> Read<()> {
    // An image may name the port.
    if !context.has_images() {
        return Ok(());
    }
    for (at, (_, node)) in nodes.iter().enumerate() {
        for item in node.items_of("mocks") {
            let (host, tls_port) = host_and_port(item)?;
            let has_host = |other: &Service| other.name == host || other.aliases.contains(&host);
            if let Some(other) = services.iter().position(has_host).filter(|other| *other != at) {
                let name = &services[other].name;
                return item.refuse(format!("`{host}` is a name of the service `{name}` too"));
            }
            let service = &mut services[at];
            let port = own_port(service).ok_or_else(|| {
                item.problem(
                    "a mock needs the port of its plain HTTP: add one such as `ready: 8080`",
                )
            })?;
            if port == tls_port {
                return item.refuse(format!(
                    "the simulator ends TLS at port {port}, so let the mock serve plain HTTP on \
                     another one"
                ));
            }
            let first_host = host.clone();
            let mock = service.mock.get_or_insert(Mock { port, first_host, fronts: Vec::new() });
            for (own, has_tls) in [(tls_port, true), (HTTP_PORT, false)] {
                if own != port && mock.fronts.iter().all(|known| known.port != own) {
                    mock.fronts.push(Front { port: own, has_tls });
                }
            }
            if !has_host(service) {
                service.aliases.push(host);
            }
        }
    }
    Ok(())
}

fn own_port(service: &Service) -> Option<u16> {
    match service.replicas.first()?.ready {
        Some(Ready::Port(port) | Ready::Http { port, .. }) => Some(port),
        Some(Ready::Command { .. }) | None => service.ports.first().copied(),
    }
}

/// Reads an item such as `api.stripe.com`, `*.s3.amazonaws.com` or `https://example.com:8443/`.
fn host_and_port(item: &Node) -> Read<(String, u16)> {
    let text = item.text().trim().to_ascii_lowercase();
    let bare = text.strip_prefix("https://").unwrap_or(&text).trim_end_matches(['/', '.']);
    let (host, port) = match bare.split_once(':') {
        Some((host, port)) => (host, port.parse().ok().filter(|port| *port > 0)),
        None => (bare, Some(HTTPS_PORT)),
    };
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let is_host = host.strip_prefix("*.").unwrap_or(host).split('.').all(is_label)
        && host.len() <= 253
        && host != "localhost"
        && host.parse::<std::net::Ipv4Addr>().is_err();
    match port.filter(|_| is_host) {
        Some(port) => Ok((host.to_owned(), port)),
        None => item.refuse(format!(
            "`{}` is no host of a third party: write one such as api.stripe.com, \
             \"*.s3.amazonaws.com\" or example.com:8443",
            item.text()
        )),
    }
}
