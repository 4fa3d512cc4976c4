//! Each decoder on a whole conversation, and on any damage or split of that.

use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use starling_harness::internal::{Effect, Frame, FrameKind, frames_of};

use super::detect;
use super::http2::encode;

/// The writes of a connection, each with whether it is the server's.
type Writes = Vec<(bool, Vec<u8>)>;

fn frames(writes: &Writes) -> Vec<(bool, Frame)> {
    let writes = Vec::from_iter(writes.iter().map(|(is_reply, bytes)| (*is_reply, &bytes[..])));
    frames_of(&writes, Some(detect))
}

/// What the client says, and what the server says.
fn words(writes: &Writes) -> [String; 2] {
    let mut both = [Vec::new(), Vec::new()];
    for (is_reply, frame) in frames(writes).into_iter().filter(|one| !one.1.text.is_empty()) {
        both[usize::from(is_reply)].push(frame.text);
    }
    both.map(|texts| texts.join("|"))
}

fn requests(writes: &Writes) -> Vec<(String, Effect)> {
    let mut all = Vec::new();
    for (is_reply, frame) in frames(writes) {
        if let (false, FrameKind::Begins(heading)) = (is_reply, frame.kind) {
            all.push((heading.name, heading.effect));
        }
    }
    all
}

fn assert_requests(writes: &Writes, expected: &[(&str, Effect)]) {
    let found = requests(writes);
    assert_eq!(Vec::from_iter(found.iter().map(|(name, effect)| (&**name, *effect))), expected);
}

/// No damage makes a decoder panic or take more bytes than it has. And the requests are the same
/// wherever a write behind the first is split.
fn assert_robust(writes: &Writes) {
    let mut config = Config { cases: 2_000, failure_persistence: None, ..Config::default() };
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(1);
    }
    let byte = prop_oneof![any::<u8>(), prop::sample::select(vec![0, 1, b'9', 0xfb, 0xfe, 0xff])];
    let edit = (any::<Index>(), any::<Index>(), 0..4_usize, prop::collection::vec(byte, 0..4));
    let outcome = TestRunner::new(config).run(&prop::collection::vec(edit, 1..6), |edits| {
        let (mut damaged, mut split) = (writes.clone(), writes.clone());
        for (write, at, removed, added) in &edits {
            let bytes = &mut write.get_mut(&mut damaged).1;
            let start = at.index(bytes.len() + 1);
            bytes.splice(start..(start + removed).min(bytes.len()), added.iter().copied());
        }
        let taken: usize = frames(&damaged).iter().map(|(_, frame)| frame.len).sum();
        prop_assert!(taken <= damaged.iter().map(|(_, bytes)| bytes.len()).sum());

        let place = 1 + edits[0].0.index(split.len() - 1);
        let (is_reply, bytes) = &mut split[place];
        let rest = (*is_reply, bytes.split_off(edits[0].1.index(bytes.len())));
        split.insert(place + 1, rest);
        prop_assert_eq!(requests(&split), requests(writes));
        Ok(())
    });
    outcome.unwrap();
}

fn client(bytes: impl Into<Vec<u8>>) -> (bool, Vec<u8>) {
    (false, bytes.into())
}

fn server(bytes: impl Into<Vec<u8>>) -> (bool, Vec<u8>) {
    (true, bytes.into())
}

#[test]
fn http_has_bodies_of_each_form() {
    let writes = vec![
        client("HEAD /a HTTP/1.1\r\n\r\n"),
        client("PUT /b HTTP/1.1\r\nContent-Length: 2\r\n\r\nhiGET /c HTTP/1.0\r\n\r\n"),
        server("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nHTTP/1.1 100 Continue\r\n\r\n"),
        server("HTTP/1.1 409 No\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\nA: b\r\n\r\n"),
        server("HTTP/1.0 200 OK\r\n\r\nHTTP/1.0 500 Body\r\n\r\n"),
    ];
    assert_eq!(
        words(&writes),
        ["HEAD /a|PUT /b|hi|GET /c", "200 OK|100 Continue|409 No|ab|200 OK|HTTP/1.0 500 Body"]
    );
    let expected =
        [("HEAD /a", Effect::Read), ("PUT /b", Effect::Lasting), ("GET /c", Effect::Read)];
    assert_requests(&writes, &expected);
    assert_robust(&writes);
    assert_eq!(words(&vec![client("PUB a 1\r\n"), server("+OK\r\n")]), ["", ""]);
}

fn command(line: &str) -> (bool, Vec<u8>) {
    let words =
        Vec::from_iter(line.split('|').map(|word| format!("${}\r\n{word}\r\n", word.len())));
    client(format!("*{}\r\n{}", words.len(), words.concat()))
}

#[test]
fn resp_has_two_versions_and_a_bounded_depth() {
    let replies = server("$-1\r\n*0\r\n-ERR no\r\n%1\r\n+a\r\n*2\r\n,1.5\r\n_\r\n");
    let writes = vec![command("GET|a b"), replies, command("DEL|a")];
    assert_eq!(words(&writes), ["GET 'a b'|DEL a", "(nil)|[]|(error) ERR no|[a=[1.5 (nil)]]"]);
    assert_robust(&writes);
    for file in ["$6\r\nREDIS0", "$EOF:ab\r\nVALKEY0ab"] {
        let writes = vec![command("SYNC"), server(format!("\n{file}$5\r\nREDIS\r\n"))];
        assert_eq!(words(&writes)[1], "(a snapshot)|REDIS");
    }
    for list in ["*1\r\n", "~+1\r\n"] {
        assert_eq!(words(&vec![command("GET|a"), server(list.repeat(200_000))])[1], "");
    }
}

#[test]
fn resp_names_no_values_and_knows_what_changes() {
    let lines = "auth|x MULTI SET|k|v EXEC SET|k|v|EX|9 SET|k|v|NX|EX|9 LPOP|k";
    assert_requests(
        &lines.split(' ').map(command).collect(),
        &[
            ("auth", Effect::Read),
            ("MULTI", Effect::Uncommitted),
            ("SET k", Effect::Uncommitted),
            ("EXEC", Effect::Lasting),
            ("SET k", Effect::Expiring),
            ("SET k", Effect::Lasting),
            ("LPOP k", Effect::Lasting),
        ],
    );
}

#[test]
fn postgresql_shows_prepared_statements_with_their_values_and_no_password() {
    let messages = |all: &[&[u8]]| {
        let framed =
            |one: &&[u8]| [&one[..1], &(one.len() as u32 + 3).to_be_bytes(), &one[1..]].concat();
        Vec::from_iter(all.iter().flat_map(framed))
    };
    let offer = client(b"\0\0\0\x08\x04\xd2\x16\x2f");
    let bind = b"B\0s\0\0\0\0\x02\0\0\0\x04\0\0\x01\0\xff\xff\xff\xff\0\0";
    let writes = vec![
        offer.clone(),
        server("N"),
        client(b"\0\0\0\x10\0\x03\0\0user\0a\0\0"),
        client(messages(&[b"psecret\0", b"Ps\0SELECT\n f($1)\0\0\0", b"S"])),
        server(messages(&[b"R\0\0\0\0", b"ZT"])),
        client(messages(&[bind, b"S"])),
        server(messages(&[
            b"D\0\x01\0\0\0\x017",
            b"CSELECT 1\0",
            b"ESERROR\0C40001\0Mno\0\0",
            b"ZI",
        ])),
        client(messages(&[bind, b"S"])),
    ];
    let run = "SELECT f($1); $1 = 256; $2 = NULL";
    assert_eq!(
        words(&writes),
        [
            &format!("connect: user a |(a password)|prepare: SELECT f($1)|{run}|{run}"),
            "connected|row (7)|ok: SELECT 1|ERROR 40001 no"
        ]
    );
    assert_requests(
        &writes,
        &[
            ("connect", Effect::Read),
            ("(a password)", Effect::Read),
            ("prepare: SELECT f($*)", Effect::Read),
            ("SELECT f($*)", Effect::Uncommitted),
            ("SELECT f($*)", Effect::Lasting),
        ],
    );
    assert_robust(&writes);
    assert_eq!(words(&vec![offer, server("S"), client(b"\x16\x03\x01\0\x02ab")]), ["", ""]);
}

/// Packets of MySQL, with the numbers from `first` on.
fn packets(first: u8, payloads: &[&[u8]]) -> Vec<u8> {
    let framed = |(number, one): (u8, &&[u8])| [&[one.len() as u8, 0, 0, number], *one].concat();
    (first..).zip(payloads).flat_map(framed).collect()
}

#[test]
fn mysql_follows_results_statements_and_transactions() {
    // The status is 2 with autocommit, and 1 within a transaction.
    let ok = |status: u8| server(packets(1, &[&[0, 1, 0, status, 0, 0, 0]]));
    let eof = b"\xfe\0\0\x02\0";
    let writes = vec![
        server(packets(0, &[b"\x0a8.4\0rest"])),
        client(packets(1, &[b"\0\x02\0\0secret"])),
        ok(2),
        client(packets(0, &[b"\x03\0\x01SELECT a, 'it\\'s' FROM b"])),
        server(packets(1, &[b"\x02", b"\x03def", b"\x03def", eof, b"\0\xfb", b"\x017\x01x", eof])),
        client(packets(0, &[b"\x16DELETE FROM b WHERE a = ?"])),
        server(packets(1, &[b"\0\x05\0\0\0\0\0\x01\0\0\0\0", b"\x03def", eof])),
        client(packets(0, &[b"\x03SET autocommit = 0"])),
        ok(0),
        client(packets(0, &[b"\x17\x05\0\0\0\0\x01\0\0\0\0\x01\xfe\0\x04milk"])),
        ok(1),
        client(packets(0, &[b"\x03COMMIT"])),
        server(packets(1, &[b"\xff\xbd\x04#40001Deadlock"])),
    ];
    let [asked, answered] = words(&writes);
    assert!(asked.contains("a = ?; with ·milk") && !asked.contains("secret"), "{asked}");
    assert_eq!(
        answered,
        "server 8.4|connected|row (, NULL)|row (7, x)|ok|prepared|ok: rows 1|ok: rows 1|\
         ERROR 1213 Deadlock"
    );
    assert_requests(
        &writes,
        &[
            ("connect", Effect::Read),
            ("SELECT a, * FROM b", Effect::Lasting),
            ("prepare: DELETE FROM b WHERE a = ?", Effect::Read),
            ("SET autocommit = *", Effect::Lasting),
            ("DELETE FROM b WHERE a = ?", Effect::Uncommitted),
            ("COMMIT", Effect::Lasting),
        ],
    );
    assert_robust(&writes);
    let with_tls = [client(packets(1, &[b"\0\x0a\0\0"])), client(b"\x16\x03\x01\0\x02ab")];
    assert_eq!(words(&[&writes[..1], &with_tls].concat()), ["connect", "server 8.4"]);
}

#[test]
fn http2_has_streams_that_share_a_table_of_headers() {
    let mut tables = [loona_hpack::Encoder::new(), loona_hpack::Encoder::new()];
    let mut block = |side: usize, fields: &[(&str, &str)]| {
        tables[side].encode(fields.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())))
    };
    let call = [(":method", "POST"), (":path", "/v1.Pay/Do"), ("content-type", "application/grpc")];
    let (first, second) = (block(0, &call), block(0, &call));
    let writes = vec![
        server(encode(4, 0, 0, &[])),
        client("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
        client([encode(1, 0, 1, &first[..3]), encode(9, 4, 1, &first[3..])].concat()),
        client([encode(1, 4, 3, &second), encode(0, 8, 1, b"\x02\0\0\0\0\x02ab..")].concat()),
        client(encode(0, 1, 1, b"\0\0\0\0\x02cd")),
        client(encode(1, 5, 5, &block(0, &[(":method", "GET"), (":path", "/orders/7?a")]))),
        server(encode(1, 5, 5, &block(1, &[(":status", "404")]))),
        server(encode(1, 5, 3, &block(1, &[(":status", "200"), ("grpc-status", "5")]))),
    ];
    assert_eq!(
        words(&writes),
        ["gRPC /v1.Pay/Do|gRPC /v1.Pay/Do|·ab|·cd|GET /orders/7?a", "404|error 5 "]
    );
    assert_requests(
        &writes,
        &[
            ("gRPC /v1.Pay/Do", Effect::Lasting),
            ("gRPC /v1.Pay/Do", Effect::Lasting),
            ("more of gRPC /v1.Pay/Do", Effect::Lasting),
            ("GET /orders/*", Effect::Read),
        ],
    );
    assert_robust(&writes);

    // A frame of 4 MiB in many writes leaves the decoder in step.
    let large = encode(0, 0, 5, &vec![7; 4 << 20]);
    let pieces = Vec::from_iter(large.chunks(16 << 10).map(client));
    let next = client(encode(1, 4, 7, &block(0, &call)));
    assert_eq!(requests(&[&writes[..], &pieces, &[next]].concat()).len(), 5);
}
