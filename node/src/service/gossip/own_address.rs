//! Chooses the gossip address of this node among those of its advertised name.
//!
//! An address of this machine goes first. If the name has none, the record is stale, or the node is
//! behind NAT. Only time tells the two apart.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::Inner;
use super::lookups::{SETTLED_EVERY, UNSETTLED_EVERY, look_up};
use crate::runtime::net::UdpSocket;
use crate::runtime::{mutant, time};

/// How long a start waits for its name to appear in DNS.
const APPEARS_WITHIN: Duration = Duration::from_secs(5);
/// How long a record that leads elsewhere counts as stale.
const STALE_FOR: Duration = Duration::from_secs(60);

/// The address with which a process starts. `last`: the one that the previous process had.
pub(crate) async fn first(
    host: &str,
    bound: SocketAddr,
    last: Option<SocketAddr>,
) -> io::Result<SocketAddr> {
    if let Ok(address) = host.parse() {
        return Ok(address);
    }
    if let Some(last) = last
        && is_own(last, bound).await
    {
        return Ok(last);
    }
    let give_up_at = time::now() + APPEARS_WITHIN;
    loop {
        match look_up(host, bound).await {
            Ok(found) => return Ok(own_among(&found, bound).await.unwrap_or(found[0])),
            // Behind NAT the last address still holds. If it does not, `follow` corrects it.
            Err(error) if time::now() >= give_up_at => return last.ok_or(error),
            Err(error) => tracing::warn!(%host, %error, "this node's own name does not resolve"),
        }
        time::sleep(UNSETTLED_EVERY).await;
    }
}

/// Looks the name up again and again, and tells the others of a better address. Never returns.
pub(super) async fn follow(inner: &Inner, bound: SocketAddr) {
    let host = inner.lock().machine.own().rpc.clone();
    if host.parse::<SocketAddr>().is_ok() || mutant("names-are-looked-up-once") {
        return std::future::pending().await;
    }
    let mut led_here_at = time::now();
    loop {
        let mut found = look_up(&host, bound).await.unwrap_or_default();
        let current = inner.lock().machine.own().gossip;
        found.sort_by_key(|address| *address != current);
        let own = own_among(&found, bound).await;
        if own.is_some() {
            led_here_at = time::now();
        }
        let may_be_stale = own.is_none() && time::now().since(led_here_at) < STALE_FOR;
        let keeps_current = may_be_stale && is_own(current, bound).await;
        if let Some(address) = own.or(found.first().copied())
            && address != current
            && !keeps_current
        {
            tracing::info!(%host, %address, "this node's name has another address");
            let effects = inner.call(|machine, _, out| {
                machine.update_own(|own| own.gossip = address);
                machine.announce(out);
            });
            inner.carry_out(effects).await;
        }
        time::sleep(if may_be_stale { UNSETTLED_EVERY } else { SETTLED_EVERY }).await;
    }
}

/// The first of the addresses that leads to the socket. Loopback comes last.
async fn own_among(found: &[SocketAddr], bound: SocketAddr) -> Option<SocketAddr> {
    let mut found = found.to_vec();
    found.sort_by_key(|address| address.ip().is_loopback());
    for address in found {
        if is_own(address, bound).await || mutant("first-address-is-advertised") {
            return Some(address);
        }
    }
    None
}

async fn is_own(address: SocketAddr, bound: SocketAddr) -> bool {
    if !bound.ip().is_unspecified() {
        return address.ip() == bound.ip();
    }
    (address.is_ipv4() || bound.is_ipv6())
        && UdpSocket::bind(SocketAddr::new(address.ip(), 0)).await.is_ok()
}
