//! An exhaustive model check of the protocol: three acceptors, two writers and a reader.
//!
//! A value is the list of the writes that made it. The history is linearizable if all responses
//! are prefixes of each other, each has all that was returned before its request began, and none
//! has a write twice. Messages are lost, reordered and late, and a proposer may give up at any
//! time. Each test takes one rule out, and shows that the check then fails.
//!
//! Left out: batches, the proposals that follow without a prepare, and expiry. Seeds run those.

use std::collections::BTreeSet;

/// The rules of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    OnlyReplicasVote,
    AcceptKeepsPromise,
    RetryFindsOwnWrite,
    ReadNeedsAgreement,
    ReadNeedsNoHigherPromise,
    AmnesiacDoesNotVote,
    RecoveryAsksEnough,
    RecoveryEndsOpenRounds,
    FloorOutlivesCollection,
    BothMajoritiesCount,
}

/// What may happen beside requests.
#[derive(Clone, Copy, Debug, Default)]
struct Faults {
    /// Attempts of the first writer beyond one.
    retries: u8,
    reads: bool,
    /// Merges by anti-entropy or read repair.
    repairs: u8,
    /// Acceptor 0 may lose its disk.
    wipes: bool,
    collects: bool,
    /// N may go from 3 to 1.
    resizes: bool,
}

/// The writes in order, as digits to the base 4.
type Value = u8;

/// The ballots of each writer's attempts. Either writer may have the higher one.
const BALLOTS: [[u8; 2]; 2] = [[1, 3], [2, 2]];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Acceptor {
    promised: u8,
    /// The ballot and its value; ballot 0: nothing.
    accepted: (u8, Value),
    floor: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    #[default]
    Idle,
    Reading(Option<(u8, Value)>),
    Preparing((u8, Value)),
    Accepting(Value),
    Done,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Client {
    stage: Stage,
    attempt: u8,
    /// The acceptors that count in this round, as bits.
    votes: u8,
    /// Those that have helped a recovery since the round began.
    fenced: u8,
    /// What was returned before the request began.
    known: Value,
    /// The last proposal that was given up. It may still arrive.
    late: Option<(u8, Value)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    acceptors: [Acceptor; 3],
    /// Two writers, then the reader.
    clients: [Client; 3],
    /// The longest value that was returned.
    latest: Value,
    is_wrong: bool,
    repairs: u8,
    /// After the wipe: the helpers that acceptor 0 has copied.
    helpers: Option<u8>,
    /// What all acceptors held when collection was proven. No state stands for its value.
    collected: Option<(u8, (u8, Value))>,
    /// 0: N is 3. 1: it changes. 2: only acceptor 0 is left.
    resize: u8,
    /// The acceptors that acceptor 0 has copied while N changes.
    filled: u8,
}

struct Model {
    faults: Faults,
    without: Option<Rule>,
}

fn is_prefix(short: Value, mut long: Value) -> bool {
    while long > short {
        long /= 4;
    }
    long == short
}

fn count_of(write: u8, value: Value) -> usize {
    (0..4).filter(|at| value >> (2 * at) & 3 == write).count()
}

impl Acceptor {
    fn merge(&mut self, other: Self) {
        self.promised = self.promised.max(other.promised);
        self.accepted = self.accepted.max(other.accepted);
    }
}

impl Model {
    fn has(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    /// The number of reachable states; `None`: one of them is not linearizable.
    fn check(&self) -> Option<usize> {
        let mut seen = BTreeSet::from([State::default()]);
        let (mut open, mut next) = (vec![State::default()], Vec::new());
        while let Some(state) = open.pop() {
            (0..3).for_each(|client| self.client_steps(state, client, &mut next));
            self.fault_steps(state, &mut next);
            for after in next.drain(..).filter(|after| *after != state) {
                if after.is_wrong {
                    return None;
                } else if seen.insert(after) {
                    open.push(after);
                }
            }
        }
        Some(seen.len())
    }

    fn client_steps(&self, state: State, at: usize, next: &mut Vec<State>) {
        let client = state.clients[at];
        let with = |client: Client| {
            let mut state = state;
            state.clients[at] = client;
            state
        };
        let ballot = BALLOTS[at % 2][usize::from(client.attempt)];
        let late = match client.stage {
            Stage::Idle if at < 2 || self.faults.reads => {
                let stage = if at < 2 { Stage::Preparing((0, 0)) } else { Stage::Reading(None) };
                return next.push(with(Client { stage, known: state.latest, ..client }));
            }
            Stage::Idle | Stage::Done => return,
            Stage::Accepting(value) => Some((ballot, value)),
            Stage::Reading(_) | Stage::Preparing(_) => client.late,
        };
        if at == 0 && client.attempt < self.faults.retries {
            let stage = Stage::Preparing((0, 0));
            next.push(with(Client { stage, attempt: 1, votes: 0, fenced: 0, late, ..client }));
        }
        if self.faults.collects {
            next.push(with(Client { stage: Stage::Done, late, ..Client::default() }));
        }
        for acceptor in (0..3).filter(|acceptor| client.votes >> acceptor & 1 == 0) {
            next.extend(self.deliver(state, at, ballot, acceptor));
            if !self.has(Rule::OnlyReplicasVote) && matches!(client.stage, Stage::Accepting(_)) {
                next.push(self.count(state, at, acceptor));
            }
        }
    }

    /// `acceptor` handles the request of the client `at`, which gets the response.
    fn deliver(&self, mut state: State, at: usize, ballot: u8, acceptor: usize) -> Option<State> {
        let is_amnesiac = acceptor == 0 && self.is_recovering(state);
        let (held, client) = (&mut state.acceptors[acceptor], &mut state.clients[at]);
        let mut stage = client.stage;
        match &mut stage {
            Stage::Reading(agreed) => {
                let is_overtaken = held.promised > held.accepted.0;
                let differs = agreed.is_some_and(|agreed| agreed != held.accepted);
                if is_overtaken && self.has(Rule::ReadNeedsNoHigherPromise)
                    || differs && self.has(Rule::ReadNeedsAgreement)
                {
                    return None;
                }
                *agreed = Some(held.accepted).max(*agreed);
            }
            Stage::Preparing(best) => {
                (ballot >= held.promised && ballot > held.floor).then_some(())?;
                held.promised = ballot;
                *best = held.accepted.max(*best);
            }
            Stage::Accepting(value) => self.accept(held, (ballot, *value))?,
            Stage::Idle | Stage::Done => return None,
        }
        if is_amnesiac && self.has(Rule::AmnesiacDoesNotVote) || client.fenced >> acceptor & 1 == 1
        {
            return Some(state);
        }
        client.stage = stage;
        Some(self.count(state, at, acceptor))
    }

    fn accept(&self, held: &mut Acceptor, proposal: (u8, Value)) -> Option<()> {
        let is_promised = held.promised > proposal.0 && self.has(Rule::AcceptKeepsPromise);
        (!is_promised && proposal.0 > held.floor)
            .then(|| held.merge(Acceptor { promised: proposal.0, accepted: proposal, floor: 0 }))
    }

    /// Counts a vote, and goes on if that makes a quorum.
    fn count(&self, mut state: State, at: usize, acceptor: usize) -> State {
        let client = &mut state.clients[at];
        client.votes |= 1 << acceptor;
        let (old, new) = (client.votes.count_ones() >= 2, client.votes & 1 == 1);
        let joint = old && (new || !self.has(Rule::BothMajoritiesCount));
        if ![old, joint, new][usize::from(state.resize)] {
            return state;
        }
        let absent = state.collected.map_or(0, |(_, (_, value))| value);
        let value_of = |(ballot, value)| if ballot == 0 { absent } else { value };
        let response = match client.stage {
            Stage::Preparing(best) => {
                let (base, write) = (value_of(best), at as u8 + 1);
                let is_there = count_of(write, base) > 0 && self.has(Rule::RetryFindsOwnWrite);
                let stage = Stage::Accepting(if is_there { base } else { base * 4 + write });
                *client = Client { stage, votes: 0, fenced: 0, ..*client };
                return state;
            }
            Stage::Reading(agreed) => agreed.map_or(0, value_of),
            Stage::Accepting(value) => value,
            Stage::Idle | Stage::Done => return state,
        };
        state.is_wrong = !is_prefix(client.known, response)
            || !(is_prefix(response, state.latest) || is_prefix(state.latest, response))
            || count_of(1, response) > 1;
        state.latest = state.latest.max(response);
        *client = Client { stage: Stage::Done, late: client.late, ..Client::default() };
        state
    }

    fn is_recovering(&self, state: State) -> bool {
        let needed = if self.has(Rule::RecoveryAsksEnough) { 2 } else { 1 };
        state.helpers.is_some_and(|helpers| helpers.count_ones() < needed)
    }

    fn fault_steps(&self, state: State, next: &mut Vec<State>) {
        let mut step = |change: &dyn Fn(&mut State)| {
            let mut after = state;
            change(&mut after);
            next.push(after);
        };
        let Faults { repairs, wipes, collects, resizes, .. } = self.faults;
        for to in 0..3 {
            for late in state.clients.iter().filter_map(|client| client.late) {
                step(&|state| self.accept(&mut state.acceptors[to], late).unwrap_or(()));
            }
            for from in (0..3).filter(|from| *from != to && state.repairs < repairs) {
                step(&|after| {
                    after.acceptors[to].merge(state.acceptors[from]);
                    after.repairs += u8::from(*after != state);
                });
            }
            let Acceptor { promised, accepted, floor } = state.acceptors[to];
            if state.collected == Some((promised, accepted)) {
                let floor = if self.has(Rule::FloorOutlivesCollection) { promised } else { floor };
                step(&|state| state.acceptors[to] = Acceptor { floor, ..Acceptor::default() });
            }
        }
        if wipes && state.helpers.is_none() {
            step(&|state| (state.acceptors[0], state.helpers) = (Acceptor::default(), Some(0)));
        }
        for helper in [1, 2] {
            if self.is_recovering(state) {
                step(&|state| self.help(state, helper));
            }
            if state.resize == 1 && state.filled >> helper & 1 == 0 {
                step(&|after| {
                    after.acceptors[0].merge(state.acceptors[helper]);
                    after.filled |= 1 << helper;
                });
            }
        }
        // No request outlasts the quiet time of a collection. Its messages may.
        let is_quiet = state.clients.iter().all(|c| matches!(c.stage, Stage::Idle | Stage::Done));
        let [first, ..] = state.acceptors;
        let is_equal = state.acceptors == [first; 3] && first.promised > 0;
        if collects && is_quiet && is_equal && state.collected.is_none() {
            step(&|state| state.collected = Some((first.promised, first.accepted)));
        }
        if resizes && (state.resize == 0 || state.resize == 1 && state.filled == 0b110) {
            step(&|state| {
                state.resize += 1;
                state.clients.iter_mut().for_each(|client| client.votes = 0);
            });
        }
    }

    /// Acceptor 0 recovers from `helper`.
    fn help(&self, state: &mut State, helper: usize) {
        let theirs = state.acceptors[helper];
        state.acceptors[0].merge(theirs);
        state.acceptors[0].floor = state.acceptors[0].floor.max(theirs.floor);
        state.helpers = state.helpers.map(|helpers| helpers | 1 << helper);
        let is_open = |client: &&mut Client| !matches!(client.stage, Stage::Idle | Stage::Done);
        for client in state.clients.iter_mut().filter(is_open) {
            client.fenced |= u8::from(self.has(Rule::RecoveryEndsOpenRounds)) << helper;
        }
    }
}

/// Checks that the protocol is linearizable under `faults`, and is not without any one of `rules`.
fn needs(faults: Faults, rules: &[Rule]) {
    let states = Model { faults, without: None }.check();
    assert!(states.is_some_and(|states| states > 500), "{states:?} states under {faults:?}");
    for rule in rules {
        assert_eq!(Model { faults, without: Some(*rule) }.check(), None, "without {rule:?}");
    }
}

#[test]
fn a_retry_writes_once() {
    let rules = [Rule::RetryFindsOwnWrite, Rule::AcceptKeepsPromise, Rule::OnlyReplicasVote];
    needs(Faults { retries: 1, ..Faults::default() }, &rules);
}

#[test]
fn repairs_make_no_value_look_chosen() {
    let rules = [Rule::ReadNeedsAgreement, Rule::ReadNeedsNoHigherPromise];
    needs(Faults { reads: true, repairs: 1, ..Faults::default() }, &rules);
}

#[test]
fn a_wiped_acceptor_breaks_no_promise() {
    let rules = [Rule::AmnesiacDoesNotVote, Rule::RecoveryAsksEnough, Rule::RecoveryEndsOpenRounds];
    needs(Faults { wipes: true, ..Faults::default() }, &rules);
}

#[test]
fn no_old_ballot_wins_after_a_collection() {
    let faults = Faults { collects: true, reads: true, ..Faults::default() };
    needs(faults, &[Rule::FloorOutlivesCollection]);
}

#[test]
fn a_smaller_replication_factor_loses_nothing() {
    needs(Faults { resizes: true, ..Faults::default() }, &[Rule::BothMajoritiesCount]);
}
