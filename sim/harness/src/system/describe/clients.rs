//! The clients of a simulation, and their typed operations.

use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::check::{Call, Outcome, Types, types};
use super::recovery::{Latest, Recovery};
use super::role::Count;
use crate::dice::Die;
use crate::machine::ClientNo;

/// The most clients that a seed draws, if their number is open.
pub(crate) const CLIENTS_MAX: usize = 12;

/// The clients of a simulation.
#[derive(Clone)]
pub struct Clients {
    pub(crate) count: Count,
    /// Seeds draw the number of clients as they like.
    pub(crate) has_open_count: bool,
    pub(crate) operations: Arc<dyn Operations>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) per_second: Option<u32>,
    pub(crate) last: Option<Vec<Value>>,
    pub(crate) follow: Option<Follow>,
    pub(crate) arrange: Option<Arrange>,
    pub(crate) amend: Option<Amend>,
    pub(crate) recovery: Option<Recovery>,
}

/// Gets a call that has ended. Returns a pause and the next operation, if there is one.
type Follow = Arc<dyn Fn(&AnyCall) -> Option<(Duration, Value)> + Send + Sync>;

type Arrange = Arc<dyn Fn(Vec<&mut Value>, &mut Die) -> Vec<Value> + Send + Sync>;
type Amend = Arc<dyn Fn(&Value, ClientNo, &[AnyCall]) -> Value + Send + Sync>;

impl Clients {
    pub(crate) fn new<Op, R, F>(
        count: Count,
        draw: impl Fn(&mut Die) -> Op + Send + Sync + 'static,
        call: impl Fn(Op) -> F + Send + Sync + 'static,
    ) -> Self
    where
        Op: Serialize + DeserializeOwned + Debug + Send + 'static,
        R: Debug + Send + 'static,
        F: Future<Output = Outcome<R>> + Send + 'static,
    {
        let operations = Arc::new(Typed { draw, call, types: PhantomData });
        Self {
            count,
            has_open_count: false,
            operations,
            timeout: Some(Duration::from_secs(5)),
            per_second: None,
            last: None,
            follow: None,
            arrange: None,
            amend: None,
            recovery: None,
        }
    }

    /// An operation that takes longer is dropped, and its outcome is unknown. The default is 5 s.
    pub fn timeout(&mut self, timeout: Duration) -> &mut Self {
        self.timeout = Some(timeout);
        self
    }

    /// An operation may take any time while faults go on.
    pub fn no_timeout(&mut self) -> &mut Self {
        self.timeout = None;
        self
    }

    /// Lets each seed draw the number of clients.
    #[doc(hidden)]
    pub fn any_count(&mut self) -> &mut Self {
        (self.count, self.has_open_count) = ((1..=CLIENTS_MAX).into(), true);
        self
    }

    /// Sets the operations of all clients in one second. By default each seed draws 2 to 40, and
    /// each tenth seed is *busy*: it has 180 a second for 5 s, and no faults.
    ///
    /// # Panics
    /// Above 1,000.
    pub fn per_second(&mut self, operations: u32) -> &mut Self {
        assert!(operations <= 1_000, "{operations} operations a second: use at most 1,000");
        self.per_second = Some(operations);
        self
    }

    /// Sets the operations that must succeed after the faults, such as a read of each key. By
    /// default one is drawn for each node.
    ///
    /// # Panics
    /// If one is not an operation of these clients.
    pub fn last<Op: Serialize>(&mut self, operations: impl IntoIterator<Item = Op>) -> &mut Self {
        let operations: Vec<Value> = operations.into_iter().map(|op| to_json(&op)).collect();
        for op in &operations {
            if let Err(error) = self.operations.describe(op) {
                panic!("`last` has {op}, which is no operation of the clients: {error}");
            }
        }
        self.last = Some(operations);
        self
    }

    /// `change` gets the drawn operations of a plan, in the order of their times. It returns those
    /// that come first after the faults.
    pub(crate) fn arrange<Op: Serialize + DeserializeOwned + 'static, R: 'static>(
        &mut self,
        change: fn(&mut [Op], &mut Die) -> Vec<Op>,
    ) -> &mut Self {
        let (made, wanted) = (self.operations.types(), types::<Op, R>());
        assert!(made == wanted, "this model is for {}; clients make {}", wanted.1, made.1);
        self.last.get_or_insert_default();
        self.arrange = Some(Arc::new(move |texts, rng| {
            let mut all = Vec::from_iter(texts.iter().map(|op| from_json(op)));
            let last = change(&mut all, rng);
            texts.into_iter().zip(&all).for_each(|(text, op)| *text = to_json(op));
            last.iter().map(to_json).collect()
        }));
        self
    }

    /// `change` gets each operation right before its call, and the earlier calls of its client.
    pub(crate) fn amend<Op: Serialize + DeserializeOwned + 'static, R: 'static>(
        &mut self,
        change: impl Fn(Op, Latest<'_, '_, Op, R>) -> Op + Send + Sync + 'static,
    ) -> &mut Self {
        self.amend = Some(Arc::new(move |op, client, calls| {
            let own = calls.iter().rev().filter(|call| call.client == client);
            to_json(&change(from_json(op), &mut own.filter_map(typed)))
        }));
        self
    }

    /// Demands that what worked before the faults works again.
    #[doc(hidden)]
    pub fn recovery(&mut self, recovery: Option<Recovery>) -> &mut Self {
        self.recovery = recovery;
        self
    }

    /// Lets an operation lead to another one, such as the release of a lock. `next` gets each
    /// operation with its outcome, and returns a pause and what the same client does after it.
    ///
    /// # Panics
    /// If the types are not those of the clients.
    pub fn follow<Op: Serialize + DeserializeOwned + 'static, R: 'static>(
        &mut self,
        next: impl Fn(&Op, Outcome<&R>) -> Option<(Duration, Op)> + Send + Sync + 'static,
    ) -> &mut Self {
        let (made, wanted) = (self.operations.types(), types::<Op, R>());
        assert!(made == wanted, "`follow` is for {}; clients make {}", wanted.1, made.1);
        self.follow = Some(Arc::new(move |call| {
            let (op, outcome) = typed(call)?;
            next(&op, outcome).map(|(pause, op)| (pause, to_json(&op)))
        }));
        self
    }
}

/// The operation that a client is performing.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Client {
    /// The number of the client.
    pub number: ClientNo,
    /// The id of the operation, which no other one has.
    pub operation: u32,
    /// Random numbers for this attempt alone. They stay the same when shrinking removes others.
    pub rng: Die,
    /// True if the faults are over and every node is ready.
    pub is_last: bool,
    /// The seed of the run.
    pub seed: u64,
    /// The place of the target that a probe must go to.
    #[doc(hidden)]
    pub target: Option<usize>,
    /// Why the operation has not succeeded, if the client has said so.
    pub(crate) reason: Option<String>,
}

thread_local! {
    /// The clients of the run on this thread, by the numbers of their machines.
    pub(crate) static CLIENTS: RefCell<BTreeMap<u32, Client>> = RefCell::default();
}

/// The operation that the calling client is performing.
///
/// # Panics
/// If it is not called from an operation.
pub fn client() -> Client {
    with_client(|client| client.clone())
}

/// Says why the calling client's operation has not succeeded. A failure of `progress` shows it.
pub fn explain(reason: String) {
    with_client(|client| client.reason = Some(reason));
}

fn with_client<T>(access: impl FnOnce(&mut Client) -> T) -> T {
    #[cfg(madsim)]
    let machine = starling_world::process::current().machine.number();
    #[cfg(not(madsim))]
    let machine = 0;
    let result = CLIENTS.with_borrow_mut(|clients| clients.get_mut(&machine).map(access));
    result.expect("only an operation of a client may call `client()`")
}

/// A response of any type.
pub(crate) trait Response: Any + Debug + Send {}

impl<R: Any + Debug + Send> Response for R {}

/// A call whose operation is as in the plan.
pub(crate) type AnyCall = Call<Value, Box<dyn Response>>;

/// An operation under way.
type Calling = Pin<Box<dyn Future<Output = Outcome<Box<dyn Response>>> + Send>>;

/// The operations of the clients, of any type.
pub(crate) trait Operations: Send + Sync {
    fn types(&self) -> Types;

    fn draw(&self, die: &mut Die) -> Value;

    /// The `Debug` text of an operation. The error says why it is none.
    fn describe(&self, op: &Value) -> Result<String, serde_json::Error>;

    fn call(&self, op: &Value) -> Calling;

    /// The `Vec<Call<Op, R>>` for the checks.
    fn history(&self, calls: Vec<AnyCall>) -> Box<dyn Any>;
}

struct Typed<D, C, T> {
    draw: D,
    call: C,
    types: PhantomData<fn() -> T>,
}

impl<Op, R, F, D, C> Operations for Typed<D, C, (Op, R, F)>
where
    Op: Serialize + DeserializeOwned + Debug + Send + 'static,
    R: Debug + Send + 'static,
    F: Future<Output = Outcome<R>> + Send + 'static,
    D: Fn(&mut Die) -> Op + Send + Sync,
    C: Fn(Op) -> F + Send + Sync,
{
    fn types(&self) -> Types {
        types::<Op, R>()
    }

    fn draw(&self, die: &mut Die) -> Value {
        to_json(&(self.draw)(die))
    }

    fn describe(&self, op: &Value) -> Result<String, serde_json::Error> {
        Op::deserialize(op).map(|op| format!("{op:?}"))
    }

    fn call(&self, op: &Value) -> Calling {
        let calling = (self.call)(from_json(op));
        Box::pin(async move { map(calling.await, |response| Box::new(response) as Box<_>) })
    }

    fn history(&self, calls: Vec<AnyCall>) -> Box<dyn Any> {
        let typed = |Call { id, client, op, outcome, from_ns, to_ns }: AnyCall| {
            let outcome = map(outcome, |response| {
                *(response as Box<dyn Any>).downcast::<R>().expect("`call` has made it")
            });
            Call { id, client, op: from_json::<Op>(&op), outcome, from_ns, to_ns }
        };
        Box::new(calls.into_iter().map(typed).collect::<Vec<_>>())
    }
}

fn map<R, T>(outcome: Outcome<R>, change: impl FnOnce(R) -> T) -> Outcome<T> {
    match outcome {
        Outcome::Ok(response) => Outcome::Ok(change(response)),
        Outcome::Failed => Outcome::Failed,
        Outcome::Unknown => Outcome::Unknown,
    }
}

/// The operation and the outcome of `call`. `None`: its response has another type.
pub(crate) fn typed<Op: DeserializeOwned, R: 'static>(call: &AnyCall) -> Option<(Op, Outcome<&R>)> {
    let outcome = match &call.outcome {
        Outcome::Ok(response) => Outcome::Ok((&**response as &dyn Any).downcast_ref()?),
        Outcome::Failed => Outcome::Failed,
        Outcome::Unknown => Outcome::Unknown,
    };
    Some((from_json(&call.op), outcome))
}

pub(crate) fn to_json(op: &impl Serialize) -> Value {
    serde_json::to_value(op).unwrap_or_else(|error| panic!("an operation must be JSON: {error}"))
}

fn from_json<Op: DeserializeOwned>(op: &Value) -> Op {
    Op::deserialize(op).unwrap_or_else(|error| panic!("{op} cannot be read again: {error}"))
}
