//! Bugs that seeds have found in the node. The mutant of each story puts its bug back.

use serde_json::json;
use starling_harness::When;
use starling_sim::run::story::Health;
use starling_sim::run::story::Story;

use crate::SECOND;

/// The coordinator goes on after its client has left. When its work ended with the connection, a
/// replica got neither the write nor a hint.
#[starling_harness::test(seeds = 3)]
fn a_write_outlives_its_client(story: &mut Story) {
    story.mutant("disconnect-drops-pending-copies");
    story.script(async |control, store| {
        store.show(&["Replicate", "hint_stored"]);
        control.drop_each(When::message("n1", "n3", "Replicate"));
        control.drop_each(When::message("n1", "n3", "DeliverHint"));
        let write = store.put("n1", "milk").quorum(3).into_future();
        assert!(starling_runtime::time::timeout(SECOND / 10, write).await.is_err());
        control.note("the client disconnects");
        control.sleep(3 * SECOND).await;
        assert_eq!(store.hints("n1").await?, ["n3"]);
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        drop each time that n1 sends `Replicate` to n3
        drop each time that n1 sends `DeliverHint` to n3
        put milk at n1, quorum 3
          n1 -> n2: Replicate
          n1 -> n3: Replicate (dropped)
          n2 -> n1: Stored
        the client disconnects
          n1 keeps a hint of cart/40 for n3

        With disconnect-drops-pending-copies, the story fails.
        ");
    });
}

/// With more nodes than copies, a storage node may hold nothing. It still votes, so an operator
/// must be able to remove it. The planner of ring changes knew only the nodes that hold a replica.
#[starling_harness::test(seeds = 3)]
fn a_node_without_a_partition_can_be_removed(story: &mut Story) {
    story.nodes(4).mutant("empty-node-cannot-be-removed").plan(json!({
        "settings": { "partitions": 1 },
        "changes": [{ "at_ms": 25_000, "asked": ["n1"], "remove": ["n3"] }],
    }));
    story.script(async |control, store| {
        store.put("n1", "milk").quorum(3).await?;
        assert!(store.stored("n3").await?.is_empty());
        control.kill("n3");
        store.until_seen("n1", "n3", Health::Down).await;
        store.show(&["ring_decided", "ring_closed"]);
        control.wait_for(When::event("n", "ring_closed"), 40 * SECOND).await;
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        put milk at n1, quorum 3
        => acks: 3
        kill n3
        n1 sees n3 as Down
          n1 has a majority for ring 2
          n1 has a majority for ring 3
          n1 closed ring 3: all data has moved
        n notes `ring_closed`

        With empty-node-cannot-be-removed, the story fails.
        ");
    });
}

/// A collection surveys all nodes twice, with a long wait between. One lost reply to the second
/// survey threw the round away, and its keys waited all over again. Only that survey is repeated.
#[starling_harness::test(seeds = 3)]
fn a_lost_reply_does_not_void_a_collection(story: &mut Story) {
    story.plan(json!({ "length": { "faults_ms": 180_000, "total_ms": 180_000 } }));
    story.mutant("missing-answer-voids-a-round");
    story.script(async |control, store| {
        store.put("n1", "milk").quorum(3).await?;
        store.show(&["tombstone_confirmed", "tombstone_collected"]);
        store.delete("n1").quorum(3).await?;
        control.wait_for(When::event("n3", "tombstone_confirmed"), 60 * SECOND).await;
        control.sleep(SECOND).await;

        let survey = When::message("n1", "n3", "CollectTombstones");
        control.drop_each(survey.clone());
        control.wait_for(survey, 60 * SECOND).await;
        control.heal();
        control.wait_for(When::event("n3", "tombstone_collected"), 10 * SECOND).await;
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        put milk at n1, quorum 3
        => acks: 3
        delete at n1, quorum 3
        => acks: 3
          n1 confirms that cart/40 is deleted
          n2 confirms that cart/40 is deleted
          n3 confirms that cart/40 is deleted
        n3 notes `tombstone_confirmed`
        drop each time that n1 sends `CollectTombstones` to n3
          n1 confirms that cart/40 is deleted
          n2 confirms that cart/40 is deleted
        n1 sends `CollectTombstones` to n3
        heal
          n1 confirms that cart/40 is deleted
          n2 confirms that cart/40 is deleted
          n3 confirms that cart/40 is deleted
          n1 collects cart/40: it was deleted everywhere
          n2 collects cart/40: it was deleted everywhere
          n3 collects cart/40: it was deleted everywhere
        n3 notes `tombstone_collected`

        With missing-answer-voids-a-round, the story fails.
        ");
    });
}
