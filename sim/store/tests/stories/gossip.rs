//! How nodes find out who is up.

use starling_sim::run::story::Health;
use starling_sim::run::story::Story;

use crate::SECOND;

/// Without power, n3 cannot even close its connections. Two nodes must miss it before it is down.
#[starling_harness::test(seeds = 3)]
fn gossip_finds_a_dead_node_and_its_return(story: &mut Story) {
    story.mutant("down-members-stay-down");
    story.script(async |control, store| {
        store.show(&["helper_asked", "member_suspect", "member_down", "member_restarted"]);
        control.power_off("n3");
        store.until_seen("n1", "n3", Health::Down).await;
        control.restart("n3").await;
        store.until_seen("n1", "n3", Health::Up).await;
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        power off n3
          n1 asks n2 to ping n3
          n2 asks n1 to ping n3
          n1 suspects n3
          n2 suspects n3
          n1 takes n3 for down
          n2 takes n3 for down
        n1 sees n3 as Down
        restart n3
          n1 heard that n3 has restarted
          n2 heard that n3 has restarted
        n1 sees n3 as Up

        With down-members-stay-down, the check failure-detection/up-after-healing fails.
        ");
    });
}

/// A node that hears nobody suspects all others. Its one report is not enough to call them down.
#[starling_harness::test(seeds = 3)]
fn one_suspicion_is_not_enough(story: &mut Story) {
    story.mutant("one-report-means-down");
    story.script(async |control, store| {
        store.show(&["member_suspect", "member_down"]);
        control.partition(&["n3"]);
        store.until_seen("n1", "n3", Health::Down).await;
        control.sleep(10 * SECOND).await;
        assert_eq!(store.health("n3", "n1").await?, Health::Suspect);
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        partition n3 from the others
          n1 suspects n3
          n2 suspects n3
          n3 suspects n1
          n1 takes n3 for down
          n2 takes n3 for down
        n1 sees n3 as Down
          n3 suspects n2

        With one-report-means-down, the story fails.
        ");
    });
}

/// A node that stops says so, and nobody has to wait for its silence.
#[starling_harness::test(seeds = 3)]
fn a_node_says_goodbye(story: &mut Story) {
    story.mutant("goodbye-is-ignored");
    story.script(async |control, store| {
        store.show(&["member_stopped", "member_suspect"]);
        control.stop("n3").await;
        control.sleep(10 * SECOND).await;
        assert_eq!(store.health("n1", "n3").await?, Health::Stopped);
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        stop n3
          n1 heard that n3 has stopped
          n2 heard that n3 has stopped

        With goodbye-is-ignored, the story fails.
        ");
    });
}

/// After its own pause, a node has heard nothing for long. It must not blame the others for that.
#[starling_harness::test(seeds = 3)]
fn a_node_notices_its_own_pause(story: &mut Story) {
    story.mutant("own-pause-is-not-noticed");
    story.script(async |control, store| {
        control.sleep(10 * SECOND).await;
        control.pause("n3");
        control.sleep(10 * SECOND).await;
        store.until_seen("n1", "n3", Health::Down).await;
        store.show(&["pause_noticed", "member_suspect", "member_up"]);
        control.resume("n3");
        store.until_seen("n1", "n3", Health::Up).await;
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
        pause n3
        n1 sees n3 as Down
        resume n3
          n1 takes n3 for up
          n2 takes n3 for up
          n3 notices that it was paused
        n1 sees n3 as Up

        With own-pause-is-not-noticed, the check failure-detection/own-pause-noticed fails.
        ");
    });
}
