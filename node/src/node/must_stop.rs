//! Why a node stops by itself.

use std::net::SocketAddr;

/// Why a node stops by itself. Its data folder may hold writes that no other node has.
#[derive(Debug, thiserror::Error)]
pub enum MustStop {
    /// Another live process has its name, and started first.
    #[error(
        "a live process at {other} is {name} too, and started first, so this node stops. Its data \
         folder {folder} may hold writes that no other node has: keep it until you know that nothing \
         is missing"
    )]
    NameLost {
        /// Name of the node.
        name: String,
        /// Gossip address of the other process.
        other: SocketAddr,
        /// The data folder.
        folder: String,
    },
    /// An operator has given it up while it was away.
    #[error(
        "the other nodes have given {name} up with --lost, or have removed it and begun a \
         new era without it, so this node stops. Its data folder {folder} may have the only copies \
         of some keys: keep it until you know that nothing is missing. To use the machine again, \
         start it with an empty folder"
    )]
    GivenUp {
        /// Name of the node.
        name: String,
        /// The data folder.
        folder: String,
    },
}
