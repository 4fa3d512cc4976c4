//! PostgreSQL's protocol: statements with their parameters, rows, tags and errors.
//!
//! The library is for clients, so it reads only the frames of what they send.

use std::collections::BTreeMap;

use fallible_iterator::FallibleIterator as _;
use postgres_protocol::message::backend::{ErrorFields, Header, Message};
use starling_harness::internal::{Effect, Frame, Next, Protocol, as_text, is_tls};

use super::STATEMENTS_MAX;
use super::sql::{Statements, Transaction};

/// The server keeps no more of the name of a statement.
const NAME_BYTES_MAX: usize = 63;

#[derive(Default)]
pub(super) struct Postgresql {
    /// The server answers each offer of encryption with a single byte.
    offers: u32,
    /// The prepared statements with their texts, by their names.
    prepared: BTreeMap<Vec<u8>, (String, Statements)>,
    transaction: Transaction,
}

impl Protocol for Postgresql {
    fn next(&mut self, is_reply: bool, bytes: &[u8]) -> Next {
        if is_tls(bytes) {
            return Next::Foreign;
        }
        let frame = if is_reply { self.of_server(bytes) } else { self.of_client(bytes) };
        frame.map_or(Next::Partial, Next::Frame)
    }
}

impl Postgresql {
    fn of_client(&mut self, bytes: &[u8]) -> Option<Frame> {
        match *bytes {
            [0, 0, 0, 8, _, _, _, _, ..] => {
                self.offers = self.offers.saturating_add(1);
                Some(message(8, String::new(), Effect::Read))
            }
            [0, 0, high, low, ..] => {
                let len = usize::from(u16::from_be_bytes([high, low]));
                let settings = as_text(bytes.get(8..len)?).replace('·', " ");
                Some(if bytes[4] == 0 {
                    message(len, format!("connect: {settings}"), Effect::Read)
                } else {
                    message(len, "cancel".to_owned(), Effect::Lasting)
                })
            }
            _ => self.request(bytes),
        }
    }

    fn of_server(&mut self, bytes: &[u8]) -> Option<Frame> {
        if self.offers > 0 {
            self.offers -= 1;
            return Some(message(1, String::new(), Effect::Read));
        }
        let frame = frame(bytes)?;
        if let [b'Z', .., status] = frame {
            self.transaction.set_open(*status != b'I');
        }
        // A notification or a stream of changes is news for the client.
        let effect = if b"Ad".contains(&frame[0]) { Effect::Lasting } else { Effect::Read };
        Some(message(frame.len(), response(frame)?, effect))
    }

    fn request(&mut self, bytes: &[u8]) -> Option<Frame> {
        let frame = frame(bytes)?;
        let mut fields = frame[5..].splitn(3, |byte| *byte == 0);
        let mut effect = self.transaction.idle_effect();
        let text = match frame[0] {
            b'Q' => {
                let sql = fields.next()?;
                effect = self.transaction.run(&Statements::parse(sql));
                as_text(sql)
            }
            b'P' => {
                let (name, sql) = (fields.next()?, fields.next()?);
                if self.prepared.len() == STATEMENTS_MAX {
                    self.prepared.pop_last();
                }
                self.prepared.insert(key(name).into(), (as_text(sql), Statements::parse(sql)));
                if bytes.get(frame.len()) == Some(&b'B') {
                    String::new()
                } else {
                    format!("prepare: {}", as_text(sql))
                }
            }
            b'B' => {
                let known = self.prepared.get(key(fields.nth(1)?)).cloned();
                let (text, statements) = known.unwrap_or((String::new(), Statements::unknown()));
                let text = text + &parameters(fields.next()?)?;
                effect = self.transaction.run(&statements);
                text
            }
            b'd' => {
                effect = Effect::Lasting;
                as_text(&frame[5..])
            }
            b'p' => "(a password)".to_owned(),
            b'X' => "disconnect".to_owned(),
            _ => String::new(),
        };
        Some(message(frame.len(), text, effect))
    }
}

/// A statement is named without its parameters, and a row without its values.
fn message(len: usize, text: String, effect: Effect) -> Frame {
    let bare = ["connect", "row"].into_iter().find(|word| text.starts_with(word));
    let statement = text.split_once("; $1 = ").map_or(&*text, |(statement, _)| statement);
    let name = bare.unwrap_or(statement).to_owned();
    Frame::message(len, text, &name, effect)
}

fn key(name: &[u8]) -> &[u8] {
    &name[..name.len().min(NAME_BYTES_MAX)]
}

/// The first message.
fn frame(bytes: &[u8]) -> Option<&[u8]> {
    bytes.get(..=usize::try_from(Header::parse(bytes).ok()??.len()).ok()?)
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

fn response(frame: &[u8]) -> Option<String> {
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
    Some(text)
}
