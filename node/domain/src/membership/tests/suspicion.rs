//! Which reports count, and what an own pause does to them.

use super::net::Net;
use crate::membership::wire::Suspicion;
use crate::membership::{Health, hash_of};

/// Four members. The last one crashed 2.5 s ago and has not been probed yet.
fn net_with_silent_fourth() -> Net {
    let mut net = Net::settled(4, 21);
    net.crash(3);
    net.run_ms(2_500);
    assert_eq!(net.health(0, 3), Health::Up);
    net
}

/// Lets node 0 hear that `reporters` suspected node 3, `beats` of their heartbeats ago. If `stale`,
/// the reporters know an older incarnation of node 3 than node 0 does.
fn report(net: &mut Net, reporters: &[usize], beats: u64, stale: bool) {
    let target = hash_of("node-0003");
    let machine = &net.nodes[0].machine;
    let mut version = machine.members.get(target).expect("known").record.version;
    if stale {
        version.incarnation -= 1;
    }
    let reporters = reporters
        .iter()
        .map(|slot| hash_of(&format!("node-{slot:04}")))
        .map(|hash| {
            (hash, machine.members.get(hash).map_or(0, |e| e.record.version.beat.heartbeat()))
        })
        .map(|(hash, heartbeat)| (hash, heartbeat - beats.min(heartbeat)))
        .collect();
    let suspicions = vec![Suspicion { target, version, reporters }];
    net.call(0, |machine, now, out| machine.receive_suspicions(suspicions, now, out));
}

#[test]
fn two_live_reporters_take_a_silent_member_down() {
    // (reporters, age in heartbeats, stale, expected health)
    let table: &[(&[usize], u64, bool, Health)] = &[
        (&[1, 2], 0, false, Health::Down),
        (&[1, 2], 8, false, Health::Down),
        (&[1, 2], 9, false, Health::Up),
        (&[1, 2], 0, true, Health::Up),
        (&[1], 0, false, Health::Up),
        (&[1, 1], 0, false, Health::Up),
        (&[1, 3], 0, false, Health::Up),
        (&[1, 9], 0, false, Health::Up),
    ];
    for (reporters, beats, stale, health) in table {
        let mut net = net_with_silent_fourth();
        report(&mut net, reporters, *beats, *stale);
        assert_eq!(net.health(0, 3), *health, "{reporters:?} {beats} {stale}");
    }
}

#[test]
fn recently_heard_member_is_not_down() {
    let mut net = Net::settled(4, 22);
    net.run_ms(500);
    report(&mut net, &[1, 2], 0, false);
    assert_eq!(net.health(0, 3), Health::Up);
    net.run_ms(10_000);
    assert_eq!(net.all_downs(), 0);
}

#[test]
fn report_ends_unless_repeated() {
    let mut net = net_with_silent_fourth();
    report(&mut net, &[1], 0, false);
    let machine = &net.nodes[0].machine;
    let entry = machine.members.get(hash_of("node-0003")).expect("known");
    let counting = |seconds| {
        machine.reporters(entry, net.now() + std::time::Duration::from_secs(seconds)).len()
    };
    assert_eq!((counting(0), counting(8), counting(9)), (1, 1, 0));
    // The same report, passed on later by another member, is not renewed.
    net.run_ms(300);
    let passed_on = net.now();
    report(&mut net, &[1], 1, false);
    let machine = &net.nodes[0].machine;
    let entry = machine.members.get(hash_of("node-0003")).expect("known");
    assert!(machine.reporters(entry, passed_on + std::time::Duration::from_secs(8)).is_empty());
}

#[test]
fn own_pause_does_not_count_as_silence() {
    let mut net = Net::settled(5, 23);
    (1..5).for_each(|other| net.cut_off(other, 0));
    net.pause(0, 60_000);
    net.run_ms(60_100);
    for view in net.nodes[0].machine.members(net.now()) {
        assert!(view.heartbeat_age.as_millis() < 3_000, "{view:?}");
        assert!(view.phi < 8.0, "{view:?}");
        assert_eq!(view.health, Health::Up);
    }
}

#[test]
fn never_heard_members_count_for_the_number_of_reporters_needed() {
    // With three listed members, of which the third never started, a bad link takes none down.
    let table = [(1, Health::Down), (2, Health::Down), (3, Health::Suspect)];
    for (listed, health) in table {
        let mut net = Net::empty(23);
        net.options.members_min = listed;
        let mut net = net.grown(2);
        net.cuts.insert((0, 1));
        net.run_ms(20_000);
        assert_eq!(net.health(1, 0), health, "{listed} listed");
    }
}

/// Found by simulation seed 171001369: the report was as old as the pause, and its target had
/// restarted since.
#[test]
fn report_from_before_an_own_pause_does_not_count() {
    let mut net = net_with_silent_fourth();
    (1..3).for_each(|other| net.cut_off(other, 0));
    net.pause(0, 10_000);
    net.run_ms(10_001);
    report(&mut net, &[1], 0, false);
    for _ in 0..80 {
        net.run_ms(100);
        assert_ne!(net.health(0, 3), Health::Down);
    }
    assert_eq!(net.health(0, 3), Health::Suspect, "node 0 got no answer itself");
}

#[test]
fn reports_count_again_some_time_after_an_own_pause() {
    let mut net = net_with_silent_fourth();
    // Node 0 hears nothing but the reports below.
    (1..3).for_each(|other| net.cut_off(other, 0));
    net.pause(0, 10_000);
    net.run_ms(10_001);
    report(&mut net, &[1, 2], 0, false);
    assert_ne!(net.health(0, 3), Health::Down, "the first reports may be ten seconds old");
    // Reports that are repeated count later.
    let down = (0..80).any(|_| {
        net.run_ms(100);
        report(&mut net, &[1, 2], 0, false);
        net.health(0, 3) == Health::Down
    });
    assert!(down);
}
