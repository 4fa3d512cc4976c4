//! PostgreSQL's protocol: statements with their parameters, rows, tags and errors.
//!
//! The library is for clients, so it reads only the frames of what they send.

use std::collections::BTreeMap;

use fallible_iterator::FallibleIterator as _;
use postgres_protocol::message::backend::{ErrorFields, Header, Message};
use starling_harness::internal::{Decoded, Protocol, as_text};

use super::{Next, each, tls};

#[derive(Default)]
pub(super) struct Postgresql {
    /// The server answers each offer of encryption with a single byte.
    offers: u32,
    statements: BTreeMap<Vec<u8>, String>,
}

impl Protocol for Postgresql {
    fn decode(&mut self, is_reply: bool, bytes: &[u8]) -> Decoded {
        each(bytes, |bytes| if is_reply { self.of_server(bytes) } else { self.of_client(bytes) })
    }

    /// A statement without its parameters, and a row without its values.
    fn name<'a>(&self, text: &'a str) -> &'a str {
        let bare = ["connect", "row"].into_iter().find(|word| text.starts_with(word));
        bare.unwrap_or_else(|| text.split_once("; $1 = ").map_or(text, |(statement, _)| statement))
    }
}

impl Postgresql {
    fn of_client(&mut self, bytes: &[u8]) -> Next {
        match *bytes {
            [0, 0, 0, 8, _, _, _, _, ..] => {
                self.offers += 1;
                Some((8, String::new()))
            }
            [0, 0, high, low, ..] => {
                let len = usize::from(u16::from_be_bytes([high, low]));
                let settings = as_text(bytes.get(8..len)?).replace('·', " ");
                Some((
                    len,
                    if bytes[4] == 0 {
                        format!("connect: {settings}")
                    } else {
                        "cancel".to_owned()
                    },
                ))
            }
            _ => tls(bytes).or_else(|| request(bytes, &mut self.statements)),
        }
    }

    fn of_server(&mut self, bytes: &[u8]) -> Next {
        if self.offers > 0 && !bytes.is_empty() {
            self.offers -= 1;
            return Some((1, String::new()));
        }
        tls(bytes).or_else(|| response(bytes))
    }
}

/// The first message.
fn frame(bytes: &[u8]) -> Option<&[u8]> {
    bytes.get(..=usize::try_from(Header::parse(bytes).ok()??.len()).ok()?)
}

/// `statements` has the prepared ones, by their names.
fn request(bytes: &[u8], statements: &mut BTreeMap<Vec<u8>, String>) -> Next {
    let frame = frame(bytes)?;
    let mut fields = frame[5..].splitn(3, |byte| *byte == 0);
    let text = match frame[0] {
        b'Q' => as_text(fields.next()?),
        b'P' => {
            let (name, text) = (fields.next()?, as_text(fields.next()?));
            statements.insert(name.into(), text.clone());
            if bytes.get(frame.len()) == Some(&b'B') {
                String::new()
            } else {
                format!("prepare: {text}")
            }
        }
        b'B' => {
            statements.get(fields.nth(1)?).cloned().unwrap_or_default()
                + &parameters(fields.next()?)?
        }
        b'd' => as_text(&frame[5..]),
        b'p' => "(a password)".to_owned(),
        b'X' => "disconnect".to_owned(),
        _ => String::new(),
    };
    Some((frame.len(), text))
}

fn parameters(mut rest: &[u8]) -> Option<String> {
    let count = |rest: &mut &[u8]| {
        Some(usize::from(u16::from_be_bytes(rest.split_off(..2)?.try_into().ok()?)))
    };
    let (formats, mut text) = (count(&mut rest)?, String::new());
    rest.split_off(..2 * formats)?;
    for number in 1..=count(&mut rest)? {
        let len = usize::try_from(i32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?));
        text += &format!("; ${number} = {}", value(len.ok().and_then(|len| rest.split_off(..len))));
    }
    Some(text)
}

/// No message has the types, so a binary value is shown in hex unless it looks like a small
/// integer.
fn value(bytes: Option<&[u8]>) -> String {
    let Some(bytes) = bytes else { return "NULL".to_owned() };
    if str::from_utf8(bytes)
        .is_ok_and(|text| text.chars().all(|c| !c.is_control() || c.is_whitespace()))
    {
        as_text(bytes)
    } else if matches!(bytes, [0, _] | [0, _, _, _] | [0, 0, _, _, _, _, _, _]) {
        bytes.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)).to_string()
    } else {
        bytes.iter().take(32).fold("0x".to_owned(), |text, byte| format!("{text}{byte:02x}"))
    }
}

fn response(bytes: &[u8]) -> Next {
    let frame = frame(bytes)?;
    // The severity, the code and the message.
    let trouble = |fields: ErrorFields<'_>| {
        let shown = fields.filter(|field| Ok(b"SCM".contains(&field.type_())));
        Some(
            shown.map(|field| Ok(as_text(field.value_bytes()))).collect::<Vec<_>>().ok()?.join(" "),
        )
    };
    let text = match Message::parse(&mut bytes::BytesMut::from(frame)).ok().flatten() {
        Some(Message::AuthenticationOk) => "connected".to_owned(),
        Some(Message::CommandComplete(body)) => format!("ok: {}", body.tag().ok()?),
        Some(Message::DataRow(row)) => {
            let values = row
                .ranges()
                .map(|range| Ok(value(range.and_then(|range| row.buffer().get(range)))));
            format!("row ({})", values.collect::<Vec<_>>().ok()?.join(", "))
        }
        Some(Message::ErrorResponse(body)) => trouble(body.fields())?,
        Some(Message::NoticeResponse(body)) => trouble(body.fields())?,
        Some(Message::NotificationResponse(body)) => {
            format!("notify {}: {}", body.channel().ok()?, body.message().ok()?)
        }
        Some(Message::CopyData(body)) => as_text(body.data()),
        _ => String::new(),
    };
    Some((frame.len(), text))
}
