//! What the commit log promises.

use starling_harness::When;
use starling_harness::plan::FaultKind;
use starling_sim::run::story::Story;

/// An ack comes after the sync. So all nodes may lose their power the moment that it is sent.
#[starling_harness::test(seeds = 3)]
fn an_acked_write_survives_a_power_loss(story: &mut Story) {
    story.mutant("ack-before-sync");
    story.script(async |control, store| {
        store.show(&["copy_kept"]);
        store.put("n1", "milk").quorum(3).await?;
        control.power_off("n");
        store.show(&["segment_replayed"]);
        control.restart("n").await;
        for node in ["n1", "n2", "n3"] {
            assert_eq!(store.stored(node).await?, ["milk"]);
        }
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        put milk at n1, quorum 3
          n1 has its copy of cart/40 in its log, and acks it
          n2 has its copy of cart/40 in its log, and acks it
          n3 has its copy of cart/40 in its log, and acks it
        => acks: 3
        power off n
        restart n
          n1 has read its log; records: 1
          n2 has read its log; records: 1
          n3 has read its log; records: 1

        With ack-before-sync, the check durability/sync-before-ack fails.
        ");
    });
}

/// After a failed sync, the kernel may have dropped the data. The node writes it again before it
/// acks.
#[starling_harness::test(seeds = 3)]
fn a_failed_sync_is_no_ack(story: &mut Story) {
    story.mutant("failed-sync-is-ignored");
    story.script(async |control, store| {
        store.show(&["Replicate", "log_stalled", "log_recovered"]);
        control.inject(FaultKind::FailingFsync { node: control.node("n3"), count: 1 });
        store.put("n1", "milk").quorum(3).await?;
        store.show(&[]);
        control.power_off("n3");
        control.drop_each(When::message("n", "n", "Exchange"));
        control.restart("n3").await;
        assert_eq!(store.stored("n3").await?, ["milk"]);
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        inject: 1 syncs of the disk of n3 fail
        put milk at n1, quorum 3
          n1 -> n2: Replicate
          n1 -> n3: Replicate
          n2 -> n1: Stored
          n3 cannot write its log, and retries
          n3 can write its log again
          n3 -> n1: Stored
        => acks: 3
        power off n3
        drop each time that n sends `Exchange` to n
        restart n3

        With failed-sync-is-ignored, the story fails.
        ");
    });
}
