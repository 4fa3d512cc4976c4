//! How a process becomes the member of its name, and what it does about other processes of that
//! name.
//!
//! A new process first listens: its summaries do not announce it. The answers say what others know
//! of its name, and that decides:
//!
//! - Nothing, or no answer for one interval: the process becomes the member.
//! - Its own former process, with this data folder in an older generation, at this address or
//!   stopped: it becomes the member, with a higher incarnation.
//! - This data folder in the same generation or a newer one: the folder is a copy or an older
//!   state, and the process is [`JoinState::Outdated`].
//! - Any other process: it asks that one, and watches its heartbeat for four intervals. If the
//!   heartbeat rises three times, over two intervals or more, the process is
//!   [`JoinState::NameTaken`] and goes on watching. Else, three intervals after the last rise, the
//!   other one is gone, and this one becomes the member, with a higher incarnation.
//!
//! **Others keep a live member.** While they hear it, they refuse a process of its name at another
//! address, whatever its incarnation, and tell it about the member.
//!
//! **A member defends its name.** Only the member gives versions to its name. A higher version
//! comes from another process or is forged, so the member raises its incarnation above it.
//!
//! Two processes can announce one name in two parts of a divided cluster. When the parts meet, both
//! raise their incarnations. Once each has seen the other's heartbeat rise three times, the one
//! that started later, by the wall clocks, gives way and stops. It may have acked writes that the
//! remaining member lacks. So the remaining one treats all that it holds as unverified, and raises
//! the generation of its folder above the [rival's](Machine::rival_generation). A member does the
//! same when it hears that a copy of its folder, in the same generation or a newer one, has run
//! elsewhere.

use std::net::SocketAddr;

use super::Machine;
use super::types::{Effects, Event, JoinState};
use super::wire::{Record, Version};
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Number of times that a version must rise to prove that its process lives.
const RISES_MIN: u32 = 3;
/// Intervals in which it must do so before this process takes the name.
const WATCHED_INTERVALS: u32 = 4;
/// Intervals after a rise in which the watch goes on. Ticks jitter, so one may see no rise, and
/// the answer to the next may come after more than two intervals.
const BEATING_INTERVALS: u32 = 3;
/// A rival that a member has not heard for this many intervals is gone.
const RIVAL_INTERVALS: u32 = 8;
/// No folder is opened this often. Higher generations are forged, and are ignored.
const GENERATION_MAX: u64 = 1 << 48;

/// Another process of this name.
#[derive(Clone, Debug)]
struct Rival {
    record: Record,
    /// Number of times that its version rose: since `since` while this process listens, and without
    /// a long silence once this process is the member.
    rises: u32,
    /// Start of the watch while this process listens; once it is the member, the last time that the
    /// rival's version rose.
    since: Instant,
    /// When its version last rose while this process listens.
    risen_at: Option<Instant>,
}

/// What this process knows of its own name.
#[derive(Debug)]
pub(super) struct OwnName {
    state: JoinState,
    /// First tick, when the process began to listen.
    listening_since: Option<Instant>,
    /// True once a member answered.
    has_answer: bool,
    rival: Option<Rival>,
    /// Latest generation in which a rival may have acked writes; 0: there was no rival.
    rival_generation: u64,
    /// The last process that asked for this name.
    last_asking: Option<u64>,
    /// True if this process was the member and has to stop for another one. Final.
    gave_way: bool,
}

impl Default for OwnName {
    fn default() -> Self {
        Self {
            state: JoinState::Joining,
            listening_since: None,
            has_answer: false,
            rival: None,
            rival_generation: 0,
            last_asking: None,
            gave_way: false,
        }
    }
}

impl OwnName {
    pub(super) fn state(&self) -> JoinState {
        self.state
    }

    pub(super) fn listening_since(&self) -> Option<Instant> {
        self.listening_since
    }

    /// Latest version of another process of this name.
    pub(super) fn rival_version(&self) -> Version {
        self.rival.as_ref().map(|rival| rival.record.version).unwrap_or_default()
    }

    /// Notes that a member answered.
    pub(super) fn note_answer(&mut self) {
        self.has_answer = true;
    }

    /// Lets an outdated process listen again, after its folder got a new id.
    pub(super) fn note_new_folder_id(&mut self) {
        if matches!(self.state, JoinState::Outdated { .. }) {
            self.state = JoinState::Joining;
        }
    }
}

impl Machine {
    /// Generation of a rival that may have acked writes which this member lacks; `None`: there is
    /// none. The member must first treat all that it holds as unverified, and then raise its
    /// folder's generation above this one.
    pub fn rival_generation(&self) -> Option<u64> {
        let generation = self.own_name.rival_generation;
        (self.is_member() && generation >= self.own.info.generation).then_some(generation)
    }

    /// Address of another process of this name, to ask whether it lives.
    pub(super) fn rival_to_ask(&self, now: Instant) -> Option<SocketAddr> {
        let rival = self.own_name.rival.as_ref()?;
        let is_recent = now <= rival.since + self.options.interval * RIVAL_INTERVALS;
        let address = rival.record.info.gossip;
        (is_recent && address != self.own.info.gossip).then_some(address)
    }

    /// Reports an unannounced process that asks for this member's name, once for each process.
    pub(super) fn note_name_wanted(&mut self, process: u64, from: SocketAddr, out: &mut Effects) {
        if self.is_member() && self.own_name.last_asking != Some(process) {
            self.own_name.last_asking = Some(process);
            out.events.push(Event::NameWanted(from));
        }
    }

    fn set_join_state(&mut self, state: JoinState, out: &mut Effects) {
        if self.own_name.state != state {
            self.own_name.state = state;
            out.events.push(Event::JoinState(state));
        }
    }

    /// Becomes the member of its name if the process has listened long enough and the name is free.
    pub(super) fn try_to_join(&mut self, now: Instant, out: &mut Effects) {
        let listening_since = *self.own_name.listening_since.get_or_insert(now);
        // Members answer only once this process has their cluster id.
        let listening_since = self.belonging.adopted_at.unwrap_or(listening_since);
        if self.own_name.gave_way || self.belonging.offer.is_some() {
            return;
        }
        match self.own_name.state {
            JoinState::Member | JoinState::Outdated { .. } => return,
            JoinState::Joining | JoinState::NameTaken { .. } => {}
        }
        let interval = self.options.interval;
        let is_first = self.seeds.is_empty() && self.members.is_empty();
        if !is_first && !self.own_name.has_answer && now < listening_since + interval {
            return;
        }
        let was_taken = matches!(self.own_name.state, JoinState::NameTaken { .. });
        if let Some(rival) = &mut self.own_name.rival
            && (was_taken || !is_former_process(&self.own, &rival.record))
        {
            // Members know different last heartbeats of a dead process, and soon tell them all.
            let has_lasted = rival.risen_at >= Some(rival.since + interval * (RISES_MIN - 1));
            if rival.rises >= RISES_MIN && has_lasted {
                // Count anew, so that this process notices when the rival is gone.
                rival.rises = 0;
                rival.since = now;
                let gossip = rival.record.info.gossip;
                self.set_join_state(JoinState::NameTaken { gossip }, out);
                return;
            }
            let beats = rival.risen_at.is_some_and(|at| now < at + interval * BEATING_INTERVALS)
                && !mutant("name-is-taken-from-a-beating-process");
            if now < rival.since + interval * WATCHED_INTERVALS || beats {
                return;
            }
        }
        if let Some(rival) = self.own_name.rival.take() {
            self.raise_incarnation_above(rival.record.version.incarnation);
        }
        self.set_join_state(JoinState::Member, out);
    }

    /// Takes news about this process's own name, with the record if it came. True if the record is
    /// needed to tell which process it is about.
    pub(super) fn receive_own_version(
        &mut self,
        version: Version,
        record: Option<&Record>,
        now: Instant,
        out: &mut Effects,
    ) -> bool {
        if !self.is_possible(version, now) {
            self.counters.refused += 1;
            return false;
        }
        if self.is_member() {
            return self.defend_name(version, record, now, out);
        }
        if self.own_name.gave_way {
            return false;
        }
        if let Some(rival) = &mut self.own_name.rival
            && rival.record.version.incarnation == version.incarnation
        {
            if version.beat > rival.record.version.beat {
                rival.record.version = version;
                rival.rises += 1;
                rival.risen_at = Some(now);
            }
            self.try_to_join(now, out);
            return false;
        }
        let known = self.own_name.rival_version();
        let Some(record) = record else { return version > known };
        if record.info.process == self.own.info.process || version < known {
            return false;
        }
        self.meet_rival_while_listening(record, now, out);
        false
    }

    /// Takes the record of a rival in an incarnation that was not known, while this process
    /// listens.
    fn meet_rival_while_listening(&mut self, record: &Record, now: Instant, out: &mut Effects) {
        let mut rises = 0;
        let mut since = now;
        if let Some(known) = &self.own_name.rival
            && known.record.info.process == record.info.process
        {
            rises = known.rises + 1;
            since = known.since;
        }
        let risen_at = (rises > 0).then_some(now);
        self.own_name.rival = Some(Rival { record: record.clone(), rises, since, risen_at });
        if is_as_new(&self.own, record) {
            let generation = record.info.generation;
            self.set_join_state(JoinState::Outdated { generation }, out);
        } else {
            self.try_to_join(now, out);
        }
    }

    /// Raises this member's incarnation above a version that it has not given itself. True if the
    /// record of that version is needed.
    fn defend_name(
        &mut self,
        version: Version,
        record: Option<&Record>,
        now: Instant,
        out: &mut Effects,
    ) -> bool {
        let is_higher = version > self.own.version;
        // Two processes with slow clocks may each have gone one above the same incarnation. Members
        // that have the other one's record would never ask for this one's.
        let is_shared = version.incarnation == self.own.version.incarnation
            && record.is_some_and(|record| record.info.process != self.own.info.process)
            && !mutant("processes-share-an-incarnation");
        if is_higher || is_shared {
            self.raise_incarnation_above(version.incarnation);
            self.counters.raises += 1;
        }
        let Some(record) = record else { return is_higher };
        if record.info.process != self.own.info.process {
            self.meet_rival_as_member(record, now, out);
        }
        false
    }

    /// Takes the record of another process that is or was a member under this member's name.
    fn meet_rival_as_member(&mut self, record: &Record, now: Instant, out: &mut Effects) {
        let (mut rises, mut since) = (0, now);
        if let Some(known) = &self.own_name.rival
            && known.record.info.process == record.info.process
            && now <= known.since + self.options.interval * RIVAL_INTERVALS
        {
            if record.version <= known.record.version {
                return;
            }
            // Members know different last heartbeats of a dead process, and tell them all at once.
            // Those of a live one come an interval apart.
            let is_echo = now < known.since + self.options.interval / 2;
            (rises, since) =
                if is_echo { (known.rises, known.since) } else { (known.rises + 1, now) };
        }
        self.own_name.rival = Some(Rival { record: record.clone(), rises, since, risen_at: None });
        let rival = (record.started_ms, record.info.process);
        let own = (self.own.started_ms, self.own.info.process);
        let is_predecessor = is_former_process(&self.own, record) && !is_as_new(&self.own, record);
        let is_live = rises >= RISES_MIN && !is_predecessor;
        if is_live && rival < own {
            self.own_name.gave_way = true;
            self.set_join_state(JoinState::NameTaken { gossip: record.info.gossip }, out);
        } else if (is_live || is_as_new(&self.own, record))
            && record.info.generation <= GENERATION_MAX
        {
            let generation = record.info.generation.max(self.own.info.generation);
            if generation > self.own_name.rival_generation {
                self.own_name.rival_generation = generation;
                out.events.push(Event::NameShared(record.info.gossip));
            }
        }
    }
}

/// True if `record` is of the process that had the folder before `own`. That process cannot live
/// any more, since this one has its address or it said goodbye.
fn is_former_process(own: &Record, record: &Record) -> bool {
    let is_gone = record.info.gossip == own.info.gossip || record.version.beat.stopped();
    record.info.node == own.info.node && is_gone
}

/// True if the process of `record` had the folder of `own`, or a copy, in the same generation or a
/// newer one.
fn is_as_new(own: &Record, record: &Record) -> bool {
    record.info.node == own.info.node && record.info.generation >= own.info.generation
}
