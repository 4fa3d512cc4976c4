//! All peers of a node, by name.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::changes::Changes;
use super::identity::LocalInfo;
use super::lock;
use super::options::Options;
use super::peer::{Peer, Shared};
use super::reconnect;
use starling_runtime::task;

/// The calling side of a node. A task for each peer makes its connection and keeps it up. Clones
/// are the same peers; the connections close when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Peers {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    local: LocalInfo,
    options: Arc<Options>,
    changes: Arc<Changes>,
    peers: Mutex<BTreeMap<String, Peer>>,
}

impl Peers {
    /// Starts to connect to `peers` (member name, `host:port`) and keeps them connected. Host names
    /// are resolved again at every attempt.
    ///
    /// # Panics
    /// If `options` contradict each other, or a peer has this node's own name.
    pub fn start(local: &LocalInfo, peers: Vec<(String, String)>, options: Options) -> Self {
        options.check();
        let inner = Inner {
            local: local.clone(),
            options: Arc::new(options),
            changes: Arc::default(),
            peers: Mutex::default(),
        };
        let all = Self { inner: Arc::new(inner) };
        for (name, address) in peers {
            all.connect(&name, &address);
        }
        all
    }

    /// Returns the peer of that member name.
    pub fn get(&self, name: &str) -> Option<Peer> {
        lock(&self.inner.peers).get(name).cloned()
    }

    /// Returns the peer of that member name. If there is none yet, starts to connect to `address`.
    ///
    /// # Panics
    /// If the peer has this node's own name.
    pub fn connect(&self, name: &str, address: &str) -> Peer {
        let Inner { local, options, changes, peers } = &*self.inner;
        assert_ne!(name, local.name(), "a node is no peer of itself");
        let mut peers = lock(peers);
        if let Some(peer) = peers.get(name) {
            return peer.clone();
        }
        let (options, changes) = (Arc::clone(options), Arc::clone(changes));
        let shared = Arc::new(Shared::new(name, address, local.clone(), options, changes));
        task::spawn(reconnect::run(Arc::clone(&shared)));
        let peer = Peer { shared };
        peers.insert(name.to_owned(), peer.clone());
        peer
    }

    /// Closes and drops the peers that are `gone`, unless a caller still holds them.
    pub fn forget(&self, is_gone: impl Fn(&str) -> bool) {
        let names: Vec<String> = lock(&self.inner.peers).keys().cloned().collect();
        for name in names.into_iter().filter(|name| is_gone(name)) {
            let mut peers = lock(&self.inner.peers);
            // This map holds it, and its task.
            if peers.get(&name).is_some_and(|peer| Arc::strong_count(&peer.shared) <= 2)
                && let Some(peer) = peers.remove(&name)
            {
                peer.shared.stop.notify_one();
            }
        }
    }

    /// Closes every connection for good. Open calls fail.
    pub fn stop(&self) {
        self.inner.stop();
    }
}

impl Inner {
    fn stop(&self) {
        for peer in lock(&self.peers).values() {
            peer.shared.stop.notify_one();
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop();
    }
}
