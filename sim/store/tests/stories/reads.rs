//! Which replicas a read asks, and which replies count.

use serde_json::json;
use starling_harness::{Fault, When};
use starling_sim::run::story::Story;

use crate::SECOND;

/// A read returns the newest of its copies, and sends it to the replica that was behind.
#[starling_harness::test(seeds = 3)]
fn a_read_repairs_a_stale_replica(story: &mut Story) {
    story.plan(json!({ "settings": { "anti_entropy_ms": 86_400_000 } })).mutant("no-read-repair");
    story.script(async |control, store| {
        control.drop_each(When::message("n1", "n3", "Replicate"));
        control.drop_each(When::message("n1", "n3", "DeliverHint"));
        store.put("n1", "milk").await?;
        assert!(store.stored("n3").await?.is_empty());

        store.show(&["Fetch", "copy_behind", "read_repair"]);
        assert_eq!(store.get("n2").quorum(3).await?, ["milk"]);
        control.sleep(SECOND).await;
        assert_eq!(store.stored("n3").await?, ["milk"]);
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        drop each time that n1 sends `Replicate` to n3
        drop each time that n1 sends `DeliverHint` to n3
        put milk at n1
        => acks: 2
        get at n2, quorum 3
          n2 -> n1: Fetch
          n2 -> n3: Fetch
          n1 -> n2: Same
          n3 -> n2: Absent
          n2 finds the copy of cart/40 on n3 stale
          n2 sends the merged answer of a read of cart/40 to a stale replica
        => milk

        With no-read-repair, the story fails.
        ");
    });
}

/// A read asks R replicas. If one is slow, it asks another one after 50 ms.
#[starling_harness::test(seeds = 3)]
fn a_read_goes_around_a_slow_replica(story: &mut Story) {
    story.mutant("slow-replica-holds-up-a-read");
    story.script(async |control, store| {
        store.put("n1", "milk").quorum(3).await?;
        store.show(&["Fetch", "slow_read"]);
        control.inject_at(When::message("n1", "n", "Fetch"), Fault::StalledConnection.on("n1"));
        let start = starling_runtime::time::now();
        assert_eq!(store.get("n1").await?, ["milk"]);
        assert!(start.elapsed() < SECOND / 10);
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        put milk at n1, quorum 3
        => acks: 3
        get at n1
          n1 -> n2: Fetch
        inject: `Fetch` from n1 to n2 comes late
          n1 asks one more replica for cart/40: the others are slow
          n1 -> n3: Fetch
          n3 -> n1: Same
        => milk

        With slow-replica-holds-up-a-read, the story fails.
        ");
    });
}

/// A fallback knows only its hints. So its "not found" must not count towards a quorum.
#[starling_harness::test(seeds = 3)]
fn a_fallback_cannot_say_not_found(story: &mut Story) {
    story.nodes(4).mutant("fallback-without-hint-counts");
    story.script(async |control, store| {
        control.drop_each(When::message("n", "n3", "Replicate"));
        control.drop_each(When::message("n", "n", "KeepHint"));
        control.drop_each(When::message("n", "n3", "DeliverHint"));
        store.put("n1", "milk").await?;
        control.kill("n1");
        control.kill("n2");

        store.show(&["Fetch", "FetchHinted"]);
        assert!(store.get("n3").await.is_err());
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        drop each time that n sends `Replicate` to n3
        drop each time that n sends `KeepHint` to n
        drop each time that n sends `DeliverHint` to n3
        put milk at n1
        => acks: 2
        kill n1
        kill n2
        get at n3
          n3 -> n4: FetchHinted
          n4 -> n3: Absent
        => failed, 503, 1 replies, outcome unknown

        With fallback-without-hint-counts, the story fails.
        ");
    });
}

/// A replica on a new disk may lack writes that it once acked. It counts in reads only after it has
/// compared its copy with the others.
#[starling_harness::test(seeds = 3)]
fn an_emptied_replica_does_not_count(story: &mut Story) {
    story.mutant("unverified-copy-is-read");
    story.script(async |control, store| {
        control.drop_each(When::message("n1", "n2", "Replicate"));
        control.drop_each(When::message("n", "n", "Exchange"));
        store.put("n1", "milk").await?;
        control.end(control.inject(Fault::WipedDisk.on("n3")));
        control.sleep(5 * SECOND).await;
        control.kill("n1");

        store.show(&["Fetch", "read_unverified"]);
        assert!(store.get("n2").await.is_err());
        store.show(&[]);
        control.heal();
        control.restart("n1").await;
        store.until_stored("n3", &["milk"]).await;
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        drop each time that n1 sends `Replicate` to n2
        drop each time that n sends `Exchange` to n
        put milk at n1
        => acks: 2
        inject: n3 is killed, and its disk is emptied
        end: n3 is killed, and its disk is emptied
        kill n1
        get at n2
          n2 -> n3: Fetch
          n3 -> n2: Refused
          n2 does not count a reply for cart/40: that copy is unverified
        => failed, 503, 1 replies, outcome unknown
        heal
        restart n1
        n3 stores milk

        With unverified-copy-is-read, the story fails.
        ");
    });
}
