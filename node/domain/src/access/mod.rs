//! Who may do what: the secret of a cluster, and the access tokens that it signs.
//!
//! ```text
//! secret file ──> Secrets ──┬─> gossip_key()       datagrams between members
//!                           ├─> authority_seed()   certificates
//!                           └─> token_key()        access tokens
//! ```
//!
//! All nodes have the same secret file. So each node checks a request alone, without asking others.

pub mod rights;
pub mod secret;
pub mod token;
