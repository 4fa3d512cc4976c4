//! Replicas compare their Merkle trees.

use serde_json::json;
use starling_harness::When;
use starling_sim::run::story::Story;

use crate::SECOND;

/// Neither the write nor its hint arrives, and no client reads. The trees differ, and that is
/// enough.
#[starling_harness::test(seeds = 3)]
fn anti_entropy_brings_what_all_else_has_missed(story: &mut Story) {
    story.plan(json!({ "settings": { "anti_entropy_ms": 5_000 } }));
    story.mutant("tree-keeps-old-hashes");
    story.script(async |control, store| {
        store.put("n1", "milk").quorum(3).await?;
        control.drop_each(When::message("n", "n3", "Replicate"));
        control.drop_each(When::message("n", "n3", "DeliverHint"));
        store.put("n1", "eggs").await?;
        assert_eq!(store.stored("n3").await?, ["milk"]);

        // In one period, each replica compares its tree with both others.
        store.show(&["Exchange"]);
        control.sleep(7 * SECOND).await;
        store.until_stored("n3", &["eggs"]).await;
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        put milk at n1, quorum 3
        => acks: 3
        drop each time that n sends `Replicate` to n3
        drop each time that n sends `DeliverHint` to n3
        put eggs at n1
        => acks: 2
          n1 -> n2: Exchange
          n1 -> n3: Exchange
          n2 -> n1: Exchange
          n2 -> n3: Exchange
          n3 -> n1: Exchange
          n3 -> n2: Exchange
          n1 -> n2: Reply
          n1 -> n3: Reply
          n2 -> n1: Reply
          n2 -> n3: Reply
          n3 -> n1: Reply
          n3 -> n2: Reply
        n3 stores eggs

        With tree-keeps-old-hashes, the check convergence/hash-trees fails.
        ");
    });
}
