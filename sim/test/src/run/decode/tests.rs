//! Each decoder on whole, cut and broken streams.

use super::decode;

fn words(streams: [&[u8]; 2]) -> [String; 2] {
    // No broken or cut stream panics, or gets bytes that it does not have.
    for (side, bytes) in streams.iter().enumerate() {
        for (at, byte) in
            (0..bytes.len().min(400)).flat_map(|at| [0, b'9', 0xff].map(|byte| (at, byte)))
        {
            for broken in [&bytes[..at], &[&bytes[..at], &[byte], &bytes[at + 1..]].concat()] {
                let mut both = streams;
                both[side] = broken;
                assert!(decode(both)[side].iter().all(|(part, _)| part.end <= broken.len()));
            }
        }
    }
    decode(streams).map(|all| {
        Vec::from_iter(all.into_iter().map(|one| one.1).filter(|text| !text.is_empty())).join("|")
    })
}

#[test]
fn http_has_bodies_of_each_form() {
    let requests = b"HEAD /a HTTP/1.1\r\n\r\nPUT /b HTTP/1.1\r\nContent-Length: 2\r\n\r\nhiGET /c HTTP/1.0\r\n\r\n";
    let responses = b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nHTTP/1.1 100 Continue\r\n\r\n\
        HTTP/1.1 409 No\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\nA: b\r\n\r\n\
        HTTP/1.0 200 OK\r\n\r\nHTTP/1.0 500 is only the body\r\n\r\n";
    assert_eq!(
        words([requests, responses]),
        ["HEAD /a|PUT /b: hi|GET /c", "200 OK|100 Continue|409 No|ab|200 OK"]
    );
    assert_eq!(words([b"PUB a 1\r\n", b"+OK\r\n"]), ["", ""]);
}

#[test]
fn resp_has_two_versions_and_a_bounded_depth() {
    let (request, replies) = (
        b"*2\r\n$3\r\nGET\r\n$3\r\na b\r\n",
        b"$-1\r\n*0\r\n-ERR no\r\n%1\r\n+a\r\n*2\r\n,1.5\r\n_\r\n",
    );
    assert_eq!(words([request, replies]), ["GET 'a b'", "(nil)|[]|(error) ERR no|[a=[1.5 (nil)]]"]);
    for file in ["$6\r\nREDIS0", "$EOF:ab\r\nVALKEY0ab"] {
        let stream = format!("\n{file}$5\r\nREDIS\r\n");
        assert_eq!(words([request, stream.as_bytes()])[1], "(a snapshot)|REDIS");
    }
    for list in ["*1\r\n", "~+1\r\n"] {
        assert_eq!(decode([request, list.repeat(200_000).as_bytes()])[1], []);
    }
}

#[test]
fn postgresql_shows_prepared_statements_with_their_values_and_no_password() {
    let frames =
        |all: &[&[u8]]| {
            Vec::from_iter(all.iter().flat_map(|one| {
                [&one[..1], &(one.len() as u32 + 3).to_be_bytes(), &one[1..]].concat()
            }))
        };
    let (offer, start) = (&b"\0\0\0\x08\x04\xd2\x16\x2f"[..], b"\0\0\0\x10\0\x03\0\0user\0a\0\0");
    let bind = b"B\0s\0\0\0\0\x02\0\0\0\x04\0\0\x01\0\xff\xff\xff\xff\0\0";
    let client =
        [offer, start, &frames(&[b"psecret\0", b"Ps\0SELECT\n $1\0\0\0", bind, b"S", b"QEND\0"])]
            .concat();
    let server =
        frames(&[b"R\0\0\0\0", b"D\0\x01\0\0\0\x017", b"CSELECT 1\0", b"ESERROR\0C40001\0Mno\0\0"]);
    assert_eq!(
        words([&client, &[b"N", &server[..]].concat()]),
        [
            "connect: user a |(a password)|SELECT $1; $1 = 256; $2 = NULL|END",
            "connected|row (7)|ok: SELECT 1|ERROR 40001 no"
        ]
    );
    assert_eq!(
        words([&[offer, b"\x16\x03\x01\0\x02ab"].concat(), b"S\x17\x03\x03\0\0"]),
        ["TLS, 2 bytes", "TLS, 0 bytes"]
    );
}

#[test]
fn a_protocol_keeps_its_state_between_writes_and_names_no_values() {
    let names = |writes: &[&[u8]]| {
        let (mut protocol, mut names) = (super::detect(writes[0]).unwrap(), Vec::new());
        for bytes in writes {
            let decoded = protocol.decode(false, bytes);
            names.extend(decoded.iter().map(|(_, text)| protocol.name(text).to_owned()));
        }
        names
    };
    let postgresql: [&[u8]; 3] = [
        b"\0\0\0\x10\0\x03\0\0user\0a\0\0",
        b"P\0\0\0\x12s\0SELECT $1\0\0\0",
        b"B\0\0\0\x12\0s\0\0\0\0\x01\0\0\0\x01x\0\0",
    ];
    assert_eq!(names(&postgresql), ["connect", "prepare: SELECT $1", "SELECT $1"]);
    let resp: [&[u8]; 2] =
        [b"*2\r\n$4\r\nauth\r\n$1\r\nx\r\n", b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n"];
    assert_eq!(names(&resp), ["auth", "SET k"]);
}
