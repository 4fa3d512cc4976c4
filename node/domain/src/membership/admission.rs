//! Decides by the [cluster id](super::cluster_id) whose gossip and connections this node takes.
//!
//! | this node | the sender | is taken |
//! |---|---|---|
//! | has an id, or none | has the same | yes |
//! | has an id | has another | no. It is a *stranger*, and both exchange notices |
//! | has an id | has none yet | if its process is known. It gets a notice, to adopt the id |
//! | has none | has an id | if its process is known, and then the id is too |
//!
//! A notice may make this node [take the sender's id](super::joining).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use rand::Rng;

use super::cluster_id::ClusterId;
use super::joining::Choice;
use super::wire::{Header, Message};
use super::{DropReason, Effects, Machine, MemberInfo};
use crate::causality::NodeId;
use crate::event;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

const STRANGERS_MAX: usize = 64;
/// Intervals after its last datagram for which a stranger is reported.
const STRANGER_INTERVALS: u32 = 20;

/// A node of another cluster of the same name.
#[derive(Clone, Debug)]
pub struct Stranger {
    /// Where its datagrams come from.
    pub address: SocketAddr,
    /// Its name. Empty: unknown.
    pub name: Arc<str>,
    /// The id of its cluster.
    pub id: ClusterId,
    /// The id in its configuration.
    pub configured: Option<ClusterId>,
    /// This node's seeds lead to its cluster.
    pub(super) shares_seeds: bool,
    /// It has sent a notice as a member. A process that starts may still take another id.
    pub(super) votes: bool,
    process: u64,
    heard_at: Instant,
}

/// A datagram that was decoded, and is not admitted yet.
#[derive(Clone, Copy)]
pub(super) struct Incoming<'a> {
    pub(super) from: SocketAddr,
    pub(super) header: &'a Header,
    pub(super) message: &'a Message,
}

#[derive(Default)]
pub(super) struct Admission {
    strangers: BTreeMap<SocketAddr, Stranger>,
}

impl Machine {
    /// The nodes of other clusters that were refused lately.
    pub fn strangers(&self, now: Instant) -> impl Iterator<Item = &Stranger> {
        let kept_for = self.options.interval * STRANGER_INTERVALS;
        let all = self.admission.strangers.values();
        all.filter(move |one| now <= one.heard_at + kept_for && Some(one.id) != self.cluster_id())
    }

    /// True if a connection with this process may go on, although only one side has an id.
    pub fn vouches_for(&self, name: &str, folder: NodeId, process: u64) -> bool {
        let is_same = |known: &MemberInfo| known.process == process || known.node == folder;
        self.info(name).is_some_and(is_same)
    }

    /// True if the datagram is to be taken.
    pub(super) fn admit(
        &mut self,
        incoming: Incoming<'_>,
        now: Instant,
        rng: &mut impl Rng,
        out: &mut Effects,
    ) -> bool {
        let Incoming { from, header, message } = incoming;
        let is_known = || self.namesake(header).is_some_and(|info| info.process == header.process);
        let is_taken = match (self.cluster_id(), header.cluster_id) {
            (None, None) => true,
            (Some(own), Some(theirs)) if own == theirs || mutant("cluster-id-is-ignored") => true,
            (Some(_), Some(theirs)) => self.admit_other_id(theirs, incoming, now, rng, out),
            (Some(_), None) => {
                let is_known = is_known();
                self.send_notice(incoming, out);
                is_known
            }
            (None, Some(theirs)) if is_known() => {
                self.set_cluster_id(theirs);
                true
            }
            (None, Some(theirs)) => {
                if let Message::Notice(notice) = message {
                    match self.consider_first_id(theirs, incoming, notice, now) {
                        Choice::Join => self.adopt(theirs, from, now, rng, out),
                        Choice::Wait => {}
                        Choice::Refuse => self.note_stranger(theirs, incoming, now, out),
                    }
                } else if matches!(message, Message::Summary(_) | Message::Ping { .. }) {
                    // It responds with a notice.
                    self.send(from, &Message::Ping { origin: self.own_hash }, out);
                }
                false
            }
        };
        if is_taken {
            self.admission.strangers.remove(&canonical(from));
        }
        is_taken
    }

    /// True if this node takes the id `theirs`, and so the datagram.
    fn admit_other_id(
        &mut self,
        theirs: ClusterId,
        incoming: Incoming<'_>,
        now: Instant,
        rng: &mut impl Rng,
        out: &mut Effects,
    ) -> bool {
        let Incoming { from, header, message } = incoming;
        let mut follows = self.pending_id() == Some(theirs) && self.is_member_process(header);
        if !follows {
            self.note_stranger(theirs, incoming, now, out);
            self.send_notice(incoming, out);
            if let Message::Notice(notice) = message {
                self.detect_copy(theirs, notice, now);
                follows = self.should_follow(theirs, header, notice, now);
            } else if !matches!(message, Message::Ping { .. }) {
                // It responds with its own notice.
                self.send(from, &Message::Ping { origin: self.own_hash }, out);
            }
        }
        if follows {
            self.adopt(theirs, from, now, rng, out);
        }
        follows
    }

    /// True if this process has heard of the sender's process as a member. One that is only
    /// remembered does not count: a copy of the directory remembers it too.
    pub(super) fn is_member_process(&self, header: &Header) -> bool {
        let Some(entry) = self.members.get(header.sender) else { return false };
        header.announced
            && entry.record.info.process == header.process
            && entry.record.version.incarnation > 0
    }

    /// The member with the sender's name, which may be this one.
    fn namesake(&self, header: &Header) -> Option<&MemberInfo> {
        if header.sender == self.own_hash {
            return Some(&self.own.info);
        }
        Some(&self.members.get(header.sender)?.record.info)
    }

    fn note_stranger(
        &mut self,
        id: ClusterId,
        incoming: Incoming<'_>,
        now: Instant,
        out: &mut Effects,
    ) {
        let Incoming { from, header, message } = incoming;
        event::StrangerRefused.note();
        self.note_dropped(DropReason::OtherCluster, out);
        let address = canonical(from);
        let process = header.process;
        let before = self.admission.strangers.remove(&address);
        let mut stranger = match before.filter(|one| (one.process, one.id) == (process, id)) {
            Some(before) => Stranger { heard_at: now, ..before },
            None => Stranger {
                address,
                name: self.namesake(header).map(|info| info.name.clone()).unwrap_or_default(),
                id,
                configured: None,
                shares_seeds: false,
                votes: false,
                process,
                heard_at: now,
            },
        };
        if let Message::Notice(notice) = message {
            stranger.name = notice.name.clone();
            stranger.configured = notice.configured();
            stranger.shares_seeds = self.seeds_lead_to(notice);
            stranger.votes = header.announced;
        }
        let strangers = &mut self.admission.strangers;
        if strangers.len() >= STRANGERS_MAX {
            let oldest = strangers.values().map(|one| one.heard_at).min();
            strangers.retain(|_, one| Some(one.heard_at) != oldest);
        }
        strangers.insert(address, stranger);
    }

    /// Tells the sender which cluster this is. A notice gets no response.
    fn send_notice(&mut self, incoming: Incoming<'_>, out: &mut Effects) {
        let Incoming { from, header, message } = incoming;
        if matches!(message, Message::Notice(_)) {
            return;
        }
        let mut notice = self.notice_for(header.sender, canonical(from));
        notice.answers_summary = matches!(message, Message::Summary(_));
        self.send(from, &Message::Notice(notice), out);
    }
}

/// A socket for both IP versions shows an IPv4 sender as an IPv6 one.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
