//! The protocol of MySQL and MariaDB: statements, rows, results and errors.
//!
//! A packet does not say what it is, so the decoder follows the state of the connection. With TLS
//! or compression it ends behind the handshake. The values of prepared statements and of their rows
//! are binary, and only their texts are shown.

use std::collections::{BTreeMap, VecDeque};

use mysql_common::constants::{CapabilityFlags, Command, StatusFlags};
use mysql_common::io::ParseBuf;
use mysql_common::packets::{
    CommonOkPacket, ErrPacket, OkPacket, OkPacketDeserializer, OkPacketKind, OldEofPacket,
    StmtPacket,
};
use starling_harness::internal::{Effect, Frame, Next, Protocol, as_text};

use super::STATEMENTS_MAX;
use super::sql::{Statements, Transaction};

const HEADER_BYTES: usize = 4;
/// The most commands whose responses are awaited.
const AWAITED_MAX: usize = 1_024;
/// The most values of a row that are shown.
const VALUES_MAX: usize = 64;
/// MariaDB's id of the statement that was prepared last, even if the server has not responded yet.
const LATEST_STATEMENT: u32 = u32::MAX;

/// The first bytes of packets from the server.
const GREETING: u8 = 10;
const OK: u8 = 0;
const NULL: u8 = 0xfb;
const EOF: u8 = 0xfe;
const ERROR: u8 = 0xff;

/// A statement with its text.
type Prepared = (String, Statements);

pub(super) struct Mysql {
    phase: Phase,
    /// What the client has asked for.
    capabilities: CapabilityFlags,
    awaited: VecDeque<Awaited>,
    prepared: BTreeMap<u32, Prepared>,
    transaction: Transaction,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The client has not responded to the greeting yet.
    Greeting,
    Login,
    /// The next packet of the server begins a response.
    Idle,
    /// So many descriptions of columns or parameters come next.
    Definitions {
        left: u64,
        has_rows: bool,
    },
    Rows,
    /// The bytes are encrypted or compressed.
    Foreign,
}

/// What a command gets from the server.
enum Awaited {
    TextResult,
    BinaryResult,
    Statement(Prepared),
}

impl Protocol for Mysql {
    fn next(&mut self, is_reply: bool, bytes: &[u8]) -> Next {
        if self.phase == Phase::Foreign {
            return Next::Foreign;
        }
        let Some((number, payload)) = packet(bytes) else { return Next::Partial };
        let len = HEADER_BYTES + payload.len();
        Next::Frame(if is_reply {
            let text = self.response(payload).unwrap_or_default();
            let name = text.split([' ', ':']).next().unwrap_or_default().to_owned();
            Frame::message(len, text, &name, Effect::Read)
        } else {
            self.request(len, number, payload)
        })
    }

    fn edition(&self) -> u8 {
        1
    }
}

impl Mysql {
    /// `None`: `bytes` are no greeting of a server.
    pub(super) fn greeted_with(bytes: &[u8]) -> Option<Self> {
        let (0, [GREETING, b'0'..=b'9', ..]) = packet(bytes)? else { return None };
        Some(Self {
            phase: Phase::Greeting,
            capabilities: CapabilityFlags::empty(),
            awaited: VecDeque::new(),
            prepared: BTreeMap::new(),
            transaction: Transaction::default(),
        })
    }

    /// `number` is that of the packet within its exchange.
    fn request(&mut self, len: usize, number: u8, payload: &[u8]) -> Frame {
        let plain = |text: &str, effect| Frame::message(len, text.to_owned(), text, effect);
        if self.phase == Phase::Greeting {
            let flags = ParseBuf(payload).checked_eat_u32_le().unwrap_or_default();
            self.capabilities = CapabilityFlags::from_bits_truncate(flags);
            let has_tls = self.capabilities.contains(CapabilityFlags::CLIENT_SSL);
            self.phase = if has_tls { Phase::Foreign } else { Phase::Login };
            return plain("connect", Effect::Read);
        } else if self.phase == Phase::Login {
            return plain("(a password)", Effect::Read);
        }
        let Some((code, rest)) = payload.split_first().filter(|_| number == 0) else {
            return plain("(data)", Effect::Lasting);
        };
        if self.phase != Phase::Idle {
            // The rest of a response was too large to keep.
            self.phase = Phase::Idle;
            self.awaited.clear();
        }
        let (is, idle) =
            (|command: Command| *code == command as u8, self.transaction.idle_effect());
        let (frame, awaited) = if is(Command::COM_QUERY) {
            // No attributes, in one set.
            let sql = rest.strip_prefix(&[0, 1]).unwrap_or(rest);
            let effect = self.transaction.run(&Statements::parse(sql));
            (Frame::message(len, as_text(sql), &name(sql), effect), Some(Awaited::TextResult))
        } else if is(Command::COM_STMT_PREPARE) {
            let prepared = (as_text(rest), Statements::parse(rest));
            self.prepared.insert(LATEST_STATEMENT, prepared.clone());
            (plain(&format!("prepare: {}", prepared.0), idle), Some(Awaited::Statement(prepared)))
        } else if is(Command::COM_STMT_EXECUTE) {
            (self.execute(len, rest), Some(Awaited::BinaryResult))
        } else if is(Command::COM_STMT_CLOSE) {
            self.prepared.remove(&ParseBuf(rest).checked_eat_u32_le().unwrap_or_default());
            (plain("", idle), None)
        } else if is(Command::COM_STMT_SEND_LONG_DATA) {
            (plain("", idle), None)
        } else if is(Command::COM_QUIT) {
            (plain("disconnect", idle), None)
        } else if is(Command::COM_PING) {
            (plain("ping", idle), Some(Awaited::TextResult))
        } else if is(Command::COM_CHANGE_USER) {
            self.phase = Phase::Login;
            (plain("connect", idle), None)
        } else {
            let effect = self.transaction.run(&Statements::unknown());
            let name = if is(Command::COM_INIT_DB) { "use" } else { "command" };
            (Frame::message(len, format!("{name} {code}"), name, effect), Some(Awaited::TextResult))
        };
        if self.awaited.len() < AWAITED_MAX {
            self.awaited.extend(awaited);
        }
        frame
    }

    fn execute(&mut self, len: usize, payload: &[u8]) -> Frame {
        /// The id of the statement, its flags, and the number of its runs.
        const FIXED_BYTES: usize = 9;
        let known = ParseBuf(payload).checked_eat_u32_le().and_then(|id| self.prepared.get(&id));
        let (sql, statements) = known.cloned().unwrap_or(("execute".into(), Statements::unknown()));
        let text = match payload.get(FIXED_BYTES..).unwrap_or_default() {
            [] => sql.clone(),
            values => format!("{sql}; with {}", as_text(values)),
        };
        Frame::message(len, text, &name(sql.as_bytes()), self.transaction.run(&statements))
    }

    /// The words of a packet from the server. `None`: it has none, or it is broken.
    fn response(&mut self, payload: &[u8]) -> Option<String> {
        let first = *payload.first()?;
        match self.phase {
            _ if first == ERROR => self.error(payload),
            Phase::Greeting => {
                Some(format!("server {}", as_text(payload[1..].split(|byte| *byte == 0).next()?)))
            }
            Phase::Login if first == OK => {
                self.end::<CommonOkPacket>(payload);
                let compressions = CapabilityFlags::CLIENT_COMPRESS
                    | CapabilityFlags::CLIENT_ZSTD_COMPRESSION_ALGORITHM;
                if self.capabilities.intersects(compressions) {
                    self.phase = Phase::Foreign;
                }
                Some("connected".to_owned())
            }
            Phase::Login => Some("(a challenge)".to_owned()),
            Phase::Idle => self.begin_response(payload),
            Phase::Definitions { left, has_rows } => {
                self.define(left - 1, has_rows);
                None
            }
            Phase::Rows if first == EOF => {
                if self.capabilities.contains(CapabilityFlags::CLIENT_DEPRECATE_EOF) {
                    self.end::<CommonOkPacket>(&[&[OK], &payload[1..]].concat());
                } else {
                    self.end::<OldEofPacket>(payload);
                }
                Some("ok".to_owned())
            }
            Phase::Rows if matches!(self.awaited.front(), Some(Awaited::BinaryResult)) => {
                Some(format!("row ({})", as_text(payload)))
            }
            Phase::Rows => row(payload),
            Phase::Foreign => None,
        }
    }

    fn begin_response(&mut self, payload: &[u8]) -> Option<String> {
        let has_eof = !self.capabilities.contains(CapabilityFlags::CLIENT_DEPRECATE_EOF);
        let with_eof = |count: u16| u64::from(count) + u64::from(has_eof && count > 0);
        let mut fields = ParseBuf(payload);
        match (payload[0], self.awaited.front()) {
            (OK, Some(Awaited::Statement(prepared))) => {
                let (prepared, made) = (prepared.clone(), fields.parse::<StmtPacket>(()).ok()?);
                if self.prepared.len() >= STATEMENTS_MAX {
                    self.prepared.pop_first();
                }
                self.prepared.insert(made.statement_id(), prepared);
                self.awaited.pop_front();
                self.define(with_eof(made.num_params()) + with_eof(made.num_columns()), false);
                Some("prepared".to_owned())
            }
            (OK, _) => Some(format!("ok: rows {}", self.end::<CommonOkPacket>(payload)?)),
            (EOF, _) => self.end::<OldEofPacket>(payload).map(|_| "ok".to_owned()),
            (NULL, _) => Some("(asks for a file)".to_owned()),
            _ => {
                let columns = fields.checked_eat_lenenc_int()?;
                // MariaDB leaves out the descriptions that its client knows.
                let described = if fields.0 == [0] { 0 } else { columns };
                self.define(described.saturating_add(has_eof.into()), true);
                None
            }
        }
    }

    const fn define(&mut self, left: u64, has_rows: bool) {
        self.phase = match (left, has_rows) {
            (0, true) => Phase::Rows,
            (0, false) => Phase::Idle,
            _ => Phase::Definitions { left, has_rows },
        };
    }

    /// Reads the packet that ends a result. Returns the number of rows that it has changed.
    fn end<K: OkPacketKind>(&mut self, payload: &[u8]) -> Option<u64> {
        let packet = ParseBuf(payload).parse::<OkPacketDeserializer<'_, K>>(self.capabilities);
        let packet = packet.ok().map(OkPacketDeserializer::into_inner);
        let status = packet.as_ref().map(OkPacket::status_flags);
        let status = status.unwrap_or(StatusFlags::SERVER_STATUS_AUTOCOMMIT);
        self.transaction.set_open(status.contains(StatusFlags::SERVER_STATUS_IN_TRANS));
        self.transaction.is_implicit = !status.contains(StatusFlags::SERVER_STATUS_AUTOCOMMIT);
        self.phase = Phase::Idle;
        if !status.contains(StatusFlags::SERVER_MORE_RESULTS_EXISTS) {
            self.awaited.pop_front();
        }
        Some(packet?.affected_rows())
    }

    fn error(&mut self, payload: &[u8]) -> Option<String> {
        let flags = self.capabilities | CapabilityFlags::CLIENT_PROGRESS_OBSOLETE;
        let ErrPacket::Error(error) = ParseBuf(payload).parse(flags).ok()? else { return None };
        // A deadlock rolls the transaction back, and the packet has no status.
        self.transaction.set_open(false);
        self.awaited.pop_front();
        self.phase = Phase::Idle;
        Some(format!("ERROR {} {}", error.error_code(), as_text(error.message_ref())))
    }
}

/// The number and the payload of the first packet.
fn packet(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let mut fields = ParseBuf(bytes);
    let (len, number) = (fields.checked_eat_u24_le()?, fields.checked_eat_u8()?);
    Some((number, fields.checked_eat(len as usize)?))
}

/// `sql` without the quotes within its literals.
fn name(sql: &[u8]) -> String {
    as_text(sql).replace("\\\\", "").replace("\\'", "")
}

fn row(payload: &[u8]) -> Option<String> {
    let (mut fields, mut values) = (ParseBuf(payload), Vec::new());
    while !fields.is_empty() && values.len() < VALUES_MAX {
        if fields.0[0] == NULL {
            fields.skip(1);
            values.push("NULL".to_owned());
        } else {
            values.push(as_text(fields.checked_eat_lenenc_str()?));
        }
    }
    Some(format!("row ({})", values.join(", ")))
}
