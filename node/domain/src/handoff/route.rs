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
use super::{Holder, Options};
use crate::event;
use crate::key::Key;
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Where an owner's hints go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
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
        (holder, options): (&impl Holder, &Options),
        now: Instant,
    ) {
        if !holder.is_member(owner) {
            let since = *self.absent_since.get_or_insert(now);
            let has_left = now.since(since) >= options.absent_for || holder.is_own(owner);
            self.route = if has_left { Route::Homes } else { Route::Waiting };
            return;
        }
        self.absent_since = None;
        if holder.is_live(owner) {
            if matches!(self.route, Route::Waiting | Route::Others)
                && count > 0
                && !mutant("backlog-is-not-spread")
            {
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
pub(super) fn others_live(holder: &impl Holder, owner: &str, key: &Key) -> bool {
    let mut others = holder.homes(key);
    others.retain(|home| holder.name_of(home) != Some(owner));
    let are_live = !holder.is_resizing()
        && !others.is_empty()
        && others.iter().all(|home| holder.reaches(home));
    if event::ARE_READ && !are_live {
        event::OldHintKept { key: key.token() }.note();
    }
    are_live
}

/// The route and the recipients of one hint, if most hints of its owner take the `usual` route.
pub(super) fn recipients<H: Holder>(
    holder: &H,
    owner: &str,
    key: &Key,
    usual: Route,
) -> (Route, Vec<H::Home>) {
    let mut homes = holder.homes(key);
    let is_here = |home: &H::Home| holder.name_of(home).is_none();
    let is_owner = |home: &H::Home| holder.name_of(home) == Some(owner);
    let is_own = holder.is_own(owner) && homes.iter().any(is_here);
    let route = match usual {
        _ if holder.is_provisional(owner, key) => Route::Homes,
        _ if is_own => Route::Owner,
        Route::Owner if homes.iter().any(is_owner) => Route::Owner,
        Route::Others => Route::Others,
        Route::Owner | Route::Homes | Route::Waiting => Route::Homes,
    };
    homes.retain(|home| match route {
        Route::Owner if is_own => is_here(home),
        Route::Owner => is_owner(home),
        Route::Others => !is_owner(home),
        Route::Homes | Route::Waiting => true,
    });
    (route, homes)
}
