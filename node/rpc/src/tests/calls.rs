//! Calls: answers, order, deadlines, signs of life.

use super::*;

#[test]
fn each_of_many_calls_gets_its_own_reply() {
    run(async {
        let options = Options { in_flight_max: 10_000, ..quick() };
        let n2 = server(
            Options { waiting_per_connection_max: 10_000, waiting_total_max: 10_000, ..quick() },
            |_, _, request| {
                let Request::Fetch(Fetch { key, .. }) = request else { panic!("{request:?}") };
                let reply = Reply::Fetched(Fetched::Object(object(key.name().as_bytes().to_vec())));
                if key.token().0 % 2 == 0 {
                    return Handled::Now(Ok(reply));
                }
                Handled::Later(Box::pin(async move {
                    // Out of order: each waits a while of its own.
                    for _ in 0..key.token().0 % 7 {
                        task::yield_now().await;
                    }
                    Ok(reply)
                }))
            },
        )
        .await;
        let (_peers, peer) = connected(&n2.addr, options).await;
        let calls: Vec<_> = (0..10_000).map(|i| peer.call(long(), &fetch(i))).collect();
        for (i, call) in calls.into_iter().enumerate() {
            let expected = Fetched::Object(object(i.to_string().into_bytes()));
            assert_eq!(call.await, Ok(expected), "call {i}");
        }
        let counters = peer.status().counters;
        assert_eq!((counters.calls, counters.replies), (10_000, 10_000));
        assert_eq!(n2.server.counters().requests, 10_000);
        assert_eq!(n2.server.counters().waiting, 0);
    });
}

#[test]
fn requests_arrive_in_order_with_id_and_deadline() {
    run(async {
        let seen = Arc::new(std::sync::Mutex::new(Vec::new()));
        let log = Arc::clone(&seen);
        let n2 = server(quick(), move |head, from, request| {
            let Request::Fetch(Fetch { key, .. }) = request else { panic!("{request:?}") };
            let left = head.deadline.since(time::now());
            assert!(left > Duration::from_secs(5) && left <= Duration::from_secs(60), "{left:?}");
            assert_eq!((head.request_id, &*from.name), (77, "n1"));
            log.lock().unwrap().push(key.name().to_owned());
            Handled::Now(Ok(Reply::Fetched(Fetched::Absent)))
        })
        .await;
        let (_peers, peer) = connected(&n2.addr, quick()).await;
        let calls: Vec<_> = (0..100).map(|i| peer.call(long(), &fetch(i))).collect();
        for call in calls.into_iter().rev() {
            assert_eq!(call.await, Ok(Fetched::Absent));
        }
        let expected: Vec<String> = (0..100).map(|i| i.to_string()).collect();
        assert_eq!(*seen.lock().unwrap(), expected);
    });
}

#[test]
fn earlier_deadline_wakes_the_timekeeper() {
    run(async {
        let n2 = server(quick(), never).await;
        let hour = Duration::from_secs(3600);
        let options = Options {
            ping_interval: hour,
            silent_after: 2 * hour,
            dead_after: 3 * hour,
            idle_timeout: 4 * hour,
            ..quick()
        };
        let (_peers, peer) = connected(&n2.addr, options).await;
        // By now the connection's one timer is set for its next ping, an hour away.
        assert_eq!(peer.call(long(), &Ping).await, Ok(()));
        let patient = peer.call(head(hour), &fetch("patient"));
        let began = time::now();
        for limit_ms in [60, 20] {
            let limit = Duration::from_millis(limit_ms);
            assert_eq!(peer.call(head(limit), &fetch("hasty")).await, Err(CallError::Deadline));
        }
        let waited = time::now().since(began);
        assert!(waited >= Duration::from_millis(80), "{waited:?}");
        drop(patient);
    });
}

#[test]
fn peer_that_answers_only_pings_stays_usable() {
    run(async {
        let options = Options {
            ping_interval: Duration::from_millis(5),
            silent_after: Duration::from_secs(20),
            dead_after: Duration::from_secs(40),
            ..quick()
        };
        let n2 = server(quick(), never).await;
        let (_peers, peer) = connected(&n2.addr, options).await;
        let call = peer.call(head(Duration::from_millis(100)), &fetch("x"));
        assert_eq!(call.await, Err(CallError::Deadline));
        assert!(peer.is_usable());
        until("pings measure the round trip", || peer.status().rtt.is_some()).await;
        assert_eq!(peer.call(long(), &Ping).await, Ok(()));
    });
}

#[test]
fn late_request_is_dropped_and_counted() {
    run(async {
        let n2 = server(quick(), absent).await;
        let (mut stream, mut frames) = call_by_hand(&n2.addr).await;
        let mut bytes = request_frame(1, Duration::ZERO, &fetch("late"));
        bytes.extend(request_frame(2, Duration::from_secs(60), &fetch("in time")));
        stream.write_all(&bytes).await.unwrap();
        assert_eq!(
            next_reply(&mut stream, &mut frames).await,
            Some((2, Ok(Reply::Fetched(Fetched::Absent))))
        );
        assert_eq!(n2.server.counters().late, 1);
    });
}
