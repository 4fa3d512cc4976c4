//! Tasks that carry out the domain's decisions, with storage and rpc.
//!
//! ```text
//!  http ──▶ coordinator ──▶ replica ──▶ storage
//!               │  ▲
//!               ▼  │ Replicate, Fetch, Write
//!              rpc ──▶ other nodes' peer_service ──▶ their replica, or their coordinator
//! ```
//!
//! A module imports only from those before it: [`base`], [`cluster`], [`replica`], [`gossip`],
//! [`repair`], [`coordinator`], [`ring`], [`status`], [`peer_service`].
//!
//! Each piece of mutable state has one owner:
//!
//! | state | owner |
//! |---|---|
//! | objects, log, node identity | [`storage`](crate::storage) |
//! | order of the writes of one key; the actor that mints dots | [`replica`] |
//! | what this node holds of each partition; hash trees | [`replica::partitions`] |
//! | the bucket policies in force | `replica::policies` |
//! | which partitions vote in linearizable buckets | [`replica`] |
//! | commands that wait for a register; ballots that go on | [`coordinator`] |
//! | connections to peers; their clocks | [`rpc`](crate::rpc) |
//! | members, heartbeats, suspicions, the cluster id | [`gossip`] |
//! | the ring and the health of its members, as requests see them | [`cluster`] |
//! | the secret file, as it was read last | [`base::secrets`] |
//! | the ring file: the ring, what this node holds of it, its vote | [`ring`] |
//! | addresses of the members, on disk | [`gossip::roster`] |
//! | progress of a start, until the node serves | [`gossip::starting`] |
//! | copies of other nodes' writes that are merged and not acked yet | `replica::acks` |
//! | hints on their way to their owners | [`repair::hints`] |
//! | times of the last exchanges | [`repair::anti_entropy`] |
//! | rounds that collect tombstones; running time | [`repair::tombstones`] |
//! | the generation of the data folder, while the node runs | [`gossip::generation`] |
//! | whether the data folder is old, and the steps of its recovery | `ring::recovery` |
//! | bytes that background work may move | [`base::governor`] |
//! | counters | [`base::metrics`] |
//! | keys with the most requests | [`coordinator::hot_keys`] |
//! | what all nodes told about themselves last | [`status::overview`] |
//!
//! All work beside serving requests is a list of [workers](base::worker). Services carry out
//! effects. They decide nothing that the domain could decide. Connections, deadlines and fan-out
//! for calls to peers are in `cluster::calls`.

pub mod base;
pub mod cluster;
pub mod coordinator;
pub mod gossip;
pub mod peer_service;
pub mod repair;
pub mod replica;
pub mod ring;
pub mod status;
