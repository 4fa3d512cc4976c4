//! The history of the clients, and checks of it.

use std::any::{Any, TypeId, type_name};
use std::collections::BTreeMap;

use crate::machine::ClientNo;
use crate::page::Interval;

/// What a client knows of its operation in the end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<R> {
    /// It took effect, with this response.
    Ok(R),
    /// It certainly had no effect, such as after a refused connection.
    Failed,
    /// It may have taken effect, or may yet, such as after a timeout.
    Unknown,
}

/// One operation of a client, with its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call<Op, R> {
    /// The operation's id in the plan. Its repetitions and the operations that follow it share it.
    pub id: u32,
    /// The client.
    pub client: ClientNo,
    /// The operation.
    pub op: Op,
    /// Its outcome.
    pub outcome: Outcome<R>,
    /// When it began, in nanoseconds of the true time.
    pub from_ns: u64,
    /// When it ended; the end of the run if it never did.
    pub to_ns: u64,
}

/// A safety property of a history.
pub trait Check<Op, R>: Send + Sync + 'static {
    /// The name of the invariant.
    fn name(&self) -> &str;

    /// False for an operation that stores nothing.
    #[doc(hidden)]
    fn may_write(&self, _op: &Op) -> bool {
        true
    }

    /// Checks the calls of one run, which are in the order of their starts.
    fn check(&self, history: &[Call<Op, R>]) -> Checked;
}

/// What a check found in one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// The number of cases that it checked.
    pub cases: u64,
    /// The number of cases that it could not check, by reason.
    pub exempt: BTreeMap<&'static str, u64>,
    /// The first violation.
    pub violation: Option<Violation>,
}

/// What must never happen, and did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// A sentence.
    pub text: String,
    /// The places in the history of the calls that prove it. The report marks them.
    pub calls: Vec<usize>,
    /// Those calls as a picture.
    pub(crate) counterexample: Vec<Interval>,
    /// The places of those that have written nothing, so that no lost write is theirs.
    pub(crate) reads: Vec<usize>,
}

impl Violation {
    /// A violation that the calls at these places in the history prove.
    pub fn new(text: impl Into<String>, calls: impl IntoIterator<Item = usize>) -> Self {
        Self { text: text.into(), calls: calls.into_iter().collect(), ..Self::default() }
    }
}

impl From<String> for Violation {
    fn from(text: String) -> Self {
        Self::new(text, [])
    }
}

/// A check that is a function. Its error is a sentence, or a [`Violation`].
pub fn invariant<Op, R, E: Into<Violation>>(
    name: &str,
    check: impl Fn(&[Call<Op, R>]) -> Result<(), E> + Send + Sync + 'static,
) -> impl Check<Op, R> {
    Invariant { name: name.to_owned(), check }
}

struct Invariant<F> {
    name: String,
    check: F,
}

impl<Op, R, E, F> Check<Op, R> for Invariant<F>
where
    E: Into<Violation>,
    F: Fn(&[Call<Op, R>]) -> Result<(), E> + Send + Sync + 'static,
{
    fn name(&self) -> &str {
        &self.name
    }

    fn check(&self, history: &[Call<Op, R>]) -> Checked {
        let violation = (self.check)(history).err().map(Into::into);
        Checked { cases: history.len() as u64, violation, ..Checked::default() }
    }
}

/// The type of a history, with its name.
pub(crate) type Types = (TypeId, &'static str);

pub(crate) fn types<Op: 'static, R: 'static>() -> Types {
    (TypeId::of::<(Op, R)>(), type_name::<(Op, R)>())
}

/// Checks a `Vec<Call<Op, R>>`.
type Erased = Box<dyn Fn(&dyn Any) -> Checked + Send + Sync>;

/// A check of any types.
pub(crate) struct AnyCheck {
    pub(crate) name: String,
    pub(crate) types: Types,
    pub(crate) check: Erased,
}

impl AnyCheck {
    pub(crate) fn new<Op: 'static, R: 'static>(check: impl Check<Op, R>) -> Self {
        let name = check.name().to_owned();
        let check =
            move |history: &dyn Any| {
                let history = history.downcast_ref::<Vec<Call<Op, R>>>();
                let history = history.expect("a check has the types of the clients");
                let mut checked = check.check(history);
                if let Some(Violation { calls, reads, .. }) = &mut checked.violation {
                    reads.extend(calls.iter().filter(|at| {
                        history.get(**at).is_some_and(|call| !check.may_write(&call.op))
                    }));
                }
                checked
            };
        Self { name, types: types::<Op, R>(), check: Box::new(check) }
    }
}
