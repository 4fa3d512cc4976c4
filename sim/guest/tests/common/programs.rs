//! What the tests of installed programs share: a macro, and checks of registers over HTTP.

/// Like `#[starling_harness::test]`, for a simulation that needs a program. `$find` returns its
/// path, or `None` to skip the test. `$describe` gets the `Sim` and that path.
macro_rules! simulation {
    ($name:ident, seeds = $seeds:expr, $find:expr, $describe:expr) => {
        #[test]
        fn $name() {
            static PROGRAM: std::sync::OnceLock<std::path::PathBuf> = std::sync::OnceLock::new();
            let Some(program) = $find else { return };
            PROGRAM.set(program).unwrap();
            let test = starling_harness::testing::Test {
                path: concat!(module_path!(), "::", stringify!($name)),
                manifest_folder: env!("CARGO_MANIFEST_DIR"),
                seeds: $seeds,
            };
            test.run(|sim| $describe(sim, PROGRAM.get().unwrap().as_path()));
        }
    };
}

use starling_guest::{Guests as _, Program};
use starling_harness::register::{Op, Register, Response};
use starling_harness::{Outcome, Sim, linearizable};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::common;

/// Runs `program` as the machine `server-1` under the usual faults, and checks its registers.
pub(crate) fn serve_registers(
    sim: &mut Sim,
    program: impl Fn() -> Program + Send + Sync + 'static,
) {
    sim.program("server", 1, move |_| program()).ready_on(8080);
    sim.tokio_clients(2, Op::draw, call).per_second(2);
    sim.check(linearizable(Register::default()).by_key(Op::key));
}

async fn call(op: Op) -> Outcome<Response> {
    let request = match op {
        Op::Read { key } => format!("GET /{key}"),
        Op::Write { key, value } => format!("PUT /{key}/{value}"),
        Op::CompareAndSet { .. } => unreachable!("it is not drawn"),
    };
    let Ok(mut stream) = tokio::net::TcpStream::connect("server:8080").await else {
        return Outcome::Failed;
    };
    let mut response = String::new();
    stream.write_all(format!("{request} HTTP/1.0\r\n\r\n").as_bytes()).await.ok();
    stream.read_to_string(&mut response).await.ok();
    match response.split_once("\r\n\r\n").and_then(|(_, body)| body.strip_suffix('\n')) {
        None => Outcome::Unknown,
        Some("ok") => Outcome::Ok(Response::Written),
        Some("none") => Outcome::Ok(Response::Value(None)),
        Some(value) => Outcome::Ok(Response::Value(Some(value.parse().unwrap()))),
    }
}

/// Asserts that two runs of each of the first seeds of the simulation `test` have one digest.
pub(crate) fn assert_replays(test: &str) {
    let (text, passed) = common::command(test, "check-determinism --seeds 1..2");
    assert!(passed && text.contains(": deterministic"), "{text}");
}

/// Asserts that a sweep of the simulation `test` finds `mutant`, by a history that is not
/// linearizable.
pub(crate) fn assert_finds(test: &str, mutant: &str) {
    let (text, passed) = common::command(test, &format!("sweep --seeds 1..40 --mutant {mutant}"));
    assert!(!passed && text.contains("safety: linearizable"), "{text}");
}
