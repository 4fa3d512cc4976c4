//! Keeps one key from taking all of the connection to a peer.
//!
//! A connection carries its messages in order. A thousand reads of a key of 1 MB would put a
//! gigabyte before the next reply for any other key. So each key has a *window* of bytes in flight.
//! Further calls wait here, where they cost nothing if their deadline passes or another replica
//! responds first.
//!
//! Nearly all keys have few calls at a time. Those are only counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};

use tokio::sync::Semaphore;

use crate::domain::event;
use crate::domain::key::Key;
use crate::rpc::message::RequestHead;
use crate::rpc::{CallError, NotSent, Peer, Retry, local_time};
use crate::runtime::{task, time};
use crate::service::base::turns::Turns;
use crate::service::cluster::bulk::{LARGE_BYTES, PeerRequest};

/// Calls are counted by so many groups of keys.
const GROUPS: usize = 256;
/// Up to so many calls of a group need no window.
const FREE_CALLS: u32 = 4;
/// Half of what a peer queues before it stops reading requests.
const WINDOW_BYTES: usize = 4 << 20;
/// What a call counts at least, so that a key gets a quarter of the places for calls.
const CALL_BYTES_MIN: usize = 4 << 10;
/// What a reply counts until the first one has come.
const UNKNOWN_BYTES: usize = 512 << 10;

/// The windows of all keys at one peer.
pub(in crate::service) struct KeyWindows {
    calls: [AtomicU32; GROUPS],
    windows: Turns<Arc<Window>>,
}

struct Window {
    bytes: Arc<Semaphore>,
    last_reply_bytes: AtomicUsize,
}

impl Default for KeyWindows {
    fn default() -> Self {
        Self { calls: [const { AtomicU32::new(0) }; GROUPS], windows: Turns::default() }
    }
}

impl Default for Window {
    fn default() -> Self {
        let bytes = Arc::new(Semaphore::new(WINDOW_BYTES));
        Self { bytes, last_reply_bytes: AtomicUsize::new(UNKNOWN_BYTES) }
    }
}

/// Counts a call until it is dropped.
struct CountedCall<'a>(&'a AtomicU32);

impl Drop for CountedCall<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl KeyWindows {
    /// [`Peer::call_with_retry`], once the window of the request's key has room.
    pub(in crate::service) async fn call<C: PeerRequest>(
        &self,
        peer: &Peer,
        head: RequestHead,
        request: &C,
        retry: Retry,
    ) -> Result<C::Reply, CallError> {
        let mut _counted = None;
        if let Some(key) = request.bulk_key() {
            let calls = &self.calls[key.word() as usize % GROUPS];
            let others = calls.fetch_add(1, Ordering::Relaxed);
            _counted = Some(CountedCall(calls));
            if others >= FREE_CALLS {
                return Box::pin(self.call_in_window(key, peer, head, request, retry)).await;
            }
        }
        peer.call_with_retry(head, request, retry).await
    }

    async fn call_in_window<C: PeerRequest>(
        &self,
        key: &Key,
        peer: &Peer,
        head: RequestHead,
        request: &C,
        retry: Retry,
    ) -> Result<C::Reply, CallError> {
        if event::ARE_READ {
            event::KeyWindowUsed { key: key.token() }.note();
        }
        let (place, began) = (self.windows.join(key), local_time());
        let enter = async {
            let window = place.turn().await;
            let bytes = request.bulk_bytes();
            let bytes = bytes.unwrap_or_else(|| window.last_reply_bytes.load(Ordering::Relaxed));
            let bytes = bytes.clamp(CALL_BYTES_MIN, WINDOW_BYTES) as u32;
            let room = window.bytes.clone().acquire_many_owned(bytes).await;
            (window.clone(), room.expect("a window is never closed"))
        };
        let entered = time::timeout_at(head.deadline, enter).await.ok();
        // After a suspend, what the request carries may be deleted and collected.
        let entered = entered.filter(|_| !local_time().may_have_slept_since(began));
        let (window, room) = entered.ok_or(NotSent::DeadlinePassed)?;
        let is_large = room.num_permits() >= LARGE_BYTES;
        let (peer, request) = (peer.clone(), request.clone());
        let call = async move {
            let reply = peer.call_with_retry(head, &request, retry).await?;
            if request.bulk_bytes().is_none() {
                window.last_reply_bytes.store(C::reply_bytes(&reply), Ordering::Relaxed);
            }
            drop(room);
            Ok(reply)
        };
        if !is_large {
            return call.await;
        }
        // The bytes travel even if the caller goes away, so they must keep their room until then.
        task::spawn(call).await.unwrap_or(Err(CallError::Deadline))
    }
}
