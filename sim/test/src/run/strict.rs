//! What `strict` adds to locks and queues: clients that stall or vanish, and the ends of probes.

use std::collections::BTreeSet;
use std::time::Duration;

use starling_harness::dice::Dice;
use starling_harness::internal::Latest;
use starling_harness::{Outcome, lock, queue};
use starling_world::system;

use super::{client, errors};

/// What an unreliable client makes of its `next` step, a release or an ack. The service takes back
/// what it holds after `expiry`. One that vanishes `disconnects`, or only forgets.
pub(super) fn unreliable<Op>(
    next: (Duration, Op),
    expiry: Duration,
    disconnects: bool,
) -> Option<(Duration, Op)> {
    let mut client = starling_harness::client();
    // Such clients hold the others up, so half of the seeds have none.
    let percent = Dice::new(client.seed).stream("unreliable", 0, 0).pick(&[0, 0, 5, 30]);
    if client.is_last || !client.rng.chance(percent) {
        return Some(next);
    }
    errors::note_unreliable_client();
    if client.rng.chance(50) {
        system::count("client_stalled");
        return Some((expiry * client.rng.within(90, 150) as u32 / 100, next.1));
    }
    system::count("client_vanished");
    if disconnects {
        client::disconnect();
    }
    None
}

/// Only a grant shows that a lock works. One that never `expires` stays with a client whose release
/// did not come, or came before its request. So the probe releases it for those.
pub(super) fn after_acquire(
    calls: Latest<'_, '_, lock::Op, lock::Response>,
    expires: bool,
) -> (bool, Vec<lock::Op>) {
    use lock::{Op, Response};
    let Some((Op::Acquire { owner, .. }, outcome)) = calls.next() else {
        return (false, Vec::new());
    };
    let (mut open, mut released) = (BTreeSet::new(), BTreeSet::new());
    match outcome {
        Outcome::Ok(Response::Granted(_)) | Outcome::Unknown => open.extend([owner]),
        Outcome::Ok(Response::Busy) if !expires => {
            for call in calls {
                match call {
                    (Op::Release { owner }, Outcome::Ok(_)) => released.extend([owner]),
                    (Op::Acquire { owner, .. }, Outcome::Ok(Response::Granted(_)))
                        if !released.contains(&owner) =>
                    {
                        open.extend([owner])
                    }
                    (Op::Acquire { owner, .. }, Outcome::Unknown) => open.extend([owner]),
                    _ => {}
                }
            }
        }
        Outcome::Ok(_) | Outcome::Failed => {}
    }
    (
        matches!(outcome, Outcome::Ok(Response::Granted(_))),
        open.into_iter().map(|owner| Op::Release { owner }).collect(),
    )
}

/// A probe acks the message that it has got.
pub(super) fn after_dequeue(
    calls: Latest<'_, '_, queue::Op, queue::Response>,
    queue: queue::Queue,
) -> (bool, Vec<queue::Op>) {
    (true, Vec::from_iter(calls.next().and_then(|(op, outcome)| Some(queue.next(&op, outcome)?.1))))
}
