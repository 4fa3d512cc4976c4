//! The name server of `/etc/resolv.conf`. It runs on each machine, so no fault of links touches it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use starling_world::net::names::covers;
use starling_world::system;

use crate::internal::UNKNOWN_HOST;
use crate::linux::task::refusals::intern;

pub(crate) const ADDRESS: SocketAddr =
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11)), 53);

const HEADER_BYTES: usize = 12;
const RESPONSE_BYTES_MAX: usize = 512;
const TYPE_A: [u8; 2] = [0, 1];
const SERVER_FAILURE: u8 = 2;
const NO_SUCH_NAME: u8 = 3;

/// The start of a record: the name of the question, type A, class IN, 5 s to live, and 4 bytes.
const RECORD: [u8; 12] = [0xc0, HEADER_BYTES as u8, 0, 1, 0, 1, 0, 0, 0, 5, 0, 4];

/// The response of RFC 1035 to `query`, with the addresses of machines. `None`: it is no query.
pub(super) fn respond(query: &[u8], is_down: bool) -> Option<Vec<u8>> {
    let (mut rest, mut labels) = (query.get(HEADER_BYTES..)?, Vec::new());
    while let len @ 1.. = *rest.split_off_first()? {
        labels.push(rest.split_off(..usize::from(len))?);
    }
    let (name, kind) = (labels.join(&b'.'), rest.split_off(..4)?);
    let mut hosts = system::hosts();
    hosts.push((Ipv4Addr::LOCALHOST.into(), vec!["localhost".to_owned()]));
    let name = String::from_utf8_lossy(&name).to_ascii_lowercase();
    let is_exact = |names: &[String]| names.iter().any(|known| known.eq_ignore_ascii_case(&name));
    let has_exact = hosts.iter().any(|(_, names)| is_exact(names));
    hosts.retain(|(_, names)| {
        !is_down
            && if has_exact { is_exact(names) } else { names.iter().any(|one| covers(one, &name)) }
    });
    if hosts.is_empty() && !is_down && kind.starts_with(&TYPE_A) {
        note_unknown(name);
    }
    let mut response = query[..query.len() - rest.len()].to_vec();
    let code = if is_down {
        SERVER_FAILURE
    } else if hosts.is_empty() {
        NO_SUCH_NAME
    } else {
        0
    };
    // An authoritative response with one question, from a server that recurses.
    response[2..HEADER_BYTES].copy_from_slice(&[
        0x84 | query[2] & 1,
        0x80 | code,
        0,
        1,
        0,
        0,
        0,
        0,
        0,
        0,
    ]);
    for (ip, _) in hosts.iter().filter(|_| kind.starts_with(&TYPE_A)) {
        if let IpAddr::V4(ip) = ip
            && response.len() + RECORD.len() + 4 <= RESPONSE_BYTES_MAX
        {
            response.extend(RECORD.into_iter().chain(ip.octets()));
            response[7] += 1;
        }
    }
    Some(response)
}

/// Counts the first lookups of a run that find nothing, outside of its trace.
fn note_unknown(name: String) {
    const NAMES_MAX: usize = 32;
    thread_local!(static NAMES: RefCell<BTreeSet<String>> = RefCell::default());
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    NAMES.with_borrow_mut(|names| {
        // A resolver tries the name again with the domain of its own machine behind it.
        let is_known =
            names.iter().any(|known| format!("{name}.").starts_with(&format!("{known}.")));
        if is_plain && !is_known && names.len() < NAMES_MAX {
            system::count(intern(format!("{UNKNOWN_HOST}{name}")));
            names.insert(name);
        }
    });
}
