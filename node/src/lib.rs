//! Starling: a Dynamo-style key-value store. `node/docs/consistency.md` has its guarantees.
//!
//! The modules form floors, and imports only go down. Those of floors 0 to 2, except
//! `config`, are crates of their own. `tests/tidy.rs` checks the others:
//!
//! | floor | modules | contents |
//! |---|---|---|
//! | 5 | [`cli`], [`node`], [`largest_object`] | commands, assembly of a node, room for objects |
//! | 4 | [`http`], [`client`] | routes, status codes, headers; the client |
//! | 3 | [`service`] | coordinator, replica and other tasks that use floors 1 and 2 |
//! | 2 | [`storage`], [`rpc`], [`tls`] | storage engine; messages between nodes; encryption |
//! | 1 | [`domain`], [`config`] | pure values and decisions |
//! | 0 | [`runtime`], [`cryptography`] | the real or the simulated world; ciphers, signatures |
#![forbid(unsafe_code)]

#[cfg(not(madsim))]
pub mod cli;
pub mod client;
pub mod config;
pub mod http;
pub mod largest_object;
pub mod logging;
pub mod node;
pub mod service;

pub use starling_cryptography as cryptography;
pub use starling_domain as domain;
pub use starling_rpc as rpc;
pub use starling_rpc::tls;
pub use starling_runtime as runtime;
pub use starling_storage as storage;
