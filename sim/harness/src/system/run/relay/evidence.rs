//! Searches the record of a round for a reason why one of its tests may fail.

use std::sync::Arc;

use super::Relay;
use super::exchange::{Exchange, Treatment};
use super::message::Words;
use super::round::{Entry, Handling, Round};
use crate::plan::rows::Fault;
use crate::report::steps::Doubt;
use crate::sync::lock;

/// A shorter word may be in two rounds by chance.
const ID_BYTES_MIN: usize = 4;

impl Relay {
    /// What the requests of `round` have met since the first fault, up to those of the test at the
    /// place `test`. The earlier tests count, since they may prepare its data.
    pub(in crate::system::run) fn doubt(&self, round: &Round, test: usize) -> Option<Doubt> {
        let entries = self.since_fault(round, test);
        let may_have_failed = |entry: &Arc<Entry>| entry.with_usual(Exchange::may_have_failed);
        self.sure_doubt(round, test)
            .or(entries.iter().any(may_have_failed).then_some(Doubt::Disturbed))
    }

    /// The same for a script, which returns at an error. So only its last response can be one that
    /// the relay could not read.
    pub(in crate::system::run) fn doubt_of_script(&self, round: &Round) -> Option<Doubt> {
        let entries = self.since_fault(round, 0);
        let last = entries.iter().max_by_key(|entry| entry.exchange().responded_ns);
        let may_have_failed = last.is_some_and(|last| last.with_usual(Exchange::may_have_failed));
        self.sure_doubt(round, 0).or(may_have_failed.then_some(Doubt::Disturbed))
    }

    fn sure_doubt(&self, round: &Round, test: usize) -> Option<Doubt> {
        let run = round.record().tests[test];
        if run.is_cut_off || self.since_fault(round, test).iter().any(|one| self.is_disturbed(one))
        {
            return Some(Doubt::Disturbed);
        }
        if self.since_fault(round, test).iter().any(|one| self.leads_to_restarted(&one.route)) {
            return Some(Doubt::TrustedRestart);
        }
        let record = round.record();
        let is_blind = record.is_full() || record.entries.iter().all(|entry| entry.test != test);
        (is_blind || self.has_datagrams()).then_some(Doubt::Unseen)
    }

    /// True if the tests use UDP, which does not pass the relay.
    pub(in crate::system::run) fn has_datagrams(&self) -> bool {
        lock(&self.cluster.steps).has_datagrams(self.machine)
    }

    fn is_disturbed(&self, entry: &Entry) -> bool {
        let copy_ns = self.began_ns(Fault::DuplicateRequest).filter(|_| self.is_repeatable(entry));
        let is_overtaken = self.began_ns(Fault::Overtaking).is_some();
        entry.with_usual(|own, usual| {
            // A resent request has had its time, so an error that remains is the system's.
            if own.treatment.is_resent {
                return false;
            }
            // The control runs of two rounds delay their requests just as much.
            let is_delayed = own.is_delayed(usual) && !(is_overtaken && own.response.is_whole());
            own.has_failed(usual) || is_delayed || copy_ns.is_some_and(|ns| own.spans(ns, ns))
        })
    }

    pub(super) fn since_fault(&self, round: &Round, test: usize) -> Vec<Arc<Entry>> {
        let fault_ns = self.fault_ns().unwrap_or(u64::MAX);
        let mut entries = round.record().entries.clone();
        entries.retain(|entry| {
            entry.test <= test && entry.exchange().over_ns.is_none_or(|ns| ns >= fault_ns)
        });
        entries
    }

    pub(super) fn is_repeatable(&self, entry: &Entry) -> bool {
        self.cluster.is_repeatable_at(entry.route.target, entry.exchange().request.line())
    }
}

impl Round {
    fn resent(&self) -> Vec<Arc<Entry>> {
        let mut all = self.requests();
        all.retain(|entry| entry.exchange().treatment.is_resent);
        all
    }

    /// Why there is no verdict if a round that imitates this one fails too. `None`: the relay has
    /// done nothing to imitate.
    pub(in crate::system::run) fn treatment(&self) -> Option<Doubt> {
        if self.resent().iter().any(|entry| !entry.exchange().is_read()) {
            return Some(Doubt::Resent);
        }
        let is_treated = |entry: &Arc<Entry>| entry.exchange().treatment != Treatment::default();
        self.requests().iter().any(is_treated).then_some(Doubt::Held)
    }

    /// True for an imitation that has met an error before it could imitate anything. Its failure
    /// then shows that the system is broken, and explains no other.
    pub(in crate::system::run) fn has_failed_untreated(&self) -> bool {
        let entries = self.record().entries.clone();
        matches!(self.handling, Handling::Imitate(_))
            && self.treatment().is_none()
            && entries.iter().any(|entry| entry.with_usual(Exchange::has_failed))
    }

    /// True if no request has looked at the effect of a write that got a stand-in.
    pub(in crate::system::run) fn ends_with_stand_in(&self) -> bool {
        self.requests().last().is_some_and(|last| last.exchange().has_stand_in)
    }

    /// Sentences about what the relay has done for it, and about its last request.
    pub(in crate::system::run) fn account(&self, test: usize) -> Vec<String> {
        let mut lines = vec![match self.treatment() {
            Some(_) => "The test was held until the services were ready.".to_owned(),
            None => "None of the test's requests met an error.".to_owned(),
        }];
        for entry in self.resent().iter().take(3) {
            let (request, exchange) = (entry.quoted(), entry.exchange());
            lines.push(match exchange.has_stand_in {
                true => format!("{request} was resent and refused, as if it had taken effect."),
                false => format!("{request} was resent, and got {}.", exchange.response.summary()),
            });
        }
        if let Some(last) = self.requests().iter().rfind(|entry| entry.test == test) {
            let (request, exchange) = (last.quoted(), last.exchange());
            if exchange.request.is_whole() && !exchange.treatment.is_resent {
                lines.push(format!(
                    "Its last request {request} got {}.",
                    exchange.response.summary()
                ));
            }
        }
        lines
    }

    /// True if it has read by an id of its own, and got only ids of the `other` round. The two then
    /// have data of their own, which the system has mixed up.
    pub(in crate::system::run) fn has_got_data_of(&self, other: &Self) -> bool {
        let ids = |one: &Self, other: &Self| {
            let mut words = &one.sent_words() - &other.sent_words();
            let usual = self.usual.as_ref().map(|usual| usual.sent_words()).unwrap_or_default();
            words.retain(|word| word.len() >= ID_BYTES_MIN && !usual.contains(word));
            words
        };
        let (own_ids, other_ids, mut sent) = (ids(self, other), ids(other, self), Words::new());
        for entry in self.requests() {
            let exchange = entry.exchange();
            let (asked, got) = (&exchange.request.words() & &own_ids, exchange.response.words());
            let is_foreign = !got.is_disjoint(&other_ids) && got.is_disjoint(&own_ids);
            if exchange.is_read() && !asked.is_disjoint(&sent) && is_foreign {
                return true;
            }
            sent.extend(asked);
        }
        false
    }
}
