//! Known anomalies, and random histories against a search of all orders.

use super::Isolation::*;
use super::graph::Graph;
use super::*;
use crate::dice::Dice;
use crate::machine::ClientNo;

const LEVELS: [Isolation; 4] = [ReadCommitted, Snapshot, Serializable, StrictSerializable];

type State = BTreeMap<u64, Vec<u64>>;

/// Reads transactions between commas. `1+2` appends 2 to key 1, and `1=23` reads [2, 3] there. They
/// overlap unless one says `then` or `last`.
fn history(text: &str) -> Vec<Call<Op, Response>> {
    let mut from_ns = 0;
    let call = |(id, text): (u32, &str)| {
        let (mut steps, mut lists) = (Vec::new(), Vec::new());
        for word in text.split(' ').filter(|word| word.contains(['+', '='])) {
            let digits = Vec::from_iter(word.chars().filter_map(|c| c.to_digit(10).map(u64::from)));
            lists.extend(word.contains('=').then(|| digits[1..].to_vec()));
            steps.push(if word.contains('=') {
                Step::Read(digits[0])
            } else {
                Step::Append { key: digits[0], value: digits[1] }
            });
        }
        let first = text.split(' ').next().unwrap();
        from_ns += if ["then", "last"].contains(&first) { 2 } else { 0 };
        let outcome = match first {
            "failed" => Outcome::Failed,
            "unknown" => Outcome::Unknown,
            _ => Outcome::Ok(Response::Committed(lists)),
        };
        let op = if first == "last" { Op::LastRead(vec![1]) } else { Op::Transaction(steps) };
        Call { id, client: ClientNo(id), op, outcome, from_ns, to_ns: from_ns + 1 }
    };
    (1..).zip(text.split(", ")).map(call).collect()
}

fn anomaly(history: &History, level: Isolation) -> Option<String> {
    Some(Transactions::new(level).check(history).violation?.text.split(':').next()?.to_owned())
}

#[test]
fn each_anomaly_has_its_name_from_the_level_on_that_forbids_it() {
    for (text, weakest, name) in [
        ("1=7", ReadCommitted, "invented value"),
        ("failed 1+1, 1=1", ReadCommitted, "aborted read (G1a)"),
        ("1+1 1+2, 1=1", ReadCommitted, "intermediate read (G1b)"),
        ("1+1, 1=11", ReadCommitted, "duplicate append"),
        ("1+1 1+2, 1=2", ReadCommitted, "torn transaction"),
        ("1+1 1=", ReadCommitted, "internal inconsistency"),
        ("1+1, 1+2, 1=12, 1=2", ReadCommitted, "incompatible order"),
        ("1+1, last 1=", ReadCommitted, "lost append"),
        ("1+1 2+1, 1+2 2+2, 1=12 2=21", ReadCommitted, "write cycle (G0)"),
        ("1+1 2=1, 2+1 1=1", ReadCommitted, "circular information flow (G1c)"),
        ("1= 1+1, 1= 1+2", Snapshot, "lost update (G-single)"),
        ("1= 1=1, 1+1", Snapshot, "non-repeatable read (G-single)"),
        ("1= 2=1, unknown 1+1 2+1", Snapshot, "read skew (G-single)"),
        ("1+1, 2+1, 1=1 2=, 1= 2=1", Snapshot, "long fork (G-nonadjacent)"),
        ("1= 2+1, 2= 1+1", Serializable, "write skew (G2-item)"),
        ("1+1, then 1=", StrictSerializable, "stale read (G-single-realtime)"),
        ("1+1, then 1+2, 1=21", StrictSerializable, "write out of order (G0-realtime)"),
    ] {
        for level in LEVELS {
            assert_eq!(
                anomaly(&history(text), level).as_deref(),
                (level >= weakest).then_some(name),
                "{text}"
            );
        }
    }
}

#[test]
fn the_shortest_cycle_is_drawn() {
    let history = history("1= 2+1, 2= 3+1, 3= 1+1, 4= 5+1, 5= 4+1");
    let violation = Transactions::new(StrictSerializable).check(&history).violation.unwrap();
    assert_eq!(violation.calls, [3, 4]);
    let drawing = "
    ┌─→ #4 reads key 4 without what #5 appends (rw)
    │    ↓
    │   #5 reads key 5 without what #4 appends (rw)
    └────┘";
    assert!(violation.text.ends_with(drawing), "{}", violation.text);
}

#[test]
fn only_a_value_with_two_possible_writers_exempts_its_key() {
    let checked = Transactions::new(Serializable).check(&history("unknown 1+1, 1+1, 1=11"));
    assert_eq!((checked.violation, checked.exempt["repeated-value"]), (None, 1));
    for text in ["failed 1+1, 1+1, 1=11", "1+1, failed 1+1, 1=11", "1+1, 1+1 2+1, 2=11"] {
        assert_eq!(anomaly(&history(text), Serializable).unwrap(), "duplicate append");
    }
}

/// Runs `op` on `state`, and returns its reads.
fn apply(op: &Op, state: &mut State) -> Vec<Vec<u64>> {
    let mut reads = Vec::new();
    for step in op.steps() {
        match step {
            Step::Read(key) => reads.push(state.get(&key).cloned().unwrap_or_default()),
            Step::Append { key, value } => state.entry(key).or_default().push(value),
        }
    }
    reads
}

/// True if `call` can commit after `states`. These are the definitions by states (Crooks and
/// others, 2017), which know no dependencies.
fn may_commit(call: &Call<Op, Response>, states: &[State], level: Isolation) -> bool {
    let Outcome::Ok(Response::Committed(reads)) = &call.outcome else { return true };
    let (latest, steps) = (states.last().unwrap(), call.op.steps());
    let is_current = |state: &State, step: &Step| !matches!(step, Step::Append { key, .. } if state.get(key) != latest.get(key));
    let reads_in = |state: &State| apply(&call.op, &mut state.clone());
    match level {
        ReadCommitted => {
            let places = steps.iter().enumerate().filter(|(_, step)| matches!(step, Step::Read(_)));
            places.enumerate().all(|(number, (at, read))| {
                let has_written = steps[..at].iter().any(
                    |step| matches!(step, Step::Append { key, .. } if Step::Read(*key) == *read),
                );
                states.iter().any(|state| {
                    (!has_written || state == latest) && reads_in(state)[number] == reads[number]
                })
            })
        }
        Snapshot => states.iter().any(|state| {
            reads_in(state) == *reads && steps.iter().all(|step| is_current(state, step))
        }),
        Serializable | StrictSerializable => reads_in(latest) == *reads,
    }
}

fn has_order(left: &[&Call<Op, Response>], states: &[State], level: Isolation) -> bool {
    let mut acked = left.iter().filter(|call| matches!(call.outcome, Outcome::Ok(_)));
    left.iter().filter(|call| call.outcome != Outcome::Failed).any(|call| {
        let is_early =
            level == StrictSerializable && acked.clone().any(|other| other.to_ns < call.from_ns);
        let mut next = states.last().unwrap().clone();
        apply(&call.op, &mut next);
        let rest = Vec::from_iter(left.iter().copied().filter(|other| other.id != call.id));
        !is_early
            && may_commit(call, states, level)
            && has_order(&rest, &[states, &[next]].concat(), level)
    }) || acked.next().is_none()
}

/// Two to five transactions of a store that reads from wrong states, and a read of the final one.
fn random_history(rng: &mut Rng) -> Vec<Call<Op, Response>> {
    let mut ops = Vec::from_iter((0..rng.within(2, 5)).map(|_| Op::draw(rng)));
    let (mut states, mut outcomes) = (vec![State::new()], Vec::new());
    for op in &ops {
        let (mut state, fate) = (states.last().unwrap().clone(), rng.within(0, 29));
        if fate > 2 {
            apply(op, &mut state);
        }
        states.push(state);
        outcomes.push(fate);
    }
    let (stale, wild) = (rng.pick(&[0, 50, 90]), rng.pick(&[0, 0, 15]));
    ops.push(Op::Transaction((1..=KEYS).map(Step::Read).collect()));
    let call = |(at, op): (usize, Op)| {
        let is_last = at == outcomes.len();
        let snapshot = if !is_last && rng.chance(stale) { rng.index(at + 1) } else { at };
        let mut reads = apply(&op, &mut states[snapshot].clone());
        for (number, read) in reads.iter_mut().enumerate() {
            if !is_last && rng.chance(wild) {
                *read = apply(&op, &mut rng.pick(&states)).remove(number);
                read.truncate(rng.within(1, 4) as usize);
            } else if rng.chance(wild) {
                read.reverse();
            }
        }
        let outcome = match outcomes.get(at) {
            Some(0 | 3) => Outcome::Failed,
            Some(1 | 2 | 4..=6) => Outcome::Unknown,
            _ => Outcome::Ok(Response::Committed(reads)),
        };
        let from_ns = at as u64 + rng.within(0, 3);
        Call {
            id: at as u32,
            client: ClientNo(1),
            op,
            outcome,
            from_ns,
            to_ns: from_ns + rng.within(0, 4),
        }
    };
    ops.into_iter().enumerate().map(call).collect()
}

#[test]
fn each_level_agrees_with_a_search_of_all_orders() {
    let mut strongest = [0; 5];
    for seed in 0..5_000 {
        let whole = random_history(&mut Dice::new(seed).stream("test", 0, 0));
        for history in [&whole[..], &whole[..whole.len() - 1]] {
            let holds = LEVELS.map(|level| {
                let (holds, found) = (
                    has_order(&Vec::from_iter(history), &[State::new()], level),
                    anomaly(history, level),
                );
                // With snapshots, the order of appends that nobody has read would need a search.
                let may_miss = level == Snapshot && history.len() < whole.len() && !holds;
                assert!(may_miss || holds == found.is_none(), "{level:?}, {found:?}: {history:?}");
                holds
            });
            strongest[holds.iter().filter(|holds| **holds).count()] += 1;
        }
    }
    assert!(strongest.iter().all(|count| *count > 50), "{strongest:?}");
}

#[test]
fn no_cycle_is_shorter_than_the_one_that_is_found() {
    for seed in 0..2_000 {
        let mut rng = Dice::new(seed).stream("test", 0, 0);
        let (mut edges, mut distance) = (Vec::new(), [[99; 9]; 9]);
        for _ in 0..14 {
            let (from, step, counts) = (rng.index(9), 1 + rng.index(3), rng.chance(80));
            let to = (from + step) % 9;
            edges.push((from, to, counts.then_some(())));
            distance[from][to] = distance[from][to].min(usize::from(counts));
        }
        for (via, from, to) in (0..9 * 81).map(|at| (at / 81, at / 9 % 9, at % 9)) {
            distance[from][to] = distance[from][to].min(distance[from][via] + distance[via][to]);
        }
        let shortest = (0..9).map(|at| distance[at][at]).min().filter(|len| *len < 99);
        assert_eq!(Graph::new(9, edges).shortest_cycle().map(|cycle| cycle.len()), shortest);
    }
}

#[test]
fn lists_stay_short_and_each_is_read_in_the_end() {
    let (mut rng, mut state) = (Dice::new(1).stream("test", 0, 0), State::new());
    let mut ops = Vec::from_iter((0..1_000).map(|_| Op::draw(&mut rng)));
    let last = spread(&mut ops, &mut rng);
    ops.iter().for_each(|op| drop(apply(op, &mut state)));
    assert!(APPENDS_MAX.contains(&(state.values().map(Vec::len).max().unwrap() as u64)));
    assert!(last.iter().flat_map(Op::steps).eq(state.into_keys().map(Step::Read)));
}

#[test]
fn each_written_key_gets_a_last_append_with_a_new_value_for_each_attempt() {
    let append = |key, value| Step::Append { key, value };
    let mut planned = [Op::Transaction(vec![append(3, 7), Step::Read(2), append(4, 8)])];
    let last = super::spread_and_append(&mut planned, &mut Dice::new(1).stream("test", 0, 0));
    let blank = Op::Transaction(vec![append(1, 0), append(3, 0)]);
    assert_eq!(last, [Op::LastRead(vec![1, 3]), blank.clone()]);
    let first = super::with_new_values(blank.clone(), &mut std::iter::empty());
    let second =
        super::with_new_values(blank, &mut [(first.clone(), Outcome::Unknown)].into_iter());
    assert!(first.steps().iter().all(|step| !second.steps().contains(step)), "{second:?}");
    assert_eq!(super::with_new_values(planned[0].clone(), &mut std::iter::empty()), planned[0]);
}
