//! Laws of merging and encoding, over random histories.

use proptest::prelude::*;
use proptest::sample::Index;

use super::history::{History, events};
use crate::object::Object;

fn merged(one: &Object, other: &Object) -> Object {
    let mut result = one.clone();
    result.merge(other);
    result
}

proptest! {
    /// `history` checks this after every event.
    #[test]
    fn replicas_hold_the_writes_that_were_not_replaced(events in events()) {
        History::run(&events).converge();
    }

    #[test]
    fn merge_is_commutative_associative_and_idempotent(
        events in events(), picks: [(Index, Index, Index); 8],
    ) {
        let objects = History::run(&events).objects;
        for (a, b, c) in picks {
            let a = a.get(&objects);
            let b = b.get(&objects);
            let c = c.get(&objects);
            prop_assert_eq!(merged(a, b), merged(b, a));
            prop_assert_eq!(merged(&merged(a, b), c), merged(a, &merged(b, c)));
            prop_assert_eq!(&merged(a, a), a);
            let both = merged(a, b);
            prop_assert_eq!(&merged(&both, a), &both);
            prop_assert!(both.context().covers(a.context()));
        }
    }

    #[test]
    fn encoding_round_trips_and_is_unique(events in events(), pick: Index) {
        let objects = History::run(&events).objects;
        let one = pick.get(&objects);
        for other in &objects {
            let bytes = other.to_bytes();
            let most = other.size_bytes();
            prop_assert!(bytes.len() <= most, "{} of {most}", bytes.len());
            prop_assert!(Object::from_bytes(&bytes).is_ok_and(|back| back == *other));
            prop_assert_eq!(one == other, one.to_bytes() == bytes);
        }
    }

    #[test]
    fn damaged_bytes_are_refused_or_decode_to_a_valid_object(
        events in events(), pick: Index, at: Index, byte: u8, cut: Index,
    ) {
        let objects = History::run(&events).objects;
        let bytes = pick.get(&objects).to_bytes();
        let mut damaged = bytes.clone();
        damaged[at.index(bytes.len())] = byte;
        for damaged in [&damaged[..], &bytes[..cut.index(bytes.len())]] {
            if let Ok(object) = Object::from_bytes(damaged) {
                prop_assert_eq!(object.to_bytes(), damaged);
                // A merge with the decoded object does not panic either.
                for other in &objects {
                    let mut other = other.clone();
                    other.merge(&object);
                }
            }
        }
    }

    #[test]
    fn random_bytes_never_panic(bytes: Vec<u8>) {
        let mut with_format = vec![1];
        with_format.extend_from_slice(&bytes);
        for bytes in [bytes, with_format] {
            if let Ok(object) = Object::from_bytes(&bytes) {
                prop_assert_eq!(&object.to_bytes(), &bytes);
            }
        }
    }
}
