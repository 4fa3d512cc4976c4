//! A scripted test whose script and server are both guests on plain tokio.

use std::time::Duration;

use starling_guest::{Guests as _, Program, mutant};
use starling_harness::{ScriptResult, Sim};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::common::command;

async fn next_number() -> ScriptResult<u64> {
    let request = async {
        let mut stream = TcpStream::connect("counter:7000").await?;
        stream.write_u8(1).await?;
        stream.read_u64().await
    };
    Ok(tokio::time::timeout(Duration::from_secs(10), request).await??)
}

#[starling_harness::test(seeds = 10)]
fn numbers_rise(sim: &mut Sim) {
    let program = |_: &_| {
        Program::call(crate::main_of_counter)
            .env("MISTAKE", if mutant("no-sync") { "no-sync" } else { "" })
    };
    sim.program("counter", 1, program).ready_on(7000);
    sim.mutant("no-sync", "the counter does not sync its file");
    sim.tokio_script(async |control| {
        let first = next_number().await?;
        control.cut("client", "counter");
        control.note(next_number().await.unwrap_err());
        control.heal();
        control.power_off("counter");
        control.restart("counter").await;
        assert!(next_number().await? > first, "a number is given twice");
        Ok(())
    });
    sim.snapshot(|story| {
        assert!(
            story.starts_with("cut client <-> counter\ndeadline has elapsed\nheal\n"),
            "{story}"
        )
    });
}

#[test]
fn it_passes_explore_and_finds_a_missing_sync() {
    let (text, passed) = command("scripts::numbers_rise", "explore");
    assert!(passed && text.contains("script:disturbed"), "{text}");
    let (text, passed) = command("scripts::numbers_rise", "sweep --seeds 1..31 --mutant no-sync");
    assert!(!passed && text.contains("a number is given twice"), "{text}");
}
