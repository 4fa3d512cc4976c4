//! Handshakes: unknown callers, invalid bytes, and what both sides learn.

use super::*;

#[test]
fn unknown_callers_are_refused_with_a_reason() {
    run(async {
        let n2 = server(quick(), absent).await;
        let mut lines = Vec::new();
        let callers = [
            ("other", "n1", "n2", 0),
            ("test", "n1", "n3", 0),
            ("test", "n9", "n2", 0),
            ("test", "n1", "n2", 7),
        ];
        for (cluster, name, to, policies) in callers {
            let terms = Arc::new(crate::terms::PolicyTerms::new(policies));
            let local = LocalInfo::new(cluster, name, NodeId(1), 1)
                .with_policies(policies)
                .with_terms(terms);
            let peers = vec![(to.to_owned(), n2.addr.clone())];
            let peers = Peers::start(&local, peers, quick());
            let peer = peers.get(to).unwrap();
            until("refused", || peer.status().last_error.is_some()).await;
            assert!(!peer.is_usable());
            // Other pruning rules are found by the caller, in the welcome.
            if policies == 0 {
                assert_eq!(n2.server.counters().accepted, 0);
            }
            let error = peer.status().last_error.unwrap();
            lines.push(error.rsplit("peer: ").next().unwrap().to_owned());
        }
        insta::assert_snapshot!(lines.join("\n"), @r#"
        it belongs to cluster "test": check the addresses and cluster names
        it is member "n2": check the members' addresses
        it knows no member of this name: add it to its configuration
        its conflict rules differ: set `limits.vector_*` alike
        "#);
        until("counted", || n2.server.counters().refused >= 3).await;
    });
}

#[test]
fn a_peer_from_before_the_last_release_is_refused_with_the_release_to_go_through() {
    use starling_domain::formats::FormatLevel;

    run(async {
        let before = FormatLevel(FormatLevel::OLDEST.0 - 1);
        for (level, is_taken) in
            [(FormatLevel(0), false), (before, false), (FormatLevel::OLDEST, true)]
        {
            // It calls.
            let n2 = server(quick(), absent).await;
            let old = local("n1").with_process(level.nonce(7));
            let peers = Peers::start(&old, vec![("n2".to_owned(), n2.addr.clone())], quick());
            let peer = peers.get("n2").unwrap();
            until("a handshake", || peer.is_usable() || peer.status().last_error.is_some()).await;
            assert_eq!(peer.is_usable(), is_taken, "{level:?}");

            // It is called.
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let addr = listener.local_addr().unwrap().to_string();
            let old = local("n2").with_process(level.nonce(7));
            let handler = Arc::new(Scripted { answer: Box::new(absent) });
            let server = Server::new(&old, handler, quick());
            let serving =
                task::spawn(async move { server.serve(listener, std::future::pending()).await });
            let (_peers, peer) = caller(&addr, quick());
            until("a handshake", || peer.is_usable() || peer.status().last_error.is_some()).await;
            let error = peer.status().last_error.unwrap_or_default();
            assert_eq!(error.contains("upgrade the whole cluster to 0.1.2"), !is_taken, "{error}");
            serving.abort();
        }
    });
}

/// Sends `bytes` to the server and returns all that it answers until it closes.
async fn exchange_bytes(addr: &str, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(addr).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.unwrap();
    answer
}

#[test]
fn bytes_that_are_no_hello_are_refused_with_a_reason() {
    run(async {
        let n2 = server(quick(), absent).await;
        let reason = |answer: &[u8]| {
            let mut frames = FrameReader::new(HANDSHAKE_BYTES_MAX);
            frames.push(answer);
            let frame = frames.next_frame().unwrap().unwrap();
            assert_eq!(frame.kind, Kind::Refused);
            HandshakeRefusal::decode(frame.payload).unwrap()
        };
        let http = exchange_bytes(&n2.addr, b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await;
        assert_eq!(reason(&http), HandshakeRefusal::Malformed);

        let mut hello = Vec::new();
        frame::encode(Kind::Hello, 100, &mut hello, |out| out.extend_from_slice(b"??")).unwrap();
        assert_eq!(reason(&exchange_bytes(&n2.addr, &hello).await), HandshakeRefusal::Malformed);
        hello[5] = 2;
        let answer = exchange_bytes(&n2.addr, &hello).await;
        assert_eq!(reason(&answer), HandshakeRefusal::OtherVersion { speaks: 1 });
        hello[8..12].copy_from_slice(&u32::MAX.to_be_bytes());
        hello[5] = 1;
        assert_eq!(reason(&exchange_bytes(&n2.addr, &hello).await), HandshakeRefusal::Malformed);

        until("all counted", || n2.server.counters().refused == 4).await;
        until("all closed", || n2.server.counters().connections == 0).await;

        let hasty = Options { handshake_timeout: Duration::from_millis(50), ..quick() };
        let n2 = server(hasty, absent).await;
        assert_eq!(
            exchange_bytes(&n2.addr, &hello[..7]).await,
            b"",
            "an unfinished hello is dropped"
        );
        until("counted", || n2.server.counters().refused == 1).await;
    });
}

#[test]
fn each_side_learns_which_process_the_other_had_seen() {
    run(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let n2 = local("n2");
        let admit = |_: &str, _: &Sighting| Ok(());
        let mut infos = Vec::new();
        // Three starts of n1; the third finds an old copy of the folder.
        for generation in [4, 5, 5] {
            let n1 = LocalInfo::new("test", "n1", NodeId(1), generation);
            let peers = vec![("n2".to_owned(), listener.local_addr().unwrap().to_string())];
            let peers = Peers::start(&n1, peers, quick());
            let (mut stream, addr) = listener.accept().await.unwrap();
            let mut frames = FrameReader::new(HANDSHAKE_BYTES_MAX);
            let seen = introduction::answer(&mut stream, &mut frames, &n2, addr, admit).await;
            assert_eq!(seen.unwrap().sighting, n1.sighting());
            let peer = peers.get("n2").unwrap();
            until("usable", || peer.is_usable()).await;
            let info = peer.status().info.unwrap();
            assert_eq!(info.sighting, n2.sighting());
            infos.push((info.saw_us, info.saw_us.is_some_and(|seen| n1.is_outdated_by(&seen))));
        }
        assert_eq!(infos[0], (None, false));
        assert_eq!((infos[1].0.unwrap().generation, infos[1].1), (4, false));
        assert_eq!((infos[2].0.unwrap().generation, infos[2].1), (5, true));
    });
}
