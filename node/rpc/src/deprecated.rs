//! Deprecated names of release 4ed1480. `node/docs/upgrading.md` describes them.
#![doc(hidden)]

use std::sync::Arc;

use super::identity::LocalInfo;
use super::{CallError, Handler, Options, Peer, Server};
use starling_runtime::net::TcpListener;

#[deprecated = "use `rpc::introduction`"]
pub mod handshake {
    pub use crate::introduction::{HandshakeError, HandshakeRefusal, Introduction, NAME_BYTES_MAX};
}

#[doc(hidden)]
impl CallError {
    #[deprecated = "use `CallError::NotSent`"]
    pub fn was_sent(&self) -> bool {
        !matches!(self, Self::NotSent(_))
    }
}

#[doc(hidden)]
impl Peer {
    #[deprecated = "use `connect_now`"]
    pub fn hasten(&self) {
        self.connect_now();
    }
}

#[deprecated = "use `Server::serve`"]
pub async fn serve(
    listener: TcpListener,
    local: &LocalInfo,
    handler: Arc<dyn Handler>,
    options: Options,
    shutdown: impl Future<Output = ()>,
) {
    Server::new(local, handler, options).serve(listener, shutdown).await;
}
