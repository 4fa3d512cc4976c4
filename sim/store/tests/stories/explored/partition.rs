//! Both sides of a partition accept a write. Afterwards each replica has both, as siblings.

use starling_harness::Sim;

use super::store::{self, SECOND, put, stored};

const NODES: [&str; 3] = ["n-1", "n-2", "n-3"];

#[starling_harness::test(seeds = 20)]
fn replicas_converge_after_a_partition(sim: &mut Sim) {
    store::cluster(sim, 3);
    sim.script(async |control| {
        control.partition(&["n-3"]);
        control.note(format!("write milk at n-1: {}", put("n-1", "milk", 2).await?));
        control.note(format!("write eggs at n-3: {}", put("n-3", "eggs", 1).await?));
        control.sleep(20 * SECOND).await;
        control.note(format!("stored: {:?}", NODES.map(stored)));
        assert_eq!(NODES.map(stored), [["milk"], ["milk"], ["eggs"]]);

        // No client reads, so the nodes must repair the key by themselves.
        control.heal();
        let agree = async || Ok(NODES.map(stored) == [["eggs", "milk"]; 3]);
        control.eventually("each replica stores eggs and milk", 120 * SECOND, agree).await;
        Ok(())
    });
    sim.snapshot(|story| {
        insta::assert_snapshot!(story, @r#"
        partition n-3 from the others
        write milk at n-1: {"hinted":0,"received":2,"required":2}
        write eggs at n-3: {"hinted":0,"received":1,"required":1}
        stored: [["milk"], ["milk"], ["eggs"]]
        heal
        each replica stores eggs and milk
        "#);
    });
}
