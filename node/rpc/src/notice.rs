//! Notices: each side of a connection tells how far its log has come, and which ring it has.
//!
//! A notice goes before the first request or reply, and before the next one after each change.
//! Pings count, so an idle peer is up to date within a second.
//!
//! A disk image of a running node has the generation that its peers know, and looks like a crash.
//! Only its log is too short:
//!
//! ```text
//! n1                                            n2
//!   ── opened at batch 80, reached 100 ───────▶ remembers 100
//! returns on an image from batch 90
//!   ── opened at batch 90 ────────────────────▶ another process had reached 100
//!   ◀───────────────── you are an older copy ──
//! recovers
//!   ── my directory was old, reached 95 ──────▶ remembers 95
//! ```
//!
//! Invariant: only durable batches are told, so no crash makes an intact directory look old.
//!
//! What it does not do: act. The node [recovers](LocalInfo::outdated), and follows the
//! [rings](super::identity::Directory::note_ring) of its peers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::BufMut;

use super::frame::{self, Kind};
use super::identity::{LocalInfo, PeerInfo, REMEMBERED_MAX};
use super::lock;
use starling_domain::causality::NodeId;
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::formats::FormatLevel;
use starling_domain::ring::{RingName, RingNumber};
use starling_runtime::mutant;

/// A notice has a byte of flags, three varints and a digest.
const NOTICE_BYTES_MAX: usize = 1 + 3 * 10 + 8;

/// How far one process has come in the log of its directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reached {
    /// The process's random number.
    pub process: u64,
    /// Its last durable batch.
    pub batch: u64,
}

/// What the notices of this process say, and what it remembers of those of its peers.
#[derive(Debug, Default)]
pub struct Notices {
    reached: Arc<AtomicU64>,
    own: Mutex<Own>,
    /// Rises with each change of `own`, so that a call needs no lock to see that there is none.
    changes: AtomicU64,
    /// By the id of the directory.
    peers: Mutex<BTreeMap<NodeId, Reached>>,
}

/// The part of a notice that rarely changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Own {
    /// The last batch of the log when the process began. `None`: the node has acted on the evidence
    /// that its directory is old, or has no log.
    opened_at: Option<u64>,
    ring: RingName,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Notice {
    /// `None`: as in the last notice on this connection.
    own: Option<Own>,
    reached: u64,
    /// True if the sender knows that the receiver runs on an older copy of its directory.
    is_receiver_old: bool,
}

/// The notices of one side of one connection.
#[derive(Debug, Default)]
pub(super) struct Notifier {
    /// False if the peer is of a release without notices.
    is_understood: bool,
    /// The batch and the count of changes in the last notice. `None`: one is due anyway.
    told: Option<(u64, u64)>,
    is_peer_old: bool,
    /// What the peer has last told of itself.
    heard: Own,
}

impl Notices {
    /// The notices of a process whose log was `opened_at` one batch, and has `reached` another.
    pub fn of_log(opened_at: u64, reached: Arc<AtomicU64>) -> Self {
        let own = Own { opened_at: Some(opened_at), ring: RingName::default() };
        Self { reached, own: Mutex::new(own), ..Self::default() }
    }

    /// Names `ring` from now on.
    pub fn set_ring(&self, ring: RingName) {
        lock(&self.own).ring = ring;
        self.changes.fetch_add(1, Ordering::AcqRel);
    }

    /// Tells peers that this process knows the age of its directory.
    pub fn acknowledge_age(&self) {
        lock(&self.own).opened_at = None;
        self.changes.fetch_add(1, Ordering::AcqRel);
    }

    /// How far the logs of peers have come, by the ids of their directories.
    pub fn of_peers(&self) -> BTreeMap<NodeId, Reached> {
        lock(&self.peers).clone()
    }

    /// Takes what an earlier process of this node knew [of its peers](Self::of_peers).
    pub fn recall(&self, saved: BTreeMap<NodeId, Reached>) {
        *lock(&self.peers) = saved;
    }

    /// Remembers the log of `peer`. True if it is shorter than it was: then the evidence stays.
    fn is_older_copy(&self, peer: &PeerInfo, opened_at: Option<u64>, reached: u64) -> bool {
        let node = peer.sighting.node;
        let process = peer.sighting.process;
        let mut peers = lock(&self.peers);
        if let Some(known) = peers.get(&node)
            && let Some(opened_at) = opened_at
            && known.process != process
            && known.batch > opened_at
            && !mutant("short-log-is-no-evidence")
        {
            return true;
        }
        if reached == 0 {
            peers.remove(&node);
        } else {
            peers.insert(node, Reached { process, batch: reached });
        }
        if peers.len() > REMEMBERED_MAX {
            peers.pop_first();
        }
        false
    }
}

impl Notifier {
    /// The state at the beginning of a connection with `peer`.
    pub(super) fn new(peer: &PeerInfo) -> Self {
        let level = FormatLevel::of_nonce(peer.sighting.process);
        Self { is_understood: level >= FormatLevel::NOTICES, ..Self::default() }
    }

    /// Appends a notice to `frames`, if there is news.
    pub(super) fn append_news(&mut self, local: &LocalInfo, frames: &mut Vec<u8>) {
        let notices = local.notices();
        let reached = notices.reached.load(Ordering::Acquire);
        let changes = notices.changes.load(Ordering::Acquire);
        if !self.is_understood || self.told == Some((reached, changes)) {
            return;
        }
        // Most notices tell only of a batch.
        let is_own_known = self.told.is_some_and(|(_, told)| told == changes);
        let own = if is_own_known { None } else { Some(*lock(&notices.own)) };
        self.told = Some((reached, changes));
        let notice = Notice { own, reached, is_receiver_old: self.is_peer_old };
        let encoded =
            frame::encode(Kind::Notice, NOTICE_BYTES_MAX, frames, |out| notice.encode(out));
        assert!(encoded.is_ok(), "a notice has at most {NOTICE_BYTES_MAX} bytes");
    }

    /// Takes a notice of `peer`. Returns the peer's ring, if that is news.
    pub(super) fn take(
        &mut self,
        local: &LocalInfo,
        peer: &PeerInfo,
        payload: &[u8],
    ) -> Result<Option<RingName>, DecodeError> {
        let notice = Notice::decode(payload)?;
        if notice.is_receiver_old {
            local.take_warning();
        }
        let ring_before = self.heard.ring;
        self.heard = notice.own.unwrap_or(self.heard);
        let is_peer_old = local.notices().is_older_copy(peer, self.heard.opened_at, notice.reached);
        if self.is_peer_old != is_peer_old {
            // The next frame brings the verdict.
            self.is_peer_old = is_peer_old;
            self.told = None;
        }
        Ok(Some(self.heard.ring).filter(|ring| *ring != ring_before))
    }
}

impl Notice {
    const RECEIVER_IS_OLD: u8 = 1;
    const HAS_OWN: u8 = 2;
    const HAS_OPENED_AT: u8 = 4;

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let mut flags = 0;
        if self.is_receiver_old {
            flags |= Self::RECEIVER_IS_OLD;
        }
        if self.own.is_some() {
            flags |= Self::HAS_OWN;
        }
        if self.own.is_some_and(|own| own.opened_at.is_some()) {
            flags |= Self::HAS_OPENED_AT;
        }
        out.put_u8(flags);
        out.put_varint(self.reached);
        let Some(Own { opened_at, ring }) = self.own else { return };
        if let Some(opened_at) = opened_at {
            out.put_varint(opened_at);
        }
        out.put_varint(ring.number.word());
        out.put_u64(ring.digest);
    }

    pub(super) fn decode(payload: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(payload);
        let flags = from.u8("flags of a notice")?;
        let has_own = flags & Self::HAS_OWN != 0;
        let mut known = Self::RECEIVER_IS_OLD | Self::HAS_OWN;
        if has_own {
            known |= Self::HAS_OPENED_AT;
        }
        if flags & !known != 0 {
            return Err(DecodeError::Invalid("flags of a notice"));
        }
        let reached = from.varint("last batch")?;
        let mut own = None;
        if has_own {
            let mut opened_at = None;
            if flags & Self::HAS_OPENED_AT != 0 {
                opened_at = Some(from.varint("first batch")?);
            }
            let number = RingNumber::of_word(from.varint("ring")?);
            let ring = RingName { number, digest: from.u64("digest of the ring")? };
            own = Some(Own { opened_at, ring });
        }
        from.finish()?;
        Ok(Self { own, reached, is_receiver_old: flags & Self::RECEIVER_IS_OLD != 0 })
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use futures_util::FutureExt;
    use proptest::prelude::*;

    use super::*;
    use crate::frame::FrameReader;

    /// A process of the directory 1 whose log was opened at one batch, and has reached another.
    fn process(number: u64, opened_at: u64, reached: u64) -> LocalInfo {
        let notices = Notices::of_log(opened_at, Arc::new(AtomicU64::new(reached)));
        let process = FormatLevel::CURRENT.nonce(number << 32);
        LocalInfo::new("c", "n1", NodeId(1), number).with_process(process).with_notices(notices)
    }

    fn as_peer(local: &LocalInfo) -> PeerInfo {
        let addr = "127.0.0.1:1".parse().unwrap();
        PeerInfo { name: local.name().into(), sighting: local.sighting(), addr, saw_us: None }
    }

    /// Sends the news of `from`. Returns whether `to` finds it old, if there were any.
    fn send(notifier: &mut Notifier, from: &LocalInfo, to: &LocalInfo) -> Option<bool> {
        let mut bytes = Vec::new();
        notifier.append_news(from, &mut bytes);
        let mut frames = FrameReader::new(NOTICE_BYTES_MAX);
        frames.push(&bytes);
        let frame = frames.next_frame().unwrap()?;
        let mut receiver = Notifier::new(&as_peer(from));
        receiver.take(to, &as_peer(from), frame.payload).unwrap();
        Some(receiver.is_peer_old)
    }

    fn is_found_old(from: &LocalInfo, witness: &LocalInfo) -> bool {
        send(&mut Notifier::new(&as_peer(witness)), from, witness).unwrap()
    }

    #[test]
    fn only_a_log_that_was_longer_in_another_process_is_old() {
        for (next, is_old) in [
            (process(2, 99, 0), true),
            (process(2, 99, 500), true),
            (process(2, 100, 0), false),
            (process(1, 80, 120), false),
        ] {
            let witness = LocalInfo::new("c", "n2", NodeId(2), 1);
            assert!(!is_found_old(&process(1, 80, 100), &witness));
            assert_eq!(is_found_old(&next, &witness), is_old, "{next:?}");
        }
    }

    #[test]
    fn evidence_stays_until_the_older_copy_has_acted_on_it() {
        let witness = LocalInfo::new("c", "n2", NodeId(2), 1);
        is_found_old(&process(1, 80, 100), &witness);
        assert!(is_found_old(&process(2, 90, 95), &witness));
        let restarted = process(3, 95, 0);
        assert!(is_found_old(&restarted, &witness));

        let mut to_the_copy = Notifier::new(&as_peer(&restarted));
        send(&mut to_the_copy, &witness, &restarted);
        assert_eq!(restarted.outdated().now_or_never(), None);
        let mut payload = Vec::new();
        let own = Some(*lock(&restarted.notices().own));
        Notice { own, reached: 0, is_receiver_old: false }.encode(&mut payload);
        to_the_copy.take(&witness, &as_peer(&restarted), &payload).unwrap();
        send(&mut to_the_copy, &witness, &restarted);
        assert_eq!(restarted.outdated().now_or_never(), Some(3));

        restarted.notices().acknowledge_age();
        assert!(!is_found_old(&restarted, &witness));
        assert!(!is_found_old(&process(4, 96, 0), &witness));
    }

    #[test]
    fn only_news_is_sent_and_only_to_peers_that_can_read_it() {
        let local = process(1, 80, 100);
        let other = LocalInfo::new("c", "n2", NodeId(2), 1);
        let mut notifier = Notifier::new(&as_peer(&other));
        assert!(send(&mut notifier, &local, &other).is_some());
        assert!(send(&mut notifier, &local, &other).is_none());
        local.notices().reached.store(101, Ordering::Release);
        assert!(send(&mut notifier, &local, &other).is_some());
        local.notices().set_ring(RingName { number: RingNumber::FIRST, digest: 7 });
        assert!(send(&mut notifier, &local, &other).is_some());

        let older = other.with_process(FormatLevel::OLDEST.nonce(1));
        assert!(send(&mut Notifier::new(&as_peer(&older)), &local, &older).is_none());
    }

    #[test]
    fn a_notice_of_a_batch_alone_keeps_the_verdict_and_the_ring() {
        let witness = LocalInfo::new("c", "n2", NodeId(2), 1);
        is_found_old(&process(1, 80, 100), &witness);
        let image = process(2, 90, 95);
        let ring = RingName { number: RingNumber::FIRST, digest: 7 };
        image.notices().set_ring(ring);
        let mut sender = Notifier::new(&as_peer(&witness));
        let mut receiver = Notifier::new(&as_peer(&image));
        for (reached, payload_bytes, news) in [(95, 12, Some(ring)), (120, 2, None)] {
            image.notices().reached.store(reached, Ordering::Release);
            let mut bytes = Vec::new();
            sender.append_news(&image, &mut bytes);
            let payload = &bytes[frame::HEADER_BYTES..];
            assert_eq!(payload.len(), payload_bytes);
            assert_eq!(receiver.take(&witness, &as_peer(&image), payload), Ok(news));
            assert!(receiver.is_peer_old);
        }
    }

    proptest! {
        #[test]
        fn a_notice_survives_its_encoding(
            opened_at: Option<u64>, reached: u64, word: u64, digest: u64, is_receiver_old: bool,
            has_own: bool,
        ) {
            let ring = RingName { number: RingNumber::of_word(word), digest };
            let notice = Notice { own: has_own.then_some(Own { opened_at, ring }), reached, is_receiver_old };
            let mut bytes = Vec::new();
            notice.encode(&mut bytes);
            prop_assert!(bytes.len() <= NOTICE_BYTES_MAX);
            prop_assert_eq!(Notice::decode(&bytes), Ok(notice));
            prop_assert!(Notice::decode(&bytes[..bytes.len() - 1]).is_err());
        }
    }
}
