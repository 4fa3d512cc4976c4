//! Peers that are connected only while there are calls, and peers that move.

use super::*;

fn idle() -> Options {
    Options { idle_after: Some(Duration::from_secs(1)), ..quick() }
}

#[test]
fn idle_peer_connects_for_a_call_and_disconnects_again() {
    run(async {
        let n2 = server(quick(), absent).await;
        let (_peers, peer) = caller(&n2.addr, idle());
        until("idle", || peer.is_idle()).await;
        assert_eq!(n2.server.counters().accepted, 0);
        assert_eq!(peer.call(long(), &fetch("1")).await, Err(NotSent::NotConnected.into()));
        for round in 1..=2 {
            assert!(peer.wait_usable(long().deadline).await);
            assert!(!peer.is_idle());
            assert_eq!(peer.call(long(), &fetch("2")).await, Ok(Fetched::Absent));
            until("idle again", || peer.is_idle()).await;
            until("closed", || n2.server.counters().connections == 0).await;
            assert_eq!(n2.server.counters().accepted, round);
        }
    });
}

#[test]
fn connection_with_an_open_call_stays() {
    run(async {
        let n2 = server(quick(), never).await;
        let options = Options {
            ping_interval: Duration::from_millis(20),
            silent_after: Duration::from_secs(20),
            dead_after: Duration::from_secs(40),
            ..idle()
        };
        let (_peers, peer) = caller(&n2.addr, options);
        assert!(peer.wait_usable(long().deadline).await);
        let call = peer.call(head(Duration::from_secs(3)), &fetch("1"));
        assert_eq!(call.await, Err(CallError::Deadline), "not lost with its connection");
        until("idle", || peer.is_idle()).await;
    });
}

#[test]
fn new_address_is_tried_at_once() {
    run(async {
        let hour = Duration::from_secs(3600);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let nowhere = listener.local_addr().unwrap().to_string();
        drop(listener);
        let patient = Options { backoff_min: hour, backoff_max: hour, ..quick() };
        let (_peers, peer) = caller(&nowhere, patient);
        until("down", || peer.status().state == PeerState::Down).await;
        let n2 = server(quick(), absent).await;
        peer.set_address(&n2.addr);
        assert!(peer.wait_usable(long().deadline).await);
        assert_eq!(*peer.status().addr, *n2.addr);
    });
}

#[test]
fn new_address_ends_an_attempt_at_a_silent_one() {
    run(async {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let patient = Options { handshake_timeout: Duration::from_secs(3600), ..quick() };
        let (_peers, peer) = caller(&silent.local_addr().unwrap().to_string(), patient);
        let _unanswered = silent.accept().await.unwrap();
        let n2 = server(quick(), absent).await;
        peer.set_address(&n2.addr);
        assert!(peer.wait_usable(long().deadline).await);
    });
}

#[test]
fn peer_is_expected_to_answer_while_it_connects_unless_it_failed_before() {
    run(async {
        let hour = Duration::from_secs(3600);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let options =
            Options { handshake_timeout: hour, silent_after: hour, dead_after: hour, ..idle() };
        let (_peers, peer) = caller(&listener.local_addr().unwrap().to_string(), options);
        for is_first in [true, false] {
            until("idle", || peer.is_idle()).await;
            assert_eq!(peer.call(long(), &fetch("1")).await, Err(NotSent::NotConnected.into()));
            let _unanswered = listener.accept().await.unwrap();
            assert!(peer.is_pending());
            assert_eq!(peer.is_waking(), is_first);
        }
    });
}

#[test]
fn forgotten_peer_is_closed_unless_a_caller_holds_it() {
    run(async {
        let n2 = server(quick(), absent).await;
        let (peers, peer) = connected(&n2.addr, quick()).await;
        peers.forget(|_| true);
        assert_eq!(peer.call(long(), &fetch("1")).await, Ok(Fetched::Absent));
        drop(peer);
        peers.forget(|_| false);
        assert!(peers.get("n2").is_some());
        peers.forget(|_| true);
        assert!(peers.get("n2").is_none());
        until("closed", || n2.server.counters().connections == 0).await;
    });
}
