//! Gossip tells a dead node from a broken link, and notices when the node is back.

use starling_harness::Sim;

use super::store::{self, SECOND, status};

#[starling_harness::test(seeds = 20)]
fn gossip_detects_a_dead_node(sim: &mut Sim) {
    store::cluster(sim, 3);
    sim.script(async |control| {
        let both_see = async |wanted: &str| {
            Ok(status("n-1", "n-3").await? == wanted && status("n-2", "n-3").await? == wanted)
        };

        // n-2 still hears n-3, and passes its heartbeats on.
        control.cut("n-1", "n-3");
        control.sleep(20 * SECOND).await;
        let seen = status("n-1", "n-3").await?;
        control.note(format!("after 20 s, n-1 sees n-3 as {seen}"));
        assert_ne!(seen, "down");
        control.heal();

        // Without power, n-3 cannot even close its connections.
        control.power_off("n-3");
        control.eventually("both see n-3 as down", 15 * SECOND, || both_see("down")).await;
        control.restart("n-3").await;
        control.eventually("both see n-3 as up", 15 * SECOND, || both_see("up")).await;
        Ok(())
    });
    sim.snapshot(|story| {
        insta::assert_snapshot!(story, @r#"
        cut n-1 <-> n-3
        after 20 s, n-1 sees n-3 as "up"
        heal
        power off n-3
        both see n-3 as down
        restart n-3
        both see n-3 as up
        "#);
    });
}
