//! A replica misses a write. Another node keeps it as a hint, and hands it off later.

use starling_harness::Sim;

use super::store::{self, SECOND, hints, put, status, stored};

#[starling_harness::test(seeds = 20)]
fn a_hint_is_handed_off(sim: &mut Sim) {
    store::cluster(sim, 4);
    sim.script(async |control| {
        // The key has three replicas, and then a fallback.
        assert_eq!(store::preference_list().await?, ["n-4", "n-3", "n-1", "n-2"]);
        control.kill("n-3");
        let is_missed = async || Ok(status("n-1", "n-3").await? == "down");
        control.eventually("n-1 knows that n-3 is down", 30 * SECOND, is_missed).await;
        control.note(format!("write milk: {}", put("n-1", "milk", 3).await?));

        // A hint is as durable as any other write.
        control.power_off("n-2");
        control.restart("n-2").await;
        assert_eq!(hints("n-2", "n-3").await?, 1);

        // Only n-2 can reach n-3, so no anti-entropy can bring the write.
        control.cut("n-3", "n-1");
        control.cut("n-3", "n-4");
        control.restart("n-3").await;
        let has_arrived = async || Ok(stored("n-3") == ["milk"]);
        control.eventually("n-3 stores milk", 30 * SECOND, has_arrived).await;
        control.heal();
        let is_dropped = async || Ok(hints("n-2", "n-3").await? == 0);
        control.eventually("n-2 has dropped its hint", 30 * SECOND, is_dropped).await;
        Ok(())
    });
    sim.snapshot(|story| {
        insta::assert_snapshot!(story, @r#"
        kill n-3
        n-1 knows that n-3 is down
        write milk: {"hinted":1,"received":3,"required":3}
        power off n-2
        restart n-2
        cut n-3 <-> n-1
        cut n-3 <-> n-4
        restart n-3
        n-3 stores milk
        heal
        n-2 has dropped its hint
        "#);
    });
}
