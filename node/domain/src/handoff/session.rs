//! The hints of one owner: where they go, how fast, and which one comes next.

use std::collections::{BTreeSet, VecDeque};

use super::route::Route;
use super::{Hint, Holder, Options, State};
use crate::hint_pace::Pacer;
use crate::key::Key;
use crate::ring::DatacenterId;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Old hints are searched for this many times in [`Options::max_age`].
const SEARCHES: u32 = 16;

/// Hand-off to one owner.
pub(super) struct Session {
    /// The datacenter for all of which the hints are; `None`: they are for a node.
    pub(super) datacenter: Option<DatacenterId>,
    pub(super) route: Route,
    pub(super) pacer: Pacer,
    /// It is this owner's turn.
    pub(super) active: bool,
    /// Keys that were read and not sent yet. They come behind `after`.
    page: VecDeque<Key>,
    after: Option<Key>,
    /// Keys of the hints that were sent and not answered.
    pub(super) in_flight: BTreeSet<Key>,
    /// When the owner was first missing in the ring; `None`: it is there.
    pub(super) absent_since: Option<Instant>,
    /// Time of the next search for old hints.
    pub(super) search_at: Instant,
    /// Hints that were removed since the session began.
    pub(super) delivered: u64,
    /// Old hints that were removed since the last search began.
    pub(super) expired: u64,
}

/// Result of a search for the next hint.
pub(super) enum Next {
    /// The hint to send.
    Hint(Key, Hint),
    /// None was found so far. There are more to look at.
    Unknown,
    /// All were sent. Hints that grew or failed meanwhile come in the owner's next turn, which
    /// begins at the first key again.
    End,
}

impl Session {
    pub(super) fn new(options: &Options) -> Self {
        Self {
            datacenter: None,
            route: Route::Waiting,
            pacer: Pacer::new(options.pace),
            active: false,
            page: VecDeque::new(),
            after: None,
            in_flight: BTreeSet::new(),
            absent_since: None,
            search_at: Instant::default(),
            delivered: 0,
            expired: 0,
        }
    }

    pub(super) fn state(&self, now: Instant) -> State {
        match self.route {
            Route::Waiting => State::Waiting,
            Route::Others if !self.active => State::Waiting,
            Route::Others => State::Expiring,
            Route::Owner | Route::Homes if self.pacer.paused_until(now).is_some() => State::Paused,
            Route::Owner if self.active => State::Delivering,
            Route::Homes if self.active => State::Redirecting,
            Route::Owner | Route::Homes => State::Queued,
        }
    }

    /// True if hints could be sent now.
    pub(super) fn is_ready(&self, now: Instant) -> bool {
        self.route != Route::Waiting && self.pacer.paused_until(now).is_none()
    }

    /// Ends the owner's turn, after all hints were looked at and answered.
    pub(super) fn end_turn(
        &mut self,
        holder: &mut impl Holder,
        owner: &str,
        options: &Options,
        now: Instant,
    ) {
        self.active = false;
        self.page.clear();
        // The next turn begins at the first key.
        self.after = None;
        if self.route == Route::Others {
            self.route = Route::Waiting;
            self.search_at = now + options.max_age / SEARCHES;
        }
        let expired = std::mem::take(&mut self.expired);
        if expired > 0 {
            holder.note_expired(owner, expired);
        }
    }

    /// Ends the owner's turn early. The next turn goes on behind the last hint that was sent, so
    /// that a hint which never arrives holds up no other.
    pub(super) fn pause(&mut self) {
        self.active = false;
        // Hints that are stored meanwhile would wait for a second pass.
        if !mutant("paused-hints-keep-their-page") {
            self.page.clear();
        }
    }
}

/// Finds the next wanted hint behind those that were sent. It reads one page at most, so that many
/// unwanted hints do not hold up the task.
pub(super) fn next_hint(
    holder: &impl Holder,
    owner: &str,
    session: &mut Session,
    is_wanted: impl Fn(&Key, &Hint) -> bool,
) -> Next {
    let mut has_read = false;
    loop {
        while let Some(key) = session.page.pop_front() {
            session.after = Some(key.clone());
            // Read again: a hint that was removed since the page was read must not come back.
            if !session.in_flight.contains(&key)
                && let Some(hint) = holder.hint(owner, &key)
                && is_wanted(&key, &hint)
            {
                return Next::Hint(key, hint);
            }
        }
        if has_read {
            return Next::Unknown;
        }
        let page = holder.page(owner, session.after.as_ref());
        if page.is_empty() {
            return Next::End;
        }
        session.page.extend(page);
        has_read = true;
    }
}
