//! A ring change moves one replica at a time.

use serde_json::json;
use starling_harness::{Fault, When};
use starling_sim::run::story::Story;

use crate::SECOND;

/// The storage nodes decide the ring. Then each holder gives a replica away once it has been
/// copied.
#[starling_harness::test(seeds = 3)]
fn a_replica_is_copied_and_then_handed_over(story: &mut Story) {
    story.nodes(4).mutant("replica-is-given-uncopied").plan(json!({
        "changes": [{ "at_ms": 15_000, "asked": ["n1"], "leave": ["n3"] }],
    }));
    story.script(async |control, store| {
        store.put("n1", "milk").quorum(3).await?;
        let take_over = When::message("n4", "n3", "TakeOver");
        let stall = control.inject_at(take_over.clone(), Fault::StalledConnection.on("n3"));
        store.show(&["ring_decided", "TakeOver", "ring_closed"]);
        control.wait_for(take_over.clone(), 40 * SECOND).await;

        // The copy of n4 is now out of date, so n3 refuses, and n4 copies again.
        store.put("n1", "eggs").quorum(3).await?;
        control.end(stall);
        control.wait_for(take_over, 40 * SECOND).await;
        store.show(&["ring_decided", "ring_closed"]);
        control.wait_for(When::event("n", "ring_closed"), 40 * SECOND).await;
        assert_eq!(store.stored("n4").await?, ["eggs"]);
        store.until_stored("n3", &[]).await;
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        put milk at n1, quorum 3
        => acks: 3
          n1 has a majority for ring 2
          n2 -> n3: TakeOver
          n1 -> n3: TakeOver
          n3 -> n2: Reply
          n3 -> n1: Reply
        inject: `TakeOver` from n4 to n3 comes late
          n4 -> n3: TakeOver
        n4 sends `TakeOver` to n3
        put eggs at n1, quorum 3
        => acks: 3
        end: `TakeOver` from n4 to n3 comes late
          n3 -> n4: Reply
          n4 -> n3: TakeOver
        n4 sends `TakeOver` to n3
          n1 has a majority for ring 3
          n1 closed ring 3: all data has moved
        n notes `ring_closed`
        n3 stores nothing

        With replica-is-given-uncopied, the check agreement/copy-before-hand-over fails.
        ");
    });
}
