//! Tells the connections between nodes what gossip knows.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use super::{Gossip, Inner};
use crate::domain::membership::ClusterId;
use crate::domain::ring::RingNumber;
use crate::rpc::identity::{Directory, Sighting};

/// Gossip keeps the peers, which keep this. A strong reference would keep the socket open.
struct Members(Weak<Inner>);

impl Gossip {
    pub(crate) fn directory(&self) -> Arc<dyn Directory> {
        Arc::new(Members(Arc::downgrade(&self.inner)))
    }
}

impl Directory for Members {
    fn address(&self, name: &str) -> Option<SocketAddr> {
        Some(self.0.upgrade()?.lock().machine.info(name)?.gossip)
    }

    fn cluster_id(&self) -> Option<ClusterId> {
        self.0.upgrade()?.lock().machine.cluster_id()
    }

    fn vouches_for(&self, name: &str, seen: &Sighting) -> bool {
        let inner = self.0.upgrade();
        inner.is_some_and(|inner| inner.lock().machine.vouches_for(name, seen.node, seen.process))
    }

    fn note_ring(&self, name: &str, number: RingNumber, digest: Option<u64>) {
        if let Some(inner) = self.0.upgrade()
            && let Some((cluster, _)) = inner.subscribers.get()
        {
            cluster.note_ring(name, number, digest);
        }
    }
}
