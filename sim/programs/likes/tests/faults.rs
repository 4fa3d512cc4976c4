//! The scripts of `sim/docs/your-system.md`.

use std::time::Duration;
use starling_guest::{Guests, Program};
use starling_harness::{ScriptResult, Sim};

#[starling_harness::test(seeds = 50)]
fn likes_survive(sim: &mut Sim) {
    sim.program("app", 1, |_| Program::new(env!("CARGO_BIN_EXE_likes"))).ready_on(8080);
    sim.tokio_script(async |control| {
        assert_eq!(like().await?, "1");
        control.cut("client", "app");
        assert!(like().await.is_err());
        control.heal();
        control.restart("app").await;
        assert_eq!(like().await?, "2");
        Ok(())
    });
}

async fn like() -> ScriptResult<String> {
    let request = reqwest::Client::new().post("http://app:8080/like");
    Ok(request.timeout(Duration::from_secs(10)).send().await?.text().await?)
}

#[starling_harness::test(seeds = 10)]
#[rustfmt::skip]
fn faults_begin_at_steps(sim: &mut Sim) {
    use starling_harness::{Fault, When};

    sim.program("app", 1, |_| Program::new(env!("CARGO_BIN_EXE_likes"))).ready_on(8080);
    sim.tokio_script(async |control| {
        control.inject_at(When::disk("app", "writes"), Fault::PowerLoss.on("app"));
        assert!(like().await.is_err());
        control.restart("app").await;
        control.inject_at(When::response("app", "client", "POST /like"), Fault::ConnectionReset.on("app"));
        assert!(like().await.is_err());
        Ok(())
    });
}
