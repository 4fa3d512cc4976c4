//! Buckets with a policy. The plans have their operators and their clients.

use serde_json::json;
use starling_harness::plan::FaultKind;
use starling_harness::{Fault, When};
use starling_sim::run::story::Story;

use crate::SECOND;

/// A creation takes two votes. If its node dies between them, another node opens the bucket again.
#[starling_harness::test(seeds = 3)]
fn a_creation_outlives_its_node(story: &mut Story) {
    story.mutant("orphaned-creation-stays").plan(json!({ "creations": [{
        "at_ms": 15_000, "bucket": 1, "node": "n1", "conflicts": "lww", "write_ms": 0, "writers": [],
    }] }));
    story.script(async |control, store| {
        store.show(&[
            "Survey",
            "bucket_begun",
            "ring_decided",
            "bucket_orphan_aborted",
            "bucket_created",
        ]);
        control.inject_at(When::event("n2", "ring_adopted"), Fault::Crash.on("n1"));
        control.wait_for(When::event("n", "bucket_orphan_aborted"), 40 * SECOND).await;
        control.sleep(SECOND).await;
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
          n1 -> n2: Survey
          n1 -> n3: Survey
          n2 -> n1: Reply
          n3 -> n1: Reply
          n1 has a majority for ring 2
          n1 begins to create a bucket
        when n2 notes `ring_adopted`: n1 is killed
          n2 has a majority for ring 3
          n2 aborts the creation of a bucket that nobody drives
        n notes `bucket_orphan_aborted`

        With orphaned-creation-stays, the check agreement/policy-settled fails.
        ");
    });
}

/// An acceptor syncs its vote before it sends it. So a chosen value survives a power loss.
#[starling_harness::test(seeds = 3)]
fn a_register_keeps_what_a_majority_has_accepted(story: &mut Story) {
    story.mutant("vote-is-not-synced").plan(json!({
        "registers": { "clients": 1, "keys": 1, "every_ms": 500, "during_ms": [15_000, 30_000] },
    }));
    story.script(async |control, store| {
        store.show(&["Propose", "Vote", "proposal_chosen"]);
        control.inject_at(
            When::event("n", "proposal_chosen"),
            FaultKind::PowerLoss {
                nodes: ["n1", "n2", "n3"].map(|name| control.node(name)).into(),
            },
        );
        control.wait_for(When::event("n", "proposal_chosen"), 40 * SECOND).await;
        store.show(&[]);
        control.restart("n").await;
        Ok(())
    });
    story.snapshot(|transcript| {
        insta::assert_snapshot!(transcript, @"
          n1 -> n3: Propose
          n3 -> n1: Vote
          n3 -> n2: Vote
          n1 -> n3: Reply
          n2 -> n3: Reply
          n3 has its proposal for cas/r0 chosen
        when n notes `proposal_chosen`: n1, n2 and n3 lose their power
        n notes `proposal_chosen`
        restart n

        With vote-is-not-synced, the check linearizability/sync-before-register-vote fails.
        ");
    });
}
