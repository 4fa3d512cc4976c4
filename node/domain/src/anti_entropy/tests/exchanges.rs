//! After an exchange, both replicas hold the merge of both.

use std::sync::Arc;

use proptest::prelude::*;

use super::replica::{Replica, exchange, exchange_with, key, write};
use crate::anti_entropy::answering::{self, LocalEntry};
use crate::anti_entropy::exchange::{Exchange, ExchangeError, Step};
use crate::anti_entropy::message::{Answer, Ask, Verdict};
use crate::anti_entropy::partition_tree::RECENT;
use crate::codec::Decoder;
use crate::key::Key;
use crate::object::Object;
use crate::object::renewal::Renewal;
use starling_runtime::time::Instant;

const NOW: Instant = Instant::from_nanos(1_000_000_000);

/// How a key differs between two replicas.
#[derive(Clone, Debug)]
enum Difference {
    Same,
    OnlyHere,
    OnlyThere,
    NewerHere,
    NewerThere,
    Siblings,
}

fn difference() -> impl Strategy<Value = Difference> {
    prop_oneof![
        12 => Just(Difference::Same),
        1 => Just(Difference::OnlyHere),
        1 => Just(Difference::OnlyThere),
        1 => Just(Difference::NewerHere),
        1 => Just(Difference::NewerThere),
        1 => Just(Difference::Siblings),
    ]
}

#[test]
fn renewal_is_exchanged_though_the_other_context_covers_it() {
    let renewed = |mut object: Object, now_ms| {
        object.renew(Renewal { expires_at_ms: 100, now_ms, tiebreak: 0 });
        object
    };
    let value = write(None, 1, 1, "a");
    let covered = renewed(value.clone(), 5);
    let mut covering = renewed(write(None, 2, 1, "b"), 7);
    covering.merge(&value);
    assert!(covering.context().covers(covered.context()));
    for pair in [[&covered, &covering], [&covering, &covered]] {
        let [mut here, mut there] =
            pair.map(|object| Replica::of([(key(0), Arc::new(object.clone()))].into()));
        exchange(&mut here, &mut there, NOW, true).unwrap();
        assert_eq!(here.data, there.data);
    }
}

/// Two replicas that differ in these ways, one key each.
fn replicas(keys: &[Difference]) -> (Replica, Replica) {
    let mut here = Replica::new();
    let mut there = Replica::new();
    for (number, difference) in keys.iter().enumerate() {
        let counter = 3 * number as u64;
        let key = key(number as u32);
        let base = write(None, 1, counter + 1, "base");
        let newer = write(Some(&base), 1, counter + 2, "newer");
        let other = write(Some(&base), 2, counter + 1, "other");
        let (mine, theirs) = match difference {
            Difference::Same => (Some(base.clone()), Some(base)),
            Difference::OnlyHere => (Some(base), None),
            Difference::OnlyThere => (None, Some(base)),
            Difference::NewerHere => (Some(newer), Some(base)),
            Difference::NewerThere => (Some(base), Some(newer)),
            Difference::Siblings => (Some(newer), Some(other)),
        };
        mine.into_iter().for_each(|object| here.put(key.clone(), object, None));
        theirs.into_iter().for_each(|object| there.put(key.clone(), object, None));
    }
    for replica in [&mut here, &mut there] {
        *replica = Replica::of(std::mem::take(&mut replica.data));
    }
    (here, there)
}

fn merged(here: &Replica, there: &Replica) -> Vec<(Key, Arc<Object>)> {
    let mut all = here.data.clone();
    for (key, object) in &there.data {
        let merged = all.entry(key.clone()).or_default();
        Arc::make_mut(merged).merge(object);
    }
    all.into_iter().collect()
}

proptest! {
    #[test]
    fn both_hold_the_merge_afterwards(keys in prop::collection::vec(difference(), 0..300)) {
        let (mut here, mut there) = replicas(&keys);
        let expected = merged(&here, &there);
        let cost = exchange(&mut here, &mut there, NOW, false).unwrap();
        for replica in [&here, &there] {
            let held: Vec<_> = replica.data.clone().into_iter().collect();
            prop_assert_eq!(&held, &expected);
            prop_assert_eq!(replica.tree(), &replica.rebuilt());
        }
        let different = keys.iter().filter(|key| !matches!(key, Difference::Same)).count() as u64;
        let siblings = keys.iter().filter(|key| matches!(key, Difference::Siblings)).count() as u64;
        prop_assert_eq!(cost.objects, different + siblings, "only siblings are sent both ways");
        if different == 0 {
            prop_assert_eq!((cost.round_trips, cost.read), (1, 0));
        }
    }

    #[test]
    fn unverified_copy_takes_the_other_copy_and_sends_nothing(
        keys in prop::collection::vec(difference(), 0..300),
        asks in any::<bool>(),
    ) {
        let (mut here, mut there) = replicas(&keys);
        let before = there.data.clone();
        here.unverified = true;
        if asks {
            exchange(&mut here, &mut there, NOW, true).unwrap();
            prop_assert_eq!(&here.data, &before, "everything else was dropped");
        } else {
            exchange(&mut there, &mut here, NOW, true).unwrap();
            let mut all = before.iter();
            let has_all = all.all(|(key, o)| here.data[key].context().covers(o.context()));
            prop_assert!(has_all);
        }
        prop_assert_eq!(&there.data, &before);
        prop_assert_eq!(here.tree(), &here.rebuilt());
    }

    #[test]
    fn writes_during_an_exchange_are_merged_by_the_next_one(
        keys in prop::collection::vec(difference(), 1..120),
        writes in prop::collection::vec((0..140u32, any::<bool>(), 1..12u64), 0..20),
    ) {
        let (mut here, mut there) = replicas(&keys);
        let mut counter = 10_000;
        let mut newest = Vec::new();
        let meanwhile = |here: &mut Replica, there: &mut Replica, trip: u64| {
            for (number, at_here, _) in writes.iter().filter(|(_, _, at)| *at == trip) {
                counter += 1;
                let side = if *at_here { &mut *here } else { &mut *there };
                let node = if *at_here { 3 } else { 4 };
                let key = key(*number);
                let new = write(side.data.get(&key).map(|old| &**old), node, counter, "meanwhile");
                newest.push((key.clone(), new.siblings().last().unwrap().dot));
                side.put(key, new, None);
            }
        };
        let first = exchange_with(&mut here, &mut there, NOW, false, meanwhile);
        prop_assert!(first.is_ok());
        exchange(&mut here, &mut there, NOW, false).unwrap();
        prop_assert_eq!(&here.data, &there.data);
        for (key, dot) in newest {
            prop_assert!(here.data[&key].context().contains(dot));
        }
    }

    #[test]
    fn random_bytes_are_a_message_or_an_error(
        bytes in prop::collection::vec(any::<u8>(), 0..200),
    ) {
        let mut tagged = bytes.clone();
        for tag in 0..6 {
            tagged.insert(0, tag);
            if let Ok(ask) = Ask::decode(&mut Decoder::new(&tagged)) {
                let mut again = Vec::new();
                ask.encode(&mut again);
                prop_assert!(tagged.starts_with(&again));
            }
            if let Ok(answer) = Answer::decode(&mut Decoder::new(&tagged)) {
                let mut again = Vec::new();
                answer.encode(&mut again);
                prop_assert!(tagged.starts_with(&again));
            }
            tagged.remove(0);
        }
    }
}

#[test]
fn wiped_replica_gets_everything_whichever_side_asks() {
    let (mut full, mut wiped) = replicas(&vec![Difference::OnlyHere; 3000]);
    let cost = exchange(&mut wiped, &mut full, NOW, true).unwrap();
    assert_eq!((wiped.data.len(), cost.objects), (3000, 3000));
    let mut wiped = Replica::new();
    let cost = exchange(&mut full, &mut wiped, NOW, true).unwrap();
    assert_eq!((wiped.data.len(), cost.summary.sent, cost.summary.received), (3000, 3000, 0));
    assert_eq!(wiped.data, full.data);
}

/// Issue 17, 2.3: small objects are sent, and each comes back merged with a large one.
#[test]
fn merges_that_do_not_fit_into_an_answer_are_fetched() {
    let (mut here, mut there) = replicas(&vec![Difference::Siblings; 200]);
    there.merged_max = 3;
    exchange(&mut here, &mut there, NOW, false).unwrap();
    assert_eq!(here.data, there.data);
}

#[test]
fn many_keys_of_one_tag_are_compared_in_pages() {
    let mut here = Replica::new();
    let mut there = Replica::new();
    for number in 0..1500u64 {
        let key = Key::new("b", &format!("{{tag}}{number}")).unwrap();
        let side = if number % 3 == 0 { &mut here } else { &mut there };
        side.put(key, write(None, 1, number + 1, "v"), None);
    }
    exchange(&mut here, &mut there, NOW, false).unwrap();
    assert_eq!((here.data.len(), &here.data), (1500, &there.data));
}

#[test]
fn recent_writes_are_skipped_unless_the_exchange_is_thorough() {
    for (recent_here, thorough) in [(true, false), (false, false), (true, true), (false, true)] {
        let (mut here, mut there) = replicas(&vec![Difference::Same; 20]);
        let side = if recent_here { &mut here } else { &mut there };
        side.put(key(50), write(None, 3, 1, "recent"), Some(NOW));
        let changed = write(side.data.get(&key(5)).map(|old| &**old), 3, 2, "recent");
        side.put(key(5), changed, Some(NOW));
        let cost = exchange(&mut here, &mut there, NOW, thorough).unwrap();
        let expected = if thorough { (2, 0) } else { (0, 2) };
        assert_eq!((cost.objects, cost.summary.skipped), expected, "{recent_here} {thorough}");
        let later = exchange(&mut here, &mut there, NOW + RECENT, false).unwrap();
        assert_eq!(later.objects, 2 - cost.objects, "{recent_here} {thorough}");
        assert_eq!(here.data, there.data);
    }
}

#[test]
fn answer_to_another_question_ends_the_exchange() {
    let (here, there) = replicas(&vec![Difference::OnlyHere; 100]);
    let bits = there.tree().bits();
    let hashes = there.tree().children(0, 0, 4).unwrap_or(vec![0]);
    let verdict = Verdict::Differs { bits, hashes };
    let begin = || Exchange::begin(1, here.partition.tree(), &verdict, false).unwrap().unwrap();
    let tree = here.partition.tree();
    let answers = [
        Answer::Nodes(vec![1, 2, 3]),
        Answer::Roots(Vec::new()),
        Answer::Objects { objects: Vec::new(), looked_at: 9, unverified: true },
        Answer::NotReady,
        Answer::Keys(answering::keys(&[], &[], Some(key(3)), false)),
    ];
    for answer in answers {
        let mut exchange = begin();
        assert!(matches!(exchange.step(), Step::List(_)));
        let refused = exchange.answered(here.partition.range(), tree, answer.clone());
        assert!(refused.is_err(), "{answer:?}");
    }
    let missing = Exchange::begin(1, None, &verdict, false);
    assert_eq!(missing.err(), Some(ExchangeError::NotReady));
}

#[test]
fn answer_that_repeats_a_region_ends_the_exchange() {
    let (here, _) = replicas(&vec![Difference::OnlyHere; 100]);
    let verdict = Verdict::Differs { bits: 0, hashes: vec![0] };
    let mut exchange = Exchange::begin(1, here.partition.tree(), &verdict, false).unwrap().unwrap();
    let held: Vec<LocalEntry> = here
        .data
        .iter()
        .map(|(key, object)| LocalEntry {
            key: key.clone(),
            object: object.clone(),
            recent: false,
            unverified: false,
        })
        .collect();
    let stop = held[5].key.clone();
    for expected in [Ok(()), Err(ExchangeError::UnexpectedAnswer)] {
        let Step::List(_) = exchange.step() else { panic!("first the keys are listed") };
        exchange.listed(held.clone(), false);
        let Step::Ask(Ask::Keys { .. }) = exchange.step() else { panic!("then the list is sent") };
        let answer = answering::keys(&[], &[], Some(stop.clone()), false);
        let told = exchange.answered(here.partition.range(), None, Answer::Keys(answer));
        assert_eq!(told, expected);
    }
}
