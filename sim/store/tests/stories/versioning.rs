//! How writes replace each other, and when they become siblings.

use starling_sim::run::story::Story;

use crate::SECOND;

/// A write replaces what its client has seen, and stands beside all else.
#[starling_harness::test(seeds = 3)]
fn a_context_replaces_what_it_has_seen(story: &mut Story) {
    story.mutant("write-ignores-its-context");
    story.script(async |_, store| {
        store.show(&["write_minted"]);
        store.put("n1", "milk").blind().await?;
        store.put("n2", "eggs").blind().await?;
        assert_eq!(store.get("n3").await?, ["eggs", "milk"]);
        store.put("n3", "pancakes").await?;
        assert_eq!(store.get("n1").await?, ["pancakes"]);
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        put milk at n1, without a context
          n1 takes the write v1 of cart/40
        => acks: 2
        put eggs at n2, without a context
          n2 takes the write v2 of cart/40
        => acks: 2
        get at n3
        => eggs and milk
        put pancakes at n3
          n3 takes the write v3 of cart/40
        => acks: 2
        get at n1
        => pancakes

        With write-ignores-its-context, the story fails.
        ");
    });
}

/// Both sides of a partition take a write. No client reads, and yet each replica gets both.
#[starling_harness::test(seeds = 3)]
fn replicas_converge_after_a_partition(story: &mut Story) {
    story.mutant("copy-overwrites");
    story.script(async |control, store| {
        control.partition(&["n3"]);
        store.put("n1", "milk").blind().await?;
        store.put("n3", "eggs").blind().quorum(1).await?;
        control.sleep(5 * SECOND).await;
        assert_eq!([store.stored("n1").await?, store.stored("n3").await?], [["milk"], ["eggs"]]);

        store.show(&["DeliverHint"]);
        control.heal();
        control.sleep(15 * SECOND).await;
        for node in ["n1", "n2", "n3"] {
            store.until_stored(node, &["eggs", "milk"]).await;
        }
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        partition n3 from the others
        put milk at n1, without a context
        => acks: 2
        put eggs at n3, without a context, quorum 1
        => acks: 1
        heal
          n1 -> n3: DeliverHint
          n3 -> n1: DeliverHint
          n3 -> n2: DeliverHint
          n1 -> n3: Stored
          n2 -> n3: Stored
          n3 -> n1: Stored
        n1 stores eggs and milk
        n2 stores eggs and milk
        n3 stores eggs and milk

        With copy-overwrites, the check hinted-handoff fails.
        ");
    });
}
