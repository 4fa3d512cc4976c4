//! Old hints: removed only when the write is safe elsewhere.

use super::*;

#[test]
fn old_hints_are_removed_once_all_other_home_replicas_hold_the_write() {
    run(async {
        let mut stage = Stage::new().await;
        let (owner, second, third) = (Member::new("n2"), Member::new("n3"), Member::new("n4"));
        let _two = stage.join(&owner).await;
        let _three = stage.join(&second).await;
        let _four = stage.join(&third).await;
        let now_ms = stage.engine().hint_now_ms();
        for (n, age_ms) in [(1, 10_000_000), (2, 7_300_000), (3, 7_100_000), (4, 0)] {
            let kept = stage.engine().put_hint("n2", &key(n), object(7, "old"), now_ms - age_ms);
            drop(kept.unwrap());
        }
        // Only one home replica is up. A hint that is removed now may be the only copy of its
        // write.
        let options = Options { max_age: Duration::from_secs(7200), ..quick() };
        let handoff = stage.start(options);
        until("looked at", || !handoff.stats().is_empty()).await;
        stage.comes_up("n3");
        time::sleep(Duration::from_millis(200)).await;
        assert_eq!(stage.kept(), 4);
        handoff.stop().await;

        stage.comes_up("n4");
        let handoff = stage.start(options);
        until("two removed", || stage.kept() == 2).await;
        assert_eq!((second.count(), third.count(), owner.count()), (2, 2, 0));
        assert!(
            second.holds(&key(1), &object(7, "old")) && third.holds(&key(2), &object(7, "old"))
        );
        until("counted", || stage.metrics.hints_expired.get() == 2).await;
        let oldest_ms = time::wall_clock_ms() - handoff.stats()[0].oldest_ms;
        assert!((7_100_000..7_170_000).contains(&oldest_ms), "{oldest_ms}");
        stage.comes_up("n2");
        until("the others delivered", || stage.kept() == 0).await;
        assert!(owner.holds(&key(3), &object(7, "old")));
        assert_eq!(owner.count(), 2);
        until("counted", || stage.metrics.hints_expired.get() == 2).await;
        handoff.stop().await;
    });
}

#[test]
fn old_hint_for_the_only_home_replica_waits_for_it() {
    run(async {
        let mut stage = Stage::new().await;
        let owner = Member::new("n2");
        let _running = stage.join(&owner).await;
        // More than one page.
        for n in 0..2000 {
            drop(stage.engine().put_hint("n2", &key(n), object(7, "old"), 1).unwrap());
        }
        let handoff = stage.start(Options { max_age: Duration::from_millis(16), ..quick() });
        time::sleep(Duration::from_millis(300)).await;
        assert_eq!(stage.kept(), 2000);
        stage.comes_up("n2");
        until("delivered", || owner.count() == 2000).await;
        handoff.stop().await;
    });
}
