//! When a deleted key is forgotten.

use serde_json::json;
use starling_harness::When;
use starling_sim::run::story::Health;
use starling_sim::run::story::Story;

use crate::SECOND;

/// While a replica lacks it, the tombstone stays. Else its old value would come back with it.
#[starling_harness::test(seeds = 3)]
fn a_tombstone_waits_for_every_replica(story: &mut Story) {
    story.plan(json!({ "length": { "faults_ms": 180_000, "total_ms": 180_000 } }));
    story.mutant("tombstone-is-collected-too-early");
    story.script(async |control, store| {
        store.put("n1", "milk").quorum(3).await?;
        control.drop_each(When::message("n", "n3", "Replicate"));
        control.drop_each(When::message("n", "n3", "DeliverHint"));
        control.drop_each(When::message("n", "n", "Exchange"));
        store.show(&["tombstone_confirmed", "tombstone_collected"]);
        store.delete("n1").await?;
        control.sleep(60 * SECOND).await;
        assert_eq!(
            [store.stored("n1").await?, store.stored("n3").await?],
            [["tombstone"], ["milk"]]
        );

        control.heal();
        store.until_stored("n1", &[]).await;
        store.until_stored("n3", &[]).await;
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        put milk at n1, quorum 3
        => acks: 3
        drop each time that n sends `Replicate` to n3
        drop each time that n sends `DeliverHint` to n3
        drop each time that n sends `Exchange` to n
        delete at n1
        => acks: 2
          n2 confirms that cart/40 is deleted
        heal
          n1 confirms that cart/40 is deleted
          n2 confirms that cart/40 is deleted
          n3 confirms that cart/40 is deleted
          n1 collects cart/40: it was deleted everywhere
          n2 collects cart/40: it was deleted everywhere
          n3 collects cart/40: it was deleted everywhere
        n1 stores nothing
        n3 stores nothing

        With tombstone-is-collected-too-early, the story fails.
        ");
    });
}

/// A hint that cannot be delivered has an old value. It holds up the collection of its key.
#[starling_harness::test(seeds = 3)]
fn a_hint_holds_up_a_collection(story: &mut Story) {
    story.nodes(4).plan(json!({ "length": { "faults_ms": 180_000, "total_ms": 180_000 } }));
    story.mutant("survey-hides-hints");
    story.script(async |control, store| {
        control.drop_each(When::message("n4", "n", "DeliverHint"));
        control.kill("n3");
        store.put("n1", "milk").quorum(3).await?;
        control.restart("n3").await;
        store.until_seen("n1", "n3", Health::Up).await;
        store.show(&["hint_delivered", "tombstone_collected"]);
        store.delete("n1").quorum(3).strict().await?;
        control.sleep(60 * SECOND).await;
        assert_eq!(store.stored("n3").await?, ["tombstone"]);

        control.heal();
        control.wait_for(When::event("n4", "hint_delivered"), 60 * SECOND).await;
        store.until_stored("n3", &[]).await;
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        drop each time that n4 sends `DeliverHint` to n
        kill n3
        put milk at n1, quorum 3
        => acks: 3, of fallbacks: 1
        restart n3
        n1 sees n3 as Up
        delete at n1, quorum 3, strict
        => acks: 3
        heal
          n4 drops its hint of cart/40 for n3, which has it
        n4 notes `hint_delivered`
          n1 collects cart/40: it was deleted everywhere
          n2 collects cart/40: it was deleted everywhere
          n3 collects cart/40: it was deleted everywhere
        n3 stores nothing

        With survey-hides-hints, the story fails.
        ");
    });
}
