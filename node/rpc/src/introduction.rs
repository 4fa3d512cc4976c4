//! The first two frames of a connection: both sides introduce themselves, and may refuse.
//!
//! ```text
//! caller                                   called
//!   | -- Hello   cluster, name, …, "to n2" --> |   same cluster? really n2? a member?
//!   | <-- Welcome  cluster, name, … ---------- |   or Refused, with the reason, and the end
//!   | -- Request …                             |
//! ```
//!
//! So a wrong address in a configuration file, a node of another cluster on a reused address, or a
//! node of another version shows on both sides before the first request.
//!
//! A peer that is older than the [last release](FormatLevel::OLDEST) is refused.
//!
//! Nodes with different conflict policies must not exchange data: one would drop values that the
//! other keeps, and between them a key could lose every value. The module `terms` says when they
//! refuse each other.
//!
//! What it does not do: authenticate. [`tls`](crate::tls) does, if the cluster has a secret.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::BufMut;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::frame::{self, FrameError, FrameReader, Kind, VERSION};
use super::identity::{LocalInfo, PeerInfo, Sighting};
use starling_domain::causality::NodeId;
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::formats::FormatLevel;
use starling_domain::membership::ClusterId;
use starling_runtime::mutant;

/// The longest cluster or member name, in bytes.
pub const NAME_BYTES_MAX: usize = 255;
/// The longest frame of a handshake, in bytes. It bounds the memory that an unknown caller can use.
pub(super) const HANDSHAKE_BYTES_MAX: usize = 2048;

/// What a welcome has in the field `to`. Release 0.1.2 sends no watches to a peer without it.
const KNOWS_WATCH: &str = "+watch";

/// The identity that each side sends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Introduction {
    /// The cluster's name.
    pub cluster: String,
    /// The sender's member name.
    pub name: String,
    /// The member name that the sender expects on the other side. A welcome has a constant here.
    pub to: String,
    /// The sender's id, generation and random number.
    pub sighting: Sighting,
    /// The newest process of the receiver that the sender has seen; `None`: none.
    pub saw_you: Option<Sighting>,
    /// The [digest](starling_domain::policy::Policies::digest) of the sender's conflict policies.
    pub policies: u64,
}

/// Why a node refuses a caller. The caller tries again later, since configurations get fixed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeRefusal {
    /// The called node belongs to another cluster.
    #[error("it belongs to cluster \"{cluster}\": check the addresses and cluster names")]
    OtherCluster {
        /// The called node's cluster.
        cluster: String,
    },
    /// The called node speaks another version of the protocol.
    #[error("it speaks protocol version {speaks}: run one version on all nodes")]
    OtherVersion {
        /// The called node's version.
        speaks: u8,
    },
    /// The called node is another member.
    #[error("it is member \"{name}\": check the members' addresses")]
    OtherMember {
        /// The called node's name.
        name: String,
    },
    /// The called node prunes contexts differently.
    #[error("its conflict rules differ: set `limits.vector_*` alike")]
    OtherPolicies,
    /// The called node knows no member of the caller's name.
    #[error("it knows no member of this name: add it to its configuration")]
    UnknownMember,
    /// The called node has as many connections as it may.
    #[error("it has no connections left")]
    TooManyConnections,
    /// The called node is stopping.
    #[error("it is stopping")]
    Stopping,
    /// The hello could not be read.
    #[error("it could not read the hello")]
    Malformed,
    /// The caller runs on an older copy of the data folder of a live process of its name. The copy
    /// may hold values whose tombstones were collected since.
    #[error("it hears a live process of this name whose data folder is newer: stop one of the two")]
    OlderCopy,
    /// The caller's certificate is that of another member.
    #[error("its certificate is that of another member: give each node its own name")]
    OtherCertificate,
}

/// Why a handshake failed. The connection is closed; nothing was asked for on it.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The stream failed.
    #[error("handshake failed: {0}")]
    Io(#[from] io::Error),
    /// The caller does not encrypt, and this node has a secret.
    #[error("a caller does not encrypt: set `secret_file` alike on all nodes")]
    NotEncrypted,
    /// The other side closed the connection without an answer.
    #[error("connection was closed during the handshake")]
    Closed,
    /// The other side sent no frame.
    #[error("handshake failed: {0}")]
    Frame(#[from] FrameError),
    /// The other side sent a frame that makes no sense.
    #[error("handshake failed: {0}")]
    Decode(#[from] DecodeError),
    /// A frame came that does not belong to a handshake.
    #[error("handshake failed: a {0:?} frame came instead")]
    Unexpected(Kind),
    /// The other side refused this node.
    #[error("refused by the peer: {0}")]
    Refused(HandshakeRefusal),
    /// The other side is too old for a rolling upgrade to this release.
    #[error(
        "member \"{name}\" runs a release before {release}: upgrade the whole cluster to {release} first",
        release = FormatLevel::OLDEST_RELEASE
    )]
    OldRelease {
        /// The member name that it sent.
        name: String,
    },
    /// This node refused the other side.
    #[error("refused member \"{name}\" of cluster \"{cluster}\", with the reason: {refusal}")]
    CallerRefused {
        /// The member name that it sent.
        name: String,
        /// The cluster name that it sent.
        cluster: String,
        /// The reason that it got.
        refusal: HandshakeRefusal,
    },
}

/// Shakes hands as the caller: introduces `local` to member `to` and waits for the welcome.
pub(super) async fn call<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    frames: &mut FrameReader,
    local: &LocalInfo,
    to: &str,
    addr: SocketAddr,
) -> Result<PeerInfo, HandshakeError> {
    let newest = |seen: Sighting| local.newest_of(seen.node);
    let hello = introduction(local, to, local.last_seen(to).and_then(newest));
    let id = cluster_id(local);
    send(stream, Kind::Hello, |out| hello.encode_with(id, out)).await?;
    let (kind, payload) = receive(stream, frames).await?;
    match kind {
        Kind::Welcome => {}
        Kind::Refused => {
            return Err(HandshakeError::Refused(HandshakeRefusal::decode(&payload)?));
        }
        Kind::Hello | Kind::Request | Kind::Reply | Kind::Goodbye | Kind::Notice => {
            return Err(HandshakeError::Unexpected(kind));
        }
    }
    let (other, their_id) = Introduction::decode_with_id(&payload)?;
    if other.is_too_old() {
        return Err(HandshakeError::OldRelease { name: other.name });
    }
    let refusal = if other.cluster != local.cluster() {
        HandshakeRefusal::OtherCluster { cluster: other.cluster }
    } else if other.name != to {
        HandshakeRefusal::OtherMember { name: other.name }
    } else if let Some(refusal) = refusal_by_id(local, &other, their_id, their_id) {
        refusal
    } else if !local.terms().accepts(local.policies(), other.policies) {
        HandshakeRefusal::OtherPolicies
    } else {
        let peer = met(local, other, addr);
        // Only the welcome tells which folder the peer has. The next hello can warn it.
        let warning = newest(peer.sighting).filter(|seen| seen.outdates(&peer.sighting));
        if local.is_warned(peer.saw_us) || (warning.is_some() && warning != hello.saw_you) {
            return Err(older_folder());
        }
        return Ok(peer);
    };
    Err(HandshakeError::Refused(refusal))
}

/// Shakes hands as the called side: reads the hello and answers it. `admit` accepts the caller, or
/// says why not.
pub(super) async fn answer<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    frames: &mut FrameReader,
    local: &LocalInfo,
    addr: SocketAddr,
    admit: impl FnOnce(&str, &Sighting) -> Result<(), HandshakeRefusal>,
) -> Result<PeerInfo, HandshakeError> {
    let hello = match receive(stream, frames).await {
        Ok((Kind::Hello, payload)) => {
            Introduction::decode_with_id(&payload).map_err(HandshakeError::from)
        }
        Ok((kind, _)) => Err(HandshakeError::Unexpected(kind)),
        Err(error) => Err(error),
    };
    let (other, their_id) = match hello {
        Ok(other) => other,
        Err(error @ (HandshakeError::Io(_) | HandshakeError::Closed)) => return Err(error),
        Err(error) => {
            let refusal = if matches!(error, HandshakeError::Frame(FrameError::Version(_))) {
                HandshakeRefusal::OtherVersion { speaks: VERSION }
            } else {
                HandshakeRefusal::Malformed
            };
            refuse(stream, &refusal).await?;
            return Err(error);
        }
    };
    if other.is_too_old() {
        // It can read no better reason.
        refuse(stream, &HandshakeRefusal::OtherVersion { speaks: VERSION }).await?;
        return Err(HandshakeError::OldRelease { name: other.name });
    }
    let own_id = cluster_id(local);
    let refusal = if other.cluster != local.cluster() {
        Some(HandshakeRefusal::OtherCluster { cluster: local.cluster().to_owned() })
    } else if other.to != local.name() {
        Some(HandshakeRefusal::OtherMember { name: local.name().to_owned() })
    } else if let Some(refusal) = refusal_by_id(local, &other, their_id, own_id) {
        Some(refusal)
    } else {
        admit(&other.name, &other.sighting).err()
    };
    if let Some(refusal) = refusal {
        refuse(stream, &refusal).await?;
        let Introduction { name, cluster, .. } = other;
        return Err(HandshakeError::CallerRefused { name, cluster, refusal });
    }
    if local.is_warned(other.saw_you) {
        return Err(older_folder());
    }
    local.terms().note(&other.name, other.policies != local.policies());
    let mut welcome = introduction(local, KNOWS_WATCH, local.newest_of(other.sighting.node));
    welcome.policies = local.terms().welcome(local.policies(), other.policies);
    send(stream, Kind::Welcome, |out| welcome.encode_with(own_id, out)).await?;
    Ok(met(local, other, addr))
}

fn cluster_id(local: &LocalInfo) -> Option<ClusterId> {
    local.directory.as_ref()?.cluster_id()
}

/// Why `other`, which has sent the id `theirs`, is refused. A refusal names the `called` side's id.
fn refusal_by_id(
    local: &LocalInfo,
    other: &Introduction,
    theirs: Option<ClusterId>,
    called: Option<ClusterId>,
) -> Option<HandshakeRefusal> {
    let members = local.directory.as_ref()?;
    let own = members.cluster_id();
    if own == theirs
        || mutant("cluster-id-is-ignored")
        || mutant("handshake-ignores-the-cluster-id")
    {
        None
    } else if let (Some(_), Some(_), Some(id)) = (own, theirs, called) {
        Some(HandshakeRefusal::OtherCluster { cluster: format!("{} (id {id})", local.cluster()) })
    } else {
        // Gossip is about to bring the id, if both are of one cluster.
        let is_member = members.vouches_for(&other.name, &other.sighting);
        (!is_member).then_some(HandshakeRefusal::UnknownMember)
    }
}

fn older_folder() -> HandshakeError {
    io::Error::other("one side runs on an older copy of its data folder: trying again").into()
}

fn introduction(local: &LocalInfo, to: &str, saw_you: Option<Sighting>) -> Introduction {
    Introduction {
        cluster: local.cluster().to_owned(),
        name: local.name().to_owned(),
        to: to.to_owned(),
        sighting: local.sighting(),
        saw_you,
        policies: local.policies(),
    }
}

fn met(local: &LocalInfo, other: Introduction, addr: SocketAddr) -> PeerInfo {
    local.meet(&other.name, other.sighting);
    let Introduction { name, sighting, saw_you, .. } = other;
    PeerInfo { name: Arc::from(name), sighting, addr, saw_us: saw_you }
}

async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    kind: Kind,
    payload: impl FnOnce(&mut Vec<u8>),
) -> Result<(), HandshakeError> {
    let mut out = Vec::new();
    frame::encode(kind, HANDSHAKE_BYTES_MAX, &mut out, payload)?;
    stream.write_all(&out).await?;
    Ok(stream.flush().await?)
}

/// Sends the reason to the other side, and ends the stream.
pub(super) async fn refuse(
    stream: &mut (impl AsyncWrite + Unpin),
    refusal: &HandshakeRefusal,
) -> Result<(), HandshakeError> {
    send(stream, Kind::Refused, |out| refusal.encode(out)).await?;
    Ok(stream.shutdown().await?)
}

async fn receive(
    stream: &mut (impl AsyncRead + Unpin),
    frames: &mut FrameReader,
) -> Result<(Kind, Vec<u8>), HandshakeError> {
    loop {
        if let Some(frame) = frames.next_frame()? {
            return Ok((frame.kind, frame.payload.to_vec()));
        }
        if frames.fill(stream).await? == 0 {
            return Err(HandshakeError::Closed);
        }
    }
}

impl Introduction {
    fn is_too_old(&self) -> bool {
        FormatLevel::of_nonce(self.sighting.process) < FormatLevel::OLDEST
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        for name in [&self.cluster, &self.name, &self.to] {
            out.put_block(name.as_bytes());
        }
        encode_sighting(&self.sighting, out);
        match &self.saw_you {
            None => out.put_u8(0),
            Some(seen) => {
                out.put_u8(1);
                encode_sighting(seen, out);
            }
        }
        out.put_u64(self.policies);
    }

    fn encode_with(&self, id: Option<ClusterId>, out: &mut Vec<u8>) {
        self.encode(out);
        if let Some(id) = id {
            out.put_u64(id.0);
        }
    }

    #[cfg(any(test, fuzzing))]
    pub(super) fn decode(payload: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self::decode_with_id(payload)?.0)
    }

    fn decode_with_id(payload: &[u8]) -> Result<(Self, Option<ClusterId>), DecodeError> {
        let mut from = Decoder::new(payload);
        let cluster = name(&mut from, "cluster name")?;
        let sender = name(&mut from, "member name")?;
        let to = name(&mut from, "name of the called member")?;
        let sighting = decode_sighting(&mut from)?;
        let saw_you = match from.u8("sighting")? {
            0 => None,
            1 => Some(decode_sighting(&mut from)?),
            _ => return Err(DecodeError::Invalid("sighting")),
        };
        let policies = from.u64("policies")?;
        let id = if from.remaining() > 0 { Some(ClusterId(from.u64("cluster id")?)) } else { None };
        from.finish()?;
        Ok((Self { cluster, name: sender, to, sighting, saw_you, policies }, id))
    }
}

impl HandshakeRefusal {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            HandshakeRefusal::OtherCluster { cluster } => {
                out.put_u8(0);
                out.put_block(cluster.as_bytes());
            }
            HandshakeRefusal::OtherVersion { speaks } => out.put_slice(&[1, *speaks]),
            HandshakeRefusal::OtherMember { name } => {
                out.put_u8(2);
                out.put_block(name.as_bytes());
            }
            HandshakeRefusal::UnknownMember => out.put_u8(3),
            HandshakeRefusal::TooManyConnections => out.put_u8(4),
            HandshakeRefusal::Stopping => out.put_u8(5),
            HandshakeRefusal::Malformed => out.put_u8(6),
            HandshakeRefusal::OtherPolicies => out.put_u8(7),
            HandshakeRefusal::OlderCopy => out.put_u8(8),
            HandshakeRefusal::OtherCertificate => out.put_u8(9),
        }
    }

    pub(super) fn decode(payload: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(payload);
        let refusal = match from.u8("refusal")? {
            0 => Self::OtherCluster { cluster: name(&mut from, "cluster name")? },
            1 => Self::OtherVersion { speaks: from.u8("version")? },
            2 => Self::OtherMember { name: name(&mut from, "member name")? },
            3 => Self::UnknownMember,
            4 => Self::TooManyConnections,
            5 => Self::Stopping,
            6 => Self::Malformed,
            7 => Self::OtherPolicies,
            8 => Self::OlderCopy,
            9 => Self::OtherCertificate,
            _ => return Err(DecodeError::Invalid("refusal")),
        };
        from.finish()?;
        Ok(refusal)
    }
}

fn name(from: &mut Decoder<'_>, what: &'static str) -> Result<String, DecodeError> {
    let name = from.str(what)?;
    // Names are logged, so they hold no line breaks and no terminal codes.
    if name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
        return Err(DecodeError::Invalid(what));
    }
    Ok(name.to_owned())
}

fn encode_sighting(seen: &Sighting, out: &mut Vec<u8>) {
    out.put_u64(seen.node.0);
    out.put_varint(seen.generation);
    out.put_u64(seen.process);
}

fn decode_sighting(from: &mut Decoder<'_>) -> Result<Sighting, DecodeError> {
    let node = NodeId(from.u64("node id")?);
    let generation = from.varint("generation")?;
    Ok(Sighting { node, generation, process: from.u64("process nonce")? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|b| format!("{b:02x}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn introduction_has_a_known_encoding() {
        let sighting = Sighting { node: NodeId(0xaa), generation: 300, process: 0xbb };
        let saw_you = Some(Sighting { node: NodeId(0xcc), generation: 2, process: 0xdd });
        let text = |s: &str| s.to_owned();
        let hello = Introduction {
            cluster: text("c"),
            name: text("n1"),
            to: text("n2"),
            sighting,
            saw_you,
            policies: 0xee,
        };
        let mut out = Vec::new();
        hello.encode(&mut out);
        assert_eq!(Introduction::decode(&out), Ok(hello));
        // "c", "n1", "n2", the sender's sighting (node id, generation, random number), 01 for
        // "seen", the receiver's sighting, the policies.
        let lines: Vec<String> = out.chunks(24).map(hex).collect();
        insta::assert_snapshot!(lines.join("\n"), @r#"
        01 63 02 6e 31 02 6e 32 00 00 00 00 00 00 00 aa ac 02 00 00 00 00 00 00
        00 bb 01 00 00 00 00 00 00 00 cc 02 00 00 00 00 00 00 00 dd 00 00 00 00
        00 00 00 ee
        "#);
    }

    #[test]
    fn each_refusal_has_a_known_encoding() {
        let text = |s: &str| s.to_owned();
        let all = [
            HandshakeRefusal::OtherCluster { cluster: text("b") },
            HandshakeRefusal::OtherVersion { speaks: 1 },
            HandshakeRefusal::OtherMember { name: text("n3") },
            HandshakeRefusal::UnknownMember,
            HandshakeRefusal::TooManyConnections,
            HandshakeRefusal::Stopping,
            HandshakeRefusal::Malformed,
            HandshakeRefusal::OtherPolicies,
        ];
        let mut lines = Vec::new();
        for refusal in all {
            let mut out = Vec::new();
            refusal.encode(&mut out);
            lines.push(format!("{:8} {refusal}", hex(&out)));
            assert_eq!(HandshakeRefusal::decode(&out), Ok(refusal));
        }
        insta::assert_snapshot!(lines.join("\n"), @r#"
        00 01 62 it belongs to cluster "b": check the addresses and cluster names
        01 01    it speaks protocol version 1: run one version on all nodes
        02 02 6e 33 it is member "n3": check the members' addresses
        03       it knows no member of this name: add it to its configuration
        04       it has no connections left
        05       it is stopping
        06       it could not read the hello
        07       its conflict rules differ: set `limits.vector_*` alike
        "#);
    }

    #[test]
    fn names_with_control_characters_are_refused() {
        let mut out = Vec::new();
        HandshakeRefusal::OtherMember { name: "a\nb".to_owned() }.encode(&mut out);
        assert_eq!(HandshakeRefusal::decode(&out), Err(DecodeError::Invalid("member name")));
    }

    proptest! {
        #[test]
        fn random_bytes_are_refused_without_a_panic(bytes: Vec<u8>) {
            let _ = Introduction::decode(&bytes);
            let _ = HandshakeRefusal::decode(&bytes);
        }
    }
}
