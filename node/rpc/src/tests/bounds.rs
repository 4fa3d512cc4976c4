//! Limits on calls, bytes and requests.

use super::*;

#[test]
fn calls_over_the_limits_are_refused_and_counted() {
    run(async {
        let n2 = server(quick(), never).await;
        let options = Options { in_flight_max: 2, payload_bytes_max: 1000, ..quick() };
        let (_peers, peer) = connected(&n2.addr, options).await;
        let kept = [peer.call(long(), &fetch("1")), peer.call(long(), &fetch("2"))];
        let full = CallError::NotSent(NotSent::QueueFull);
        assert_eq!(peer.call(long(), &fetch("3")).await, Err(full));
        assert_eq!(peer.status().counters.queue_full, 1);
        drop(kept);
        let large = Replicate {
            replica: ReplicaId(0),
            key: key("k"),
            object: object(vec![0; 1000]),
            forwarded: None,
        };
        let too_large = CallError::NotSent(NotSent::TooLarge { max: 1000 });
        assert_eq!(peer.call(long(), &large).await, Err(too_large));
        assert_eq!(peer.status().in_flight, 0, "dropped and refused calls hold no slot");
        let passed = CallError::NotSent(NotSent::DeadlinePassed);
        assert_eq!(peer.call(head(Duration::ZERO), &fetch("4")).await, Err(passed));
    });
}

#[test]
fn queue_of_a_stuck_peer_stays_within_its_limit() {
    run(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let options = Options { queue_bytes_max: 1 << 20, in_flight_max: 1 << 20, ..quick() };
        let (_peers, peer) = caller(&listener.local_addr().unwrap().to_string(), options);
        let (stream, _frames) = accept_by_hand(&listener).await;
        until("usable", || peer.is_usable()).await;
        let request = Replicate {
            replica: ReplicaId(0),
            key: key("k"),
            object: object(vec![0; 64 << 10]),
            forwarded: None,
        };
        let mut calls = Vec::new();
        let mut refused = 0;
        // The kernel's buffers fill first; then ours does, and stays full.
        while refused < 100 {
            let call = peer.call(long(), &request);
            task::yield_now().await;
            let full = peer.status().counters.queue_full;
            refused = if full > refused { full } else { refused };
            calls.push(call);
            assert!(peer.status().queued_bytes <= (1 << 20) + (65 << 10));
            time::sleep(Duration::from_micros(10)).await;
        }
        drop(stream);
        let mut never_left = 0;
        for call in calls {
            let error = call.await.unwrap_err();
            never_left +=
                usize::from(matches!(error, CallError::NotSent(NotSent::ConnectionLost(_))));
        }
        assert!(never_left > 0, "what was still queued here provably never left");
    });
}

#[test]
fn requests_over_the_limit_are_refused() {
    run(async {
        let options = Options { waiting_per_connection_max: 2, ..quick() };
        let n2 = server(options, never).await;
        let (_peers, peer) = connected(&n2.addr, quick()).await;
        let _kept = [peer.call(long(), &fetch("1")), peer.call(long(), &fetch("2"))];
        let overloaded = CallError::Refused(Refusal::Overloaded { retry_after_ms: 100 });
        assert_eq!(peer.call(long(), &fetch("3")).await, Err(overloaded));
        let ServerCounters { overloaded, waiting, .. } = n2.server.counters();
        assert_eq!((overloaded, waiting), (1, 2));
    });
}

#[test]
fn slow_reader_delays_only_itself() {
    run(async {
        let handled = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&handled);
        let options = Options { reply_bytes_max: 1 << 20, ..quick() };
        let n2 = server(options, move |_, _, request| {
            let nth = count.fetch_add(1, Ordering::Relaxed);
            let Request::Fetch(Fetch { key, .. }) = request else { panic!("{request:?}") };
            assert_eq!(key.name(), nth.to_string());
            let reply = Reply::Fetched(Fetched::Object(object(vec![7; 64 << 10])));
            if nth.is_multiple_of(2) {
                return Handled::Now(Ok(reply));
            }
            Handled::Later(Box::pin(async { Ok(reply) }))
        })
        .await;
        let (mut stream, mut frames) = call_by_hand(&n2.addr).await;
        let total = 2000;
        let mut bytes = Vec::new();
        for i in 0..total {
            bytes.extend(request_frame(i + 1, Duration::from_secs(60), &fetch(i)));
        }
        stream.write_all(&bytes).await.unwrap();
        // 2,000 replies are 128 MiB. The kernel takes a few of them, the server one more.
        let mut before = 0;
        let mut still = 0;
        while before <= 16 || still < 10 {
            time::sleep(Duration::from_millis(50)).await;
            let now = handled.load(Ordering::Relaxed);
            still = if now == before { still + 1 } else { 0 };
            before = now;
        }
        assert!(before < 1500, "{before} handled for a caller that reads nothing");
        let mut seen = vec![false; total as usize];
        for _ in 0..total {
            let (number, _) = next_reply(&mut stream, &mut frames).await.expect("a reply each");
            assert!(!std::mem::replace(&mut seen[number as usize - 1], true), "twice: {number}");
        }
    });
}
