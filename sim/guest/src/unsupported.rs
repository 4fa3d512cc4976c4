//! Where no guest can run.

use std::future::{Future, Ready};
use std::process::Termination;

use starling_harness::{Outcome, Sim};

use crate::{Data, Program};

const NEEDS: &str = "guests need Linux 5.11 or later on x86-64, with glibc. Here, use a container \
                     or a virtual machine, or port the program to `starling-runtime`";

/// The system calls that are answered.
pub const CALLS: &[&str] = &[];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Function;

impl Function {
    pub(crate) fn of_main<T: Termination>(_main: fn() -> T) -> Self {
        Self
    }
}

pub(crate) fn serve(_program: Program) -> Ready<()> {
    panic!("{NEEDS}")
}

pub(crate) fn perform<Op, R, F: Future<Output = Outcome<R>>>(
    _call: fn(Op) -> F,
    _op: Op,
) -> Ready<Outcome<R>> {
    panic!("{NEEDS}")
}

pub(crate) fn set_script<S>(sim: &mut Sim, _script: S) {
    sim.script(async |_| panic!("{NEEDS}"));
}

pub(crate) fn observe<T: Data>(_value: &T) {}

pub(crate) fn mutant(_name: &'static str) -> bool {
    false
}
