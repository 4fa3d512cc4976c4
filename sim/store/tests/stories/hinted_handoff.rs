//! A replica misses a write. Another node keeps it as a hint, and hands it off later.

use serde_json::json;
use starling_harness::plan::FaultKind;
use starling_harness::{Fault, When};
use starling_sim::run::story::Health;
use starling_sim::run::story::Story;

use crate::SECOND;

/// The fallback's ack counts towards W, so its hint is as durable as any other write.
#[starling_harness::test(seeds = 3)]
fn a_hint_is_stored_delivered_and_dropped(story: &mut Story) {
    story.nodes(4).mutant("restart-forgets-hints");
    story.script(async |control, store| {
        control.kill("n3");
        store.until_seen("n1", "n3", Health::Down).await;
        store.show(&["Replicate", "KeepHint", "DeliverHint", "hint_stored", "hint_delivered"]);
        store.put("n1", "milk").quorum(3).await?;

        control.power_off("n4");
        control.restart("n4").await;
        let is_handed_off = control.wait_for(When::event("n4", "hint_delivered"), 20 * SECOND);
        control.restart("n3").await;
        is_handed_off.await;
        assert_eq!(store.stored("n3").await?, ["milk"]);
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        kill n3
        n1 sees n3 as Down
        put milk at n1, quorum 3
          n1 -> n2: Replicate
          n1 -> n4: KeepHint
          n2 -> n1: Stored
          n4 keeps a hint of cart/40 for n3
          n4 -> n1: Stored
        => acks: 3, of fallbacks: 1
        power off n4
        restart n4
        restart n3
          n4 -> n3: DeliverHint
          n3 -> n4: Stored
          n4 drops its hint of cart/40 for n3, which has it
        n4 notes `hint_delivered`

        With restart-forgets-hints, the story fails.
        ");
    });
}

/// A hint that has grown on its way is sent again. The ack was only for its old contents.
#[starling_harness::test(seeds = 3)]
fn a_hint_grows_while_it_is_delivered(story: &mut Story) {
    story.nodes(4).mutant("grown-hint-is-dropped");
    story.script(async |control, store| {
        control.drop_each(When::message("n1", "n3", "Replicate"));
        let ack = When::response("n3", "n4", "DeliverHint");
        let stall = control.inject_at(ack.clone(), Fault::StalledConnection.on("n3"));
        let is_acked = control.wait_for(ack, 20 * SECOND);
        store.put("n1", "milk").quorum(3).await?;
        is_acked.await;

        store.show(&["DeliverHint", "hint_grown", "hint_delivered"]);
        store.put("n1", "eggs").quorum(3).await?;
        let is_done = control.wait_for(When::event("n4", "hint_delivered"), 20 * SECOND);
        control.end(stall);
        is_done.await;
        assert_eq!(store.stored("n3").await?, ["eggs"]);
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        drop each time that n1 sends `Replicate` to n3
        put milk at n1, quorum 3
        => acks: 3, of fallbacks: 1
        inject: the response to `DeliverHint` from n3 to n4 comes late
        n3 responds to `DeliverHint` from n4
        put eggs at n1, quorum 3
          n4 adds to its hint of cart/40 for n3
        => acks: 3, of fallbacks: 1
        end: the response to `DeliverHint` from n3 to n4 comes late
          n4 -> n3: DeliverHint
          n3 -> n4: Stored
          n4 drops its hint of cart/40 for n3, which has it
        n4 notes `hint_delivered`

        With grown-hint-is-dropped, the story fails.
        ");
    });
}

/// The owner syncs a hint before its ack, even if it acks other writes earlier. The fallback drops
/// the hint at that ack, so the owner's copy must survive a power loss.
#[starling_harness::test(seeds = 3)]
fn the_owner_syncs_a_hint_before_its_ack(story: &mut Story) {
    story.nodes(4).plan(json!({ "settings": { "sync_always": false } }));
    story.mutant("delivered-hint-is-acked-before-its-sync");
    story.script(async |control, store| {
        control.kill("n3");
        store.put("n1", "milk").quorum(3).await?;
        control.drop_each(When::message("n", "n", "Exchange"));
        control.drop_each(When::message("n4", "n3", "DeliverHint"));
        control.restart("n3").await;

        store.show(&["DeliverHint", "delivery_kept"]);
        let dropped = When::event("n4", "hint_delivered");
        control
            .inject_at(dropped.clone(), FaultKind::PowerLoss { nodes: vec![control.node("n3")] });
        control.repair("n4", "n3");
        control.wait_for(dropped, 30 * SECOND).await;
        control.restart("n3").await;
        assert_eq!(store.stored("n3").await?, ["milk"]);
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        kill n3
        put milk at n1, quorum 3
        => acks: 3, of fallbacks: 1
        drop each time that n sends `Exchange` to n
        drop each time that n4 sends `DeliverHint` to n3
        restart n3
        repair n4 <-> n3
          n4 -> n3: DeliverHint
          n3 has a delivered hint of cart/40 in its log, and acks it
          n3 -> n4: Stored
        when n4 notes `hint_delivered`: n3 loses its power
        n4 notes `hint_delivered`
        restart n3

        With delivered-hint-is-acked-before-its-sync, the story fails.
        ");
    });
}
