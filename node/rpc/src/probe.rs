//! Finds out what runs at an address from which no gossip comes, for a message to the operator.
//!
//! It connects once and sends a hello to a member without a name. Every node refuses that hello,
//! and the refusal says which node it is.

use std::net::SocketAddr;
use std::time::Duration;

use super::frame::FrameReader;
use super::identity::LocalInfo;
use super::introduction::{self, HANDSHAKE_BYTES_MAX, HandshakeError, HandshakeRefusal};
use crate::tls::Stream;
use starling_runtime::net::TcpStream;
use starling_runtime::time;

/// Limit for connecting, and for the answer.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Says why there is no gossip with `address`, in words that follow the address in a message.
pub async fn probe(local: &LocalInfo, address: SocketAddr) -> String {
    let stream = match time::timeout(TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return format!("nothing answers there: {error}"),
        Err(_) => return format!("nothing answers there within {} s", TIMEOUT.as_secs()),
    };
    let mut frames = FrameReader::new(HANDSHAKE_BYTES_MAX);
    let called = async {
        let mut stream = match local.tls() {
            Some(tls) => tls.connect(stream, None).await?,
            None => Stream::plain(stream),
        };
        introduction::call(&mut stream, &mut frames, local, "", address).await
    };
    let refusal = match time::timeout(TIMEOUT, called).await {
        Ok(Err(HandshakeError::Refused(refusal))) => refusal,
        Ok(Err(HandshakeError::Io(error))) if local.tls().is_some() => {
            return format!("no encrypted connection is possible: {error}");
        }
        Ok(Err(HandshakeError::Io(_) | HandshakeError::Closed)) => {
            return "what is there ends the connection: is it a node with a `secret_file`? This one \
                    has none"
                .to_owned();
        }
        Ok(Err(error)) => return format!("a program that is no node is there: {error}"),
        Ok(Ok(_)) | Err(_) => return "a process is there that does not serve yet".to_owned(),
    };
    match refusal {
        HandshakeRefusal::OtherCluster { cluster } => format!(
            "a node of cluster {cluster:?} is there, and this one is of {:?}",
            local.cluster()
        ),
        HandshakeRefusal::OtherMember { name } => format!(
            "node {name} is there and does not hear this one: has it another secret_file, or is \
             UDP blocked?"
        ),
        other @ (HandshakeRefusal::OtherVersion { .. }
        | HandshakeRefusal::OtherPolicies
        | HandshakeRefusal::UnknownMember
        | HandshakeRefusal::TooManyConnections
        | HandshakeRefusal::Stopping
        | HandshakeRefusal::Malformed
        | HandshakeRefusal::OlderCopy
        | HandshakeRefusal::OtherCertificate) => {
            format!("a node is there that refuses this one: {other}")
        }
    }
}
