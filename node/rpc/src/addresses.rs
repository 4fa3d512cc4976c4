//! The addresses at which a peer is tried.
//!
//! Each attempt to connect begins a lookup of the peer's name, but waits for it only if no address
//! is known. It tries the address from gossip, and those of the last lookup that succeeded.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::FutureExt;
use tokio::sync::oneshot;

use super::peer::Shared;
use super::reconnect::LinkError;
use starling_runtime::{net, task};

/// Addresses of one host name that are tried.
const ADDRESSES_MAX: usize = 8;

/// What is known of one `host:port`.
#[derive(Default)]
pub(super) struct Addresses {
    host: Arc<str>,
    found: Vec<SocketAddr>,
    lookup: Option<oneshot::Receiver<io::Result<Vec<SocketAddr>>>>,
}

/// The address of the peer that needs no lookup.
pub(super) fn told(peer: &Shared) -> Option<SocketAddr> {
    let from_gossip = || peer.local.directory.as_ref()?.address(&peer.name);
    peer.addr().parse().ok().or_else(from_gossip)
}

impl Addresses {
    /// The addresses for the next attempt, the likeliest first.
    pub(super) async fn next(&mut self, peer: &Shared) -> Result<Vec<SocketAddr>, LinkError> {
        loop {
            let host = peer.addr();
            if let Ok(literal) = host.parse() {
                return Ok(vec![literal]);
            } else if host != self.host {
                *self = Self { host, ..Self::default() };
            }
            // An earlier error is of no use any more.
            let _ended = self.end_lookup().now_or_never();
            self.begin_lookup();
            let told = told(peer);
            let others = self.found.iter().copied().filter(|address| Some(*address) != told);
            let all: Vec<SocketAddr> = told.into_iter().chain(others).collect();
            if !all.is_empty() {
                return Ok(all);
            }
            tokio::select! {
                biased;
                ended = self.end_lookup() => {
                    return ended.map(|()| self.found.clone()).map_err(LinkError::Resolve);
                }
                () = peer.connect_now.notified() => {}
            }
        }
    }

    fn begin_lookup(&mut self) {
        if self.lookup.is_none() {
            let (host, (tell, told)) = (Arc::clone(&self.host), oneshot::channel());
            // An error says that the peer has another name by now, or is gone.
            task::spawn(async move { drop(tell.send(net::lookup_host(&host).await)) });
            self.lookup = Some(told);
        }
    }

    /// Waits for the lookup that is under way, if one is.
    async fn end_lookup(&mut self) -> io::Result<()> {
        let Some(lookup) = &mut self.lookup else { return Ok(()) };
        let ended = lookup.await;
        self.lookup = None;
        self.found = ended.map_err(io::Error::other)??;
        self.found.truncate(ADDRESSES_MAX);
        Ok(())
    }
}
