//! How many bytes of one key a request for a replica moves. The key's window at that peer limits
//! them.

use crate::domain::key::Key;
use crate::rpc::message::census::GetCensus;
use crate::rpc::message::register::Vote;
use crate::rpc::message::{Call, Fetch, Fetched, List, ListBucket, Replicate};

/// A message is large from this size on.
pub(in crate::service) const LARGE_BYTES: usize = 64 << 10;

/// A request that a coordinator sends to the holder of a replica.
pub(in crate::service) trait PeerRequest:
    Call<Reply: Send + 'static> + Clone + Send + Sync + 'static
{
    /// The key whose window it needs. `None`: it is small, or about no single key.
    fn bulk_key(&self) -> Option<&Key> {
        None
    }

    /// The bytes that it carries. `None`: the reply carries them.
    fn bulk_bytes(&self) -> Option<usize> {
        None
    }

    fn reply_bytes(_reply: &Self::Reply) -> usize {
        0
    }
}

impl PeerRequest for Fetch {
    fn bulk_key(&self) -> Option<&Key> {
        Some(&self.key)
    }

    fn reply_bytes(reply: &Fetched) -> usize {
        match reply {
            Fetched::Object(object) => object.size_bytes(),
            Fetched::Same | Fetched::Absent => 0,
        }
    }
}

impl PeerRequest for Replicate {
    fn bulk_key(&self) -> Option<&Key> {
        (self.object.size_bytes() >= LARGE_BYTES).then_some(&self.key)
    }

    fn bulk_bytes(&self) -> Option<usize> {
        Some(self.object.size_bytes())
    }
}

impl PeerRequest for Vote {
    /// A proposer sends the offers of one key one at a time.
    fn bulk_key(&self) -> Option<&Key> {
        self.offer.is_none().then_some(&self.key)
    }

    fn reply_bytes(reply: &Self::Reply) -> usize {
        reply.state.as_ref().map_or(0, |object| object.size_bytes())
    }
}

impl PeerRequest for List {
    fn bulk_key(&self) -> Option<&Key> {
        Some(&self.listing.prefix)
    }

    fn reply_bytes(page: &Self::Reply) -> usize {
        page.entries.iter().map(|(key, object)| key.size_bytes() + object.size_bytes()).sum()
    }
}

impl PeerRequest for ListBucket {}

impl PeerRequest for GetCensus {}
