//! The script of a scripted test as a guest: a client whose only operation is the whole script.

use starling_harness::internal::{Command, execute, with_causes};
use starling_harness::{Control, Outcome, ScriptResult, Sim};

use crate::linux::client::perform;
use crate::linux::task::function::call_simulator;

/// Only the type of the script reaches the guest, so it must have no data.
pub(crate) fn set_script<S: AsyncFn(Control) -> ScriptResult + Copy + 'static>(
    sim: &mut Sim,
    _script: S,
) {
    sim.script(async |_| match perform(run::<S>, ()).await {
        Outcome::Ok(result) => Ok(result?),
        Outcome::Failed | Outcome::Unknown => panic!("the process of the script has ended"),
    });
}

/// Runs in the guest.
#[expect(unsafe_code, reason = "it makes a closure from its type")]
async fn run<S: AsyncFn(Control) -> ScriptResult + Copy>((): ()) -> Outcome<Result<(), String>> {
    assert_eq!(size_of::<S>(), 0);
    // SAFETY: it has no bytes, and is a copy of the value that `set_script` got.
    let script: S = unsafe { std::mem::zeroed() };
    let control = Control::new(send, |time| Box::pin(tokio::time::sleep(time)));
    Outcome::Ok(script(control).await.map_err(|error| with_causes(&*error)))
}

fn send(command: Command) -> u64 {
    let receive = |json: &[u8]| execute(serde_json::from_slice(json).expect("it is a command"));
    call_simulator(receive, &serde_json::to_vec(&command).expect("a command is JSON"))
}
