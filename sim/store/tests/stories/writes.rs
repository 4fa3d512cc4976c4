//! Where a write goes, and when it is acked.

use serde_json::json;
use starling_harness::{Fault, When};
use starling_sim::run::story::Story;

use crate::SECOND;

/// Any node takes a write, but only the home replicas of its key store it.
#[starling_harness::test(seeds = 3)]
fn a_key_lives_on_its_home_replicas(story: &mut Story) {
    story
        .nodes(4)
        .plan(json!({ "settings": { "partitions": 512 } }))
        .mutant("partition-is-cut-to-a-byte");
    story.script(async |_, store| {
        store.show(&["Write", "Replicate"]);
        store.put("n4", "milk").quorum(3).await?;
        for home in ["n1", "n2", "n3"] {
            assert_eq!(store.stored(home).await?, ["milk"]);
        }
        assert!(store.stored("n4").await?.is_empty());
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        put milk at n4, quorum 3
          n4 -> n1: Write
          n1 -> n2: Replicate
          n1 -> n3: Replicate
          n2 -> n1: Stored
          n3 -> n1: Stored
          n1 -> n4: Written
        => acks: 3

        With partition-is-cut-to-a-byte, the story fails.
        ");
    });
}

/// The coordinator counts as one ack. Without a second one it does not promise anything.
#[starling_harness::test(seeds = 3)]
fn a_write_waits_for_its_quorum(story: &mut Story) {
    story.mutant("write-answers-one-ack-early");
    story.script(async |control, store| {
        store.show(&["Replicate"]);
        control.drop_each(When::message("n1", "n3", "Replicate"));
        store.put("n1", "milk").quorum(2).await?;
        control.drop_each(When::message("n1", "n2", "Replicate"));
        assert!(store.put("n1", "eggs").quorum(2).await.is_err());
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        drop each time that n1 sends `Replicate` to n3
        put milk at n1, quorum 2
          n1 -> n2: Replicate
          n1 -> n3: Replicate (dropped)
          n2 -> n1: Stored
        => acks: 2
        drop each time that n1 sends `Replicate` to n2
        put eggs at n1, quorum 2
          n1 -> n2: Replicate (dropped)
          n1 -> n3: Replicate (dropped)
        => failed, 504, 1 replies, outcome unknown

        With write-answers-one-ack-early, the story fails.
        ");
    });
}

/// If the reply of the coordinator is lost, the write may have been taken. A second coordinator
/// would give it a second version. So the node that forwarded it only looks for it.
#[starling_harness::test(seeds = 3)]
fn a_write_is_never_forwarded_twice(story: &mut Story) {
    story.nodes(4).mutant("lost-write-is-forwarded-again");
    story.script(async |control, store| {
        store.show(&["Write", "FindWrite"]);
        control.inject_at(When::response("n", "n4", "Write"), Fault::ConnectionReset.on("n4"));
        store.put("n4", "milk").await.ok();
        control.sleep(SECOND).await;
        assert_eq!(store.stored("n2").await?, ["milk"]);
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        put milk at n4
          n4 -> n1: Write
          n1 -> n4: Written
        inject: the connection from n4 to n1 is reset after `Write` took effect
          n4 -> n2: FindWrite
          n4 -> n3: FindWrite
          n2 -> n4: Found
          n3 -> n4: Found
        => acks: 2

        With lost-write-is-forwarded-again, the story fails.
        ");
    });
}
