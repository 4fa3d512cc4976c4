//! Where the hints of an owner go: to it, to others in its place, or nowhere yet.
//!
//! ```text
//! the owner is up             to the owner
//! it is away                  they wait; those older than `hints.age_s` go to the other replicas
//! it has left the ring        to the home replicas that their keys have now
//! it is this node             to its own replica if it has one, else as if it had left
//! ```

use std::time::Duration;

use super::session::Session;
use super::{Home, Options, Owners};
use crate::domain::event;
use crate::domain::key::Key;
use crate::runtime::time::Instant;

/// Where an owner's hints go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// Nowhere, for now.
    Waiting,
    /// To the owner.
    Owner,
    /// To the home replicas that each key has now.
    Homes,
    /// To all home replicas of each key except the owner, which is away. Only old hints go there.
    Others,
}

impl Session {
    /// Chooses where its hints go. `count` is their number, `age` that of the oldest.
    pub(super) fn choose_route(
        &mut self,
        owner: &str,
        (count, age): (u64, Duration),
        (owners, options): (&dyn Owners, &Options),
        now: Instant,
    ) {
        if !owners.is_member(owner) {
            let since = *self.absent_since.get_or_insert(now);
            let has_left = now.since(since) >= options.absent_for || owners.is_own(owner);
            self.route = if has_left { Route::Homes } else { Route::Waiting };
            return;
        }
        self.absent_since = None;
        if owners.live_peer(owner).is_some() {
            if matches!(self.route, Route::Waiting | Route::Others) && count > 0 {
                self.pacer.spread(count, age);
            }
            self.route = Route::Owner;
        } else {
            let is_due = self.active || now >= self.search_at;
            let has_old = count > 0 && age >= options.max_age;
            self.route = if is_due && has_old { Route::Others } else { Route::Waiting };
        }
    }
}

/// True if `key` has home replicas other than `owner`, and all of these are up. False while N
/// changes: the owner may be the only one that keeps its copy.
pub(super) fn others_live(owners: &dyn Owners, owner: &str, key: &Key) -> bool {
    let mut others = owners.homes(key);
    others.retain(|home| !home.is(owner));
    let is_live = |home: &Home| match home {
        Home::Here => true,
        Home::Peer { name, .. } => owners.live_peer(name).is_some(),
        Home::Far { peer, .. } => peer.is_some(),
    };
    let are_live = !owners.is_resizing() && !others.is_empty() && others.iter().all(is_live);
    if event::ARE_READ && !are_live {
        event::OldHintKept { key: key.token() }.note();
    }
    are_live
}
