//! Tasks that carry out the domain's decisions, with storage and rpc.
//!
//! ```text
//!  http ──▶ coordinator ──▶ replica ──▶ storage
//!               │  ▲
//!               ▼  │ Replicate, Fetch, Write
//!              rpc ──▶ other nodes' peer_service ──▶ their replica, or their coordinator
//! ```
//!
//! Each piece of mutable state has one owner:
//!
//! | state | owner |
//! |---|---|
//! | objects, log, node identity | [`storage`](crate::storage) |
//! | order of the writes of one key; the actor that mints dots | [`replica`] |
//! | what this node holds of each partition; hash trees | [`replica::partitions`] |
//! | the bucket policies in force | `policies`, held by [`replica`] |
//! | which partitions vote in linearizable buckets | [`replica`] |
//! | commands that wait for a register; ballots that go on | [`coordinator`] |
//! | connections to peers; their clocks | [`rpc`](crate::rpc) |
//! | members, heartbeats, suspicions, the cluster id | [`gossip`] |
//! | the ring and the health of its members, as requests see them | [`cluster`] |
//! | the secret file, as it was read last | [`secrets`] |
//! | the ring file: the ring, what this node holds of it, its vote | [`ring`] |
//! | addresses of the members, on disk | [`roster`] |
//! | progress of a start, until the node serves | [`starting`] |
//! | copies of other nodes' writes that are merged and not acked yet | `acks` |
//! | hints on their way to their owners | [`hints`] |
//! | times of the last exchanges | [`anti_entropy`] |
//! | rounds that collect tombstones; running time | [`tombstones`] |
//! | the generation of the data folder, while the node runs | [`generation`] |
//! | whether the data folder is old, and the steps of its recovery | `recovery` |
//! | bytes that background work may move | [`governor`] |
//! | counters | [`metrics`] |
//! | keys with the most requests | [`hot_keys`] |
//! | what all nodes told about themselves last | [`overview`] |
//!
//! All work beside serving requests is a list of [`worker`]s. Services carry out effects. They
//! decide nothing that the domain could decide. Connections, deadlines and fan-out for calls to
//! peers are in `calls`.

mod acks;
pub mod anti_entropy;
pub(crate) mod calls;
pub mod cluster;
pub mod conflicts;
pub mod coordinator;
pub mod founding;
pub mod generation;
pub mod gossip;
pub mod governor;
pub mod hints;
pub mod hot_keys;
pub mod metrics;
pub mod overview;
pub mod peer_service;
pub(crate) mod policies;
pub(crate) mod recovery;
pub(crate) mod registers;
pub mod replica;
pub mod ring;
pub mod roster;
pub mod secrets;
pub mod starting;
pub mod tombstones;
pub(crate) mod turns;
pub mod worker;
