//! Decides by the [cluster id](super::cluster_id) whose gossip and connections this node takes.
//!
//! | this node | the sender | is taken |
//! |---|---|---|
//! | has an id, or none | has the same | yes |
//! | has an id | has another | no. It is a *stranger*, and gets a [`Notice`] |
//! | has an id | has none yet | if its process is known. It gets a notice, to adopt the id |
//! | has none | has an id | if its process is known, and then the id is too |
//! | has an id | runs an earlier release | unless only its name is that of a member |
//!
//! An earlier release gets datagrams without the id, so a rollback works.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use rand::Rng;

use super::cluster_id::{ClusterId, knows_ids};
use super::wire::{Header, Message, News, Notice, Version};
use super::{DropReason, Effects, MEMBERS_MAX, Machine, MemberInfo};
use crate::causality::NodeId;
use crate::event;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

const STRANGERS_MAX: usize = 64;
/// Intervals after its last datagram for which a stranger is reported.
const STRANGER_INTERVALS: u32 = 20;

/// A node of another cluster of the same name.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Stranger {
    /// Where its datagrams come from.
    pub address: SocketAddr,
    /// Its name. Empty: unknown.
    pub name: Arc<str>,
    /// The id of its cluster; `None`: it runs an earlier release.
    pub id: Option<ClusterId>,
    pub(super) is_fresh: bool,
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
    /// Where members of an earlier release are.
    earlier: BTreeSet<SocketAddr>,
}

impl Admission {
    /// Notes that a member with this process nonce is at `address`.
    pub(super) fn note_process(&mut self, address: SocketAddr, process: u64) {
        if knows_ids(process) {
            self.earlier.remove(&canonical(address));
        } else if self.earlier.insert(canonical(address)) && self.earlier.len() > 2 * MEMBERS_MAX {
            self.earlier.pop_first();
        }
    }

    pub(super) fn is_earlier(&self, address: SocketAddr) -> bool {
        self.earlier.contains(&canonical(address))
    }
}

#[doc(hidden)]
impl Machine {
    /// The nodes of other clusters that were refused lately.
    pub fn strangers(&self, now: Instant) -> impl Iterator<Item = &Stranger> {
        let kept_for = self.options.interval * STRANGER_INTERVALS;
        let all = self.admission.strangers.values();
        all.filter(move |one| now <= one.heard_at + kept_for && one.id != self.belonging.id)
    }

    /// True if a connection with this process may go on, although only one side has an id.
    pub fn vouches_for(&self, name: &str, folder: NodeId, process: u64) -> bool {
        let is_same = |known: &MemberInfo| known.process == process || known.node == folder;
        self.info(name).map_or(!knows_ids(process), is_same)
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
        let is_taken = match (self.belonging.id, header.cluster_id) {
            (None, None) => true,
            (Some(own), Some(theirs)) if own == theirs || mutant("cluster-id-is-ignored") => true,
            (Some(_), Some(_)) => {
                self.note_stranger(incoming, now, out);
                self.send_notice(incoming, out);
                false
            }
            (Some(_), None) if knows_ids(header.process) => {
                let is_known = is_known();
                self.send_notice(incoming, out);
                is_known
            }
            (Some(_), None) => self.admit_earlier(incoming, now, out),
            (None, Some(theirs)) if is_known() => {
                self.set_cluster_id(theirs);
                true
            }
            (None, Some(_)) => {
                if let Message::Notice(notice) = message {
                    self.consider((from, header, notice), now, rng, out);
                } else if matches!(message, Message::Summary(_) | Message::Ping { .. }) {
                    // It responds with a notice.
                    self.send(from, &Message::Ping { origin: self.own_hash }, out);
                }
                false
            }
        };
        if is_taken {
            self.admission.note_process(from, header.process);
            self.admission.strangers.remove(&canonical(from));
        }
        is_taken
    }

    fn admit_earlier(&mut self, incoming: Incoming<'_>, now: Instant, out: &mut Effects) -> bool {
        let Incoming { from, header, message } = incoming;
        let Some(known) = self.namesake(header) else { return true };
        // One that starts calls only its seeds, and the members that it remembers.
        let is_expected = !header.announced
            || !knows_ids(known.process)
            || known.gossip == canonical(from)
            || self.admission.is_earlier(from);
        let has_its_folder = matches!(message, Message::News(news)
            if news.records.iter().any(|record| record.info.node == known.node));
        if is_expected || has_its_folder {
            return true;
        }
        self.note_stranger(incoming, now, out);
        if matches!(message, Message::Summary(_)) {
            // Asks for its record, and tells nothing.
            let nobody = Header {
                cluster_id: None,
                sender: 0,
                process: self.own.info.process,
                announced: false,
                version: Version::default(),
                load: 0,
                ring: 0,
            };
            let request = News { wanted: vec![header.sender], ..News::default() };
            self.send_as(&nobody, from, &Message::News(request), out);
        }
        false
    }

    /// The member with the sender's name, which may be this one.
    fn namesake(&self, header: &Header) -> Option<&MemberInfo> {
        if header.sender == self.own_hash {
            return Some(&self.own.info);
        }
        Some(&self.members.get(header.sender)?.record.info)
    }

    fn note_stranger(&mut self, incoming: Incoming<'_>, now: Instant, out: &mut Effects) {
        let Incoming { from, header, message } = incoming;
        event::StrangerRefused.note();
        self.note_dropped(DropReason::OtherCluster, out);
        let (address, process) = (canonical(from), header.process);
        let before = self.admission.strangers.remove(&address).filter(|one| one.process == process);
        let (name, is_fresh) = if let Message::Notice(notice) = message {
            (notice.name.clone(), notice.is_fresh)
        } else if let Some(before) = before {
            (before.name, before.is_fresh)
        } else {
            (self.namesake(header).map(|info| info.name.clone()).unwrap_or_default(), false)
        };
        let strangers = &mut self.admission.strangers;
        if strangers.len() >= STRANGERS_MAX {
            let oldest = strangers.values().map(|one| one.heard_at).min();
            strangers.retain(|_, one| Some(one.heard_at) != oldest);
        }
        let id = header.cluster_id;
        strangers.insert(address, Stranger { address, name, id, is_fresh, process, heard_at: now });
    }

    /// Tells the sender which cluster this is. A notice gets no response.
    fn send_notice(&mut self, incoming: Incoming<'_>, out: &mut Effects) {
        let Incoming { from, header, message } = incoming;
        self.admission.note_process(from, header.process);
        if matches!(message, Message::Notice(_)) {
            return;
        }
        let members = self.members.values().map(|entry| entry.record.info.gossip);
        let all = [self.own.info.gossip].into_iter().chain(self.seeds.clone()).chain(members);
        let notice = Notice {
            name: self.own.info.name.clone(),
            is_fresh: self.belonging.is_fresh,
            answers_summary: matches!(message, Message::Summary(_)),
            expects_receiver: self.namesake(header).is_some()
                || self.seeds.contains(&canonical(from)),
            addresses: all.take(Notice::ADDRESSES_MAX).map(Notice::digest).collect(),
        };
        self.send(from, &Message::Notice(notice), out);
    }
}

/// A socket for both IP versions shows an IPv4 sender as an IPv6 one.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
