//! The protocol against one key in memory, whose responses can be lost.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Value {
    #[default]
    None,
    Own(u64),
    Other,
    Permanent,
}

#[derive(Default)]
struct Memory {
    now: Cell<Duration>,
    value: Cell<Value>,
    /// How the next requests fail. Each takes its whole timeout.
    troubles: RefCell<VecDeque<Trouble>>,
}

impl Memory {
    fn request<T>(&self, timeout: Duration, apply: impl FnOnce() -> T) -> Result<T, Trouble> {
        let Some(trouble) = self.troubles.borrow_mut().pop_front() else { return Ok(apply()) };
        if trouble == Trouble::UnknownOutcome {
            apply();
        }
        self.now.update(|now| now + timeout);
        Err(trouble)
    }

    fn replace(&self, before: Value, after: Value) -> bool {
        let matches = self.value.get() == before;
        if matches {
            self.value.set(after);
        }
        matches
    }
}

impl LockKey for Memory {
    type Etag = u64;
    type Other = ();
    type Error = Trouble;

    fn now(&self) -> Duration {
        self.now.get()
    }

    async fn sleep(&self, time: Duration) {
        self.now.update(|now| now + time);
    }

    fn trouble(error: &Trouble) -> Trouble {
        *error
    }

    async fn create(&self, timeout: Duration) -> Result<Option<u64>, Trouble> {
        self.request(timeout, || self.replace(Value::None, Value::Own(1)).then_some(1))
    }

    async fn prolong(&self, etag: &u64, timeout: Duration) -> Result<Option<u64>, Trouble> {
        let next = etag + 1;
        self.request(timeout, || self.replace(Value::Own(*etag), Value::Own(next)).then_some(next))
    }

    async fn read(&self, timeout: Duration) -> Result<Holder<Self>, Trouble> {
        self.request(timeout, || match self.value.get() {
            Value::None => Holder::Nobody,
            Value::Own(etag) => Holder::Own(etag),
            Value::Other => Holder::Other(()),
            Value::Permanent => Holder::NoLease(Trouble::Refusal),
        })
    }

    async fn await_turn(
        &self,
        (): (),
        wait: Duration,
        timeout: Duration,
    ) -> Result<Holder<Self>, Trouble> {
        self.sleep(wait).await;
        self.read(timeout).await
    }

    async fn delete(&self, etag: &u64, timeout: Duration) -> Result<bool, Trouble> {
        self.request(timeout, || self.replace(Value::Own(*etag), Value::None))
    }
}

fn run<T>(future: impl Future<Output = T>) -> T {
    let Poll::Ready(output) = pin!(future).poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("nothing here waits")
    };
    output
}

fn lease(value: Value, troubles: &[Trouble]) -> Lease<Memory> {
    let key = Memory { value: value.into(), ..Memory::default() };
    key.troubles.borrow_mut().extend(troubles);
    Lease::new(key, Terms { ttl: TTL, timeout: 10 * SECOND, has_other_nodes: false })
}

fn acquired() -> (Lease<Memory>, Held<u64>) {
    let lease = lease(Value::None, &[]);
    let held = run(lease.acquire(Duration::MAX, |_| {})).unwrap().unwrap();
    (lease, held)
}

#[test]
fn a_lease_is_renewed_after_a_quarter_and_lost_after_three() {
    let (lease, mut held) = acquired();
    assert_eq!((held.renew_at, held.lost_at), (5 * SECOND, 15 * SECOND));
    run(lease.await_renewal(&held));
    assert_eq!(run(lease.renew(&mut held)), Renewal::Done);
    assert_eq!((held.renew_at, held.lost_at), (10 * SECOND, 20 * SECOND));
    assert_eq!(run(lease.release(held)), Ok(true));
    assert_eq!(lease.key.value.get(), Value::None);
}

#[test]
fn a_create_whose_response_is_lost_counts_from_a_renewal() {
    let lease = lease(Value::None, &[Trouble::UnknownOutcome]);
    let held = run(lease.acquire(Duration::ZERO, |_| {})).unwrap().unwrap();
    assert_eq!(held.etag, 2);
    assert_eq!(held.lost_at, lease.key.now() + 15 * SECOND);
}

#[test]
fn a_wait_ends_in_time() {
    let taken = lease(Value::Other, &[]);
    assert!(run(taken.acquire(25 * SECOND, |_| {})).unwrap().is_none());
    assert_eq!(taken.key.now(), 25 * SECOND);

    let down = lease(Value::None, &[Trouble::Outage; 99]);
    assert_eq!(run(down.acquire(2 * SECOND, |_| {})).unwrap_err(), Trouble::Outage);
    assert_eq!(down.key.now(), 2 * SECOND);

    let permanent = lease(Value::Permanent, &[]);
    assert_eq!(run(permanent.acquire(Duration::MAX, |_| {})).unwrap_err(), Trouble::Refusal);
}

#[test]
fn one_node_that_hangs_does_not_use_up_the_wait() {
    let mut lease = lease(Value::None, &[Trouble::Outage]);
    lease.terms.has_other_nodes = true;
    assert!(run(lease.acquire(SECOND, |_| {})).unwrap().is_some());
}

#[test]
fn a_renewal_whose_response_is_lost_extends_nothing_and_loses_nothing() {
    let (lease, mut held) = acquired();
    lease.key.troubles.borrow_mut().push_back(Trouble::UnknownOutcome);
    assert_eq!(run(lease.renew(&mut held)), Renewal::Failed(Trouble::UnknownOutcome));
    assert_eq!(run(lease.renew(&mut held)), Renewal::Outdated);
    assert_eq!(held.lost_at, 15 * SECOND);
    assert_eq!(run(lease.renew(&mut held)), Renewal::Done);
    lease.key.value.set(Value::Permanent);
    assert_eq!(run(lease.renew(&mut held)), Renewal::TakenAway);
}

#[test]
fn a_release_tells_its_own_delete_from_that_of_another() {
    let (lease, held) = acquired();
    lease.key.troubles.borrow_mut().push_back(Trouble::UnknownOutcome);
    assert_eq!(run(lease.release(held)), Ok(true));

    let (lease, held) = acquired();
    lease.key.value.set(Value::Other);
    assert_eq!(run(lease.release(held)), Ok(false));
    assert_eq!(lease.key.value.get(), Value::Other);
}
