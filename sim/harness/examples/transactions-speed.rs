//! Measures the check `transactions` on 100,000 transactions, with and without anomalies.

use std::collections::BTreeMap;

use starling_harness::dice::Dice;
use starling_harness::machine::ClientNo;
use starling_harness::transactions::{Isolation, Op, Response, Step, Transactions};
use starling_harness::{Call, Check as _, Outcome, output};

/// Ten transactions overlap. This share of those with one read find an empty list.
fn history(stale_percent: u64) -> Vec<Call<Op, Response>> {
    let (mut rng, mut lists) =
        (Dice::new(1).stream("speed", 0, 0), BTreeMap::<u64, Vec<u64>>::new());
    let call = |id: u32| {
        let (mut steps, mut reads, from_ns) =
            (Op::draw(&mut rng).steps(), Vec::new(), u64::from(id));
        for step in &mut steps {
            if let Step::Append { key, value } = step {
                *key += from_ns / 25;
                lists.entry(*key).or_default().push(*value);
            } else if let Step::Read(key) = step {
                *key += from_ns / 25;
                reads.push(lists.get(key).cloned().unwrap_or_default());
            }
        }
        if steps.len() == 1 && rng.chance(stale_percent) {
            reads.iter_mut().for_each(Vec::clear);
        }
        let (op, outcome) = (Op::Transaction(steps), Outcome::Ok(Response::Committed(reads)));
        Call { id, client: ClientNo(id % 10 + 1), op, outcome, from_ns, to_ns: from_ns + 9 }
    };
    (0..100_000).map(call).collect()
}

fn main() {
    for history in [0, 50].map(history) {
        let started = std::time::Instant::now();
        let checked = Transactions::new(Isolation::StrictSerializable).check(&history);
        let found = checked.violation.map_or("no anomaly".to_owned(), |violation| violation.text);
        output::line(&format!("{:.2?}: {found}", started.elapsed()));
    }
}
