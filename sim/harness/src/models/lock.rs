//! One lock. No two owners hold it at once, and its fencing tokens grow.
//!
//! Give the clients [`Op::next`] to [follow](crate::Clients::follow), so that they release it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{unique, violate};
use crate::dice::Die as Rng;
use crate::system::describe::check::{Call, Check, Checked, Outcome};

/// The pause before a release is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// An operation on the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Op {
    /// Responds with [`Response::Granted`] or [`Response::Busy`].
    Acquire {
        /// Each attempt has an owner of its own.
        owner: u64,
        /// The time from the grant to the release.
        hold_ms: u32,
    },
    /// Frees the lock if this owner has it. Responds with [`Response::Released`] in any case.
    Release {
        /// The owner.
        owner: u64,
    },
}

/// The response to an [`Op`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Response {
    /// The owner has the lock, with this fencing token if the service gives one.
    Granted(Option<u64>),
    /// Another owner has it.
    Busy,
    /// The owner does not have it.
    Released,
    /// The same, and the owner was told of the loss before its release. See [`Lock::renewed`].
    Lost {
        /// The time from the grant until it was told.
        after_ms: u64,
    },
}

impl Op {
    /// Draws an attempt to hold the lock for up to three seconds.
    pub fn draw(rng: &mut Rng) -> Self {
        Self::Acquire { owner: unique(rng), hold_ms: rng.magnitude(5, 3_000) as u32 }
    }

    /// The release of a lock that the owner may have after this `outcome`.
    pub fn next(&self, outcome: Outcome<&Response>) -> Option<(Duration, Self)> {
        let (pause, owner) = match (*self, outcome) {
            (Self::Acquire { owner, hold_ms }, Outcome::Ok(Response::Granted(_))) => {
                (Duration::from_millis(hold_ms.into()), owner)
            }
            // After the faults, only a response shows progress.
            (Self::Acquire { .. }, Outcome::Unknown)
                if crate::system::describe::clients::client().is_last =>
            {
                return None;
            }
            (Self::Acquire { owner, .. }, Outcome::Unknown)
            | (Self::Release { owner }, Outcome::Failed | Outcome::Unknown) => (RETRY_PAUSE, owner),
            (_, Outcome::Ok(_) | Outcome::Failed) => return None,
        };
        Some((pause, Self::Release { owner }))
    }
}

/// The check `lock`. An owner holds the lock from the response that grants it until it sends a
/// release. A case is a grant after another one.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Lock {
    lease: Option<Duration>,
    is_renewed: bool,
}

impl Lock {
    /// The lock also ends this long after the request for it. An owner relies on nine tenths of
    /// that, since clocks drift.
    #[must_use]
    pub const fn with_lease(mut self, lease: Duration) -> Self {
        self.lease = Some(lease);
        self
    }

    /// The client renews the lease, and tells the owner if it cannot. An owner relies on the lock
    /// until its release, or until the time in [`Response::Lost`]. Without a response to its first
    /// release, nobody knows whether it did: that is the exemption `end-unknown`.
    #[must_use]
    pub const fn renewed(mut self) -> Self {
        self.is_renewed = true;
        self
    }
}

/// A grant, by its place in the history.
struct Grant {
    place: usize,
    token: Option<u64>,
    /// The owner relies on the lock until then.
    until_ns: u64,
    release: Option<usize>,
    /// The owner may have relied on it for longer.
    is_end_unknown: bool,
}

impl Lock {
    /// The grants, in the order of their responses.
    fn grants(&self, history: &[Call<Op, Response>]) -> Vec<Grant> {
        let lease_ns = self.lease.and_then(|lease| u64::try_from(lease.as_nanos() / 10 * 9).ok());
        let (mut grants, mut releases) = (Vec::new(), BTreeMap::new());
        // From the end, so that each grant meets the first release after it.
        for (place, call) in history.iter().enumerate().rev() {
            match (call.op, &call.outcome) {
                (Op::Release { owner }, Outcome::Ok(_) | Outcome::Unknown) => {
                    releases.insert(owner, place);
                }
                (Op::Acquire { owner, .. }, Outcome::Ok(Response::Granted(token))) => {
                    let release = releases.get(&owner).copied();
                    let outcome = release.map(|at| &history[at].outcome);
                    let is_end_unknown =
                        self.is_renewed && !matches!(outcome, Some(Outcome::Ok(_)));
                    let expiry_ns = match outcome {
                        _ if is_end_unknown => call.to_ns,
                        Some(Outcome::Ok(Response::Lost { after_ms })) => {
                            call.to_ns.saturating_add(after_ms.saturating_mul(1_000_000))
                        }
                        _ if self.is_renewed => u64::MAX,
                        _ => call.from_ns.saturating_add(lease_ns.unwrap_or(u64::MAX)),
                    };
                    let until_ns =
                        release.map_or(expiry_ns, |at| history[at].from_ns.min(expiry_ns));
                    grants.push(Grant { place, token: *token, until_ns, release, is_end_unknown });
                }
                _ => {}
            }
        }
        grants.sort_by_key(|grant| history[grant.place].to_ns);
        grants
    }
}

impl Check<Op, Response> for Lock {
    fn name(&self) -> &str {
        "lock"
    }

    fn check(&self, history: &[Call<Op, Response>]) -> Checked {
        let (grants, mut checked) = (self.grants(history), Checked::default());
        let mut holder: Option<&Grant> = None;
        // For each grant, the one with the highest token up to it.
        let mut highest: Vec<&Grant> = Vec::new();
        let mut by_token = BTreeMap::new();
        for grant in &grants {
            let call = &history[grant.place];
            if grant.is_end_unknown {
                *checked.exempt.entry("end-unknown").or_default() += 1;
            } else if grant.until_ns < call.to_ns || grant.until_ns == call.to_ns && self.is_renewed
            {
                *checked.exempt.entry("expired-in-transit").or_default() += 1;
            } else if let Some(before) = holder.replace(grant) {
                checked.cases += 1;
                if call.to_ns < before.until_ns {
                    let calls = [before.place, grant.place].into_iter().chain(before.release);
                    violate(&mut checked, "two owners hold the lock at once".to_owned(), calls);
                }
            }
            if let Some(token) = grant.token {
                let earlier = grants.partition_point(|one| history[one.place].to_ns < call.from_ns);
                let above = highest[..earlier].last().filter(|one| one.token > grant.token);
                if let Some(before) = by_token.insert(token, grant).or(above.copied()) {
                    let text = format!("the fencing token {token} is not above an earlier one");
                    violate(&mut checked, text, [before.place, grant.place]);
                }
            }
            highest.push(
                highest.last().copied().filter(|one| one.token > grant.token).unwrap_or(grant),
            );
        }
        checked
    }
}
