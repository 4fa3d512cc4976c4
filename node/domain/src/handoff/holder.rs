//! What the delivery of hints needs of the node that holds them.

use std::sync::Arc;
use std::time::Duration;

use starling_runtime::time::Instant;

use super::Route;
use crate::hint_pace::Sent;
use crate::key::Key;
use crate::object::Object;
use crate::ring::DatacenterId;

/// A node's hints, its view of the cluster, and its connections. No method waits.
pub trait Holder {
    /// A home replica of a key, or all those in another datacenter.
    type Home;

    /// The owners that have hints.
    fn backlogs(&self) -> Vec<Backlog>;

    /// The keys of the next few hints for `owner`, in order. Empty: there are no more.
    fn page(&self, owner: &str, after: Option<&Key>) -> Vec<Key>;

    /// The hint for `owner` under `key`.
    fn hint(&self, owner: &str, key: &Key) -> Option<Hint>;

    /// Removes that hint, if its object still has this digest.
    fn remove(&mut self, owner: &str, key: &Key, digest: u64) -> Removal;

    /// True while `owner` is another node of the ring or another datacenter, up or down.
    fn is_member(&self, owner: &str) -> bool;

    /// True if `owner` is this node.
    fn is_own(&self, owner: &str) -> bool;

    /// True if `owner` is up and can be reached.
    fn is_live(&self, owner: &str) -> bool;

    /// The datacenter that `owner` stands for; `None`: it is a node.
    fn datacenter(&self, owner: &str) -> Option<DatacenterId>;

    /// The home replicas that `key` has now, up or down.
    fn homes(&self, key: &Key) -> Vec<Self::Home>;

    /// The name of `home` as an owner; `None`: it is this node.
    fn name_of<'a>(&'a self, home: &'a Self::Home) -> Option<&'a str>;

    /// True if `home` is this node, or is up and can be reached.
    fn reaches(&self, home: &Self::Home) -> bool;

    /// True while N changes.
    fn is_resizing(&self) -> bool;

    /// True if a change of N adds or removes the copy that `owner` has of `key`.
    fn is_provisional(&self, owner: &str, key: &Key) -> bool;

    /// When more may be sent to other datacenters.
    fn wide_free_at(&mut self, now: Instant) -> Instant;

    /// True if this node's clients wait longer than usual.
    fn clients_wait(&self) -> bool;

    /// Begins to send `object` to all `homes`. The caller gives `delivery` back to
    /// [`Machine::answered`](super::Machine::answered) when all have acked, or one has failed.
    fn send(&mut self, delivery: Delivery, object: Arc<Object>, homes: Vec<Self::Home>);

    /// Tells the operator that `count` old hints for `owner` went to the other replicas.
    fn note_expired(&mut self, owner: &str, count: u64);
}

/// All hints for one owner.
#[derive(Clone, Debug)]
pub struct Backlog {
    /// The owner's name.
    pub owner: Arc<str>,
    /// The number of hints.
    pub count: u64,
    /// The age of the oldest.
    pub age: Duration,
}

/// A stored hint.
#[derive(Clone, Debug)]
pub struct Hint {
    /// The writes that its owner has missed.
    pub object: Arc<Object>,
    /// The time since it last grew.
    pub age: Duration,
}

/// The result of [`Holder::remove`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// The hint is gone.
    Removed,
    /// It has grown since it was sent, so it stays.
    Grown,
    /// The storage takes no writes now.
    Failed,
}

/// A hint that is in flight.
#[derive(Debug)]
pub struct Delivery {
    /// The hint's owner.
    pub owner: Arc<str>,
    /// The datacenter that the owner stands for.
    pub datacenter: Option<DatacenterId>,
    /// The hint's key.
    pub key: Key,
    /// The size of key and object.
    pub bytes: usize,
    /// Where it goes.
    pub route: Route,
    /// True if another datacenter may keep it as a hint, in place of its replicas.
    pub is_sloppy: bool,
    /// When it has failed, unless all acks are there.
    pub deadline: Instant,
    pub(super) digest: u64,
    pub(super) sent: Sent,
    /// The times that it was sent again, since a replica had moved.
    pub(super) redirects: u8,
}
