//! A hint that cannot be delivered holds up no other.

use super::*;

#[test]
fn hint_that_never_arrives_holds_up_no_other() {
    run(async {
        let mut stage = Stage::new().await;
        let member = Member::new("n2");
        let running = serve_at("127.0.0.1:0", &member).await;
        // The connection takes no larger request.
        let options = rpc::Options { payload_bytes_max: 1_000, ..rpc_options() };
        let peers =
            Peers::start(&local("n1"), vec![("n2".to_owned(), running.addr.clone())], options);
        let peer = peers.get("n2").unwrap();
        assert!(peer.wait_usable(time::now() + Duration::from_secs(20)).await);
        stage.peers.push(peers);
        stage.ring.change(|ring| {
            ring.members.insert("n2".to_owned());
            ring.homes.push(Home::Peer { name: "n2".into(), peer });
        });
        for n in 0..20 {
            stage.keep("n2", n, object(1, "small"));
        }
        // The first key, so that every turn meets it before the others.
        let first = stage.engine().hints_of("n2", None, 1).remove(0).key;
        let large = object(3, &"x".repeat(2_000));
        drop(keep(&stage.replica, &stage.metrics, "n2", &first, large).unwrap());
        let handoff = stage.start(Options::default());
        stage.comes_up("n2");
        until("the others arrive", || member.count() == 19).await;
        until("only that one is left", || handoff.stats()[0].count == 1).await;
        handoff.stop().await;
    });
}

#[test]
fn hint_follows_a_moved_replica_without_a_pause_but_not_for_ever() {
    run(async {
        let mut stage = Stage::new().await;
        let (last, next) = (Member::new("n2"), Member::new("n3"));
        let _running = (stage.join(&last).await, stage.join(&next).await);
        stage.ring.change(|ring| ring.next_holder = ring.homes.pop());
        last.set(Conduct::Moved);
        stage.keep("n2", 1, object(1, "follows"));
        let hour = Duration::from_secs(3_600);
        let pace = Limits { pause_min: hour, pause_max: hour, ..Limits::default() };
        let handoff = stage.start(Options { pace, ..quick() });
        stage.comes_up("n2");
        until("it arrives", || next.count() == 1 && stage.kept() == 0).await;

        next.set(Conduct::Moved);
        stage.keep("n2", 2, object(1, "waits"));
        until("it pauses", || handoff.stats().iter().any(|one| one.state == State::Paused)).await;
        assert_eq!(stage.kept(), 1);
        handoff.stop().await;
    });
}
