//! Generated histories of concurrent writes. They show that the merges keep their promises, and all
//! clients must merge them in the same way.

use std::fmt::Debug;

use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde::Serialize;
use serde_json::{Value, json};
use starling_client::merges::{Cart, Counter, Map, Merge, Set};

const WRITES: usize = 60;
const CASES: usize = 30;

/// Returns cases for `merges` in the table.
pub(super) fn cases() -> Vec<Value> {
    let mut counted = 0;
    let (total, counters) = history("counter", &Counter, |random, total| {
        let step = random.random_range(-3..=5);
        counted += step;
        total + step
    });
    assert_eq!(Counter.read(&total), counted, "each step counts once");
    let (_, sets) = history("set", &Set, |random, mut set| {
        let text = name(random);
        if !set.remove(&text) {
            set.insert(text);
        }
        set
    });
    let (_, maps) = history("map", &Map, |random, mut map| {
        let field = name(random);
        if map.remove(&field).is_none() || random.random_bool(0.7) {
            map.insert(field, json!([random.random_range(0..3), null]));
        }
        map
    });
    let (_, carts) = history("cart", &Cart, |random, mut cart| {
        cart.insert(name(random), random.random_range(0..6));
        cart
    });
    [counters, sets, maps, carts].concat()
}

fn name(random: &mut ChaCha8Rng) -> String {
    // In JavaScript, every object seems to have a `constructor`.
    ["milk", "eggs", "constructor", "ü"][random.random_range(0..4)].to_owned()
}

/// Writes again and again after two earlier values. Returns all writes merged, and cases of three
/// concurrent values.
fn history<M: Merge>(
    name: &str,
    merge: &M,
    mut change: impl FnMut(&mut ChaCha8Rng, M::Seen) -> M::Seen,
) -> (M::Stored, Vec<Value>)
where
    M::Stored: Clone + Debug + PartialEq,
    M::Seen: Serialize,
{
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut written = vec![M::Stored::default()];
    let any = |random: &mut ChaCha8Rng, written: &[M::Stored]| {
        written[random.random_range(0..written.len())].clone()
    };
    for _ in 0..WRITES {
        let old = merge.merge(vec![any(&mut random, &written), any(&mut random, &written)]);
        let wanted = change(&mut random, merge.read(&old));
        let new = merge.write(old.clone(), wanted);
        assert_eq!(merge.merge(vec![new.clone(), old]), new, "a write wins over what it has seen");
        written.push(new);
    }
    let cases = (0..CASES).map(|_| {
        let values: [M::Stored; 3] = std::array::from_fn(|_| any(&mut random, &written));
        let merged = merge.merge(values.to_vec());
        let [first, second, third] = values.clone();
        let in_pairs = merge.merge(vec![merge.merge(vec![third, second]), first]);
        assert_eq!(in_pairs, merged, "the order does not matter");
        json!({ "merge": name, "values": values, "gives": merged, "reads": merge.read(&merged) })
    });
    let cases = cases.collect();
    (merge.merge(written), cases)
}
