//! Passes the bytes of one connection between a test and a server.
//!
//! An HTTP response is kept until it is whole, so that the test sees nothing of one that breaks. A
//! response that comes slowly is a stream, and is passed on as it arrives, as other protocols are.

use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use starling_events::world;
use starling_world::net::TcpStream;
use starling_world::net::divert::{self, Diverted};
use starling_world::{system, time, trace};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::exchange::{Exchange, Sequel, Treatment};
use super::message::{Message, Reading};
use super::round::{Entry, Handling, Round};
use super::{LOOK, Relay, resend};
use crate::run::decode::http_target;
use crate::run::decode::names::{name_of, without_query};
use crate::run::http::{Expected, Framing};

pub(super) const READ_BYTES: usize = 64 << 10;
/// After this time, a response that has begun is a stream, and one that has not is overdue. It is
/// shorter than the timeout of any usual test.
const WAIT_NS: u64 = 250_000_000;

struct Connection {
    relay: Arc<Relay>,
    round: Arc<Round>,
    /// The latest exchange.
    entry: Arc<Entry>,
    test: TcpStream,
    /// `None`: it has ended, and the test has not been told. The next request opens another.
    server: Option<TcpStream>,
    to_test: Vec<u8>,
    to_server: Vec<u8>,
    /// The test has ended its stream.
    has_test_ended: bool,
    /// How the server's stream has ended. The test learns that after `to_test`.
    server_end: Option<Sequel>,
    /// The bytes of the response that have been passed on.
    passed: usize,
    /// When the exchange began and when its response did, in the time of the run.
    began_ns: u64,
    response_ns: Option<u64>,
    /// [`broken_connections`] when the exchange began.
    known_breaks: u64,
    /// The number of faults that had begun when the connection was opened, or last used.
    known_faults: usize,
}

enum Event {
    /// An empty read is the end of the stream.
    FromTest(io::Result<Vec<u8>>),
    FromServer(io::Result<Vec<u8>>),
    SentToTest(io::Result<usize>),
    SentToServer(io::Result<usize>),
    Tick,
}

/// Serves `route` until both sides have ended.
pub(super) async fn serve(relay: Arc<Relay>, round: Arc<Round>, route: Diverted) {
    let opening = Exchange { began_ns: relay.clock_ns(), ..Exchange::default() };
    let entry = round.add(route, route.target.to_string(), opening);
    let known_faults = relay.state().faults.len();
    let server = match resend::connect(&relay, &round, &entry).await {
        Ok(server) => server,
        Err(error) => {
            end_exchange(&relay, &entry, Sequel::Broken);
            return route.refuse(&error);
        }
    };
    let Some(test) = route.accept() else { return };
    entry.exchange().responded_ns = Some(relay.clock_ns());
    let mut connection = Connection {
        relay,
        round,
        entry,
        test,
        server: Some(server),
        to_test: Vec::new(),
        to_server: Vec::new(),
        has_test_ended: false,
        server_end: None,
        passed: 0,
        began_ns: starling_world::now(),
        response_ns: None,
        known_breaks: broken_connections(),
        known_faults,
    };
    if connection.run().await.is_err() {
        system::reset(&connection.test);
        if let Some(server) = &connection.server {
            system::reset(server);
        }
    }
    end_exchange(&connection.relay, &connection.entry, Sequel::Nothing);
}

impl Connection {
    /// An error says that one side has broken the connection.
    async fn run(&mut self) -> io::Result<()> {
        loop {
            match self.next_event().await {
                Event::FromTest(bytes) => self.take_from_test(bytes?).await,
                Event::FromServer(Ok(bytes)) if bytes.is_empty() => {
                    self.end_server(Sequel::Closed).await
                }
                Event::FromServer(Ok(bytes)) => self.take_from_server(bytes).await,
                Event::FromServer(Err(_)) => self.end_server(Sequel::Broken).await,
                Event::SentToTest(len) => drop(self.to_test.drain(..len?)),
                Event::SentToServer(Ok(len)) => drop(self.to_server.drain(..len)),
                // A response may still wait to be read, and the end of the stream behind it.
                Event::SentToServer(Err(_)) if self.server_end.is_none() => self.to_server.clear(),
                Event::SentToServer(Err(error)) => return Err(error),
                Event::Tick => self.check_time().await,
            }
            let end = self.server_end.filter(|_| self.to_test.is_empty());
            if end == Some(Sequel::Broken) {
                return Err(io::ErrorKind::ConnectionReset.into());
            } else if end.is_some() {
                self.test.shutdown().await?;
            }
            let has_left = self.has_test_ended && (end.is_some() || !self.entry.route.is_open());
            if has_left || super::is_down(&self.entry.route) {
                return Ok(());
            }
        }
    }

    /// Each side is read only when the other has taken its last bytes, which bounds the buffers.
    async fn next_event(&mut self) -> Event {
        let ticks = self.has_test_ended || self.awaits_response() || self.may_await_greeting();
        let reads_test = self.to_server.is_empty() && !self.has_test_ended;
        let reads_server = self.to_test.is_empty() && self.server_end.is_none();
        let Self { test, server, to_test, to_server, .. } = self;
        let of_server = async {
            let Some(server) = server else { return pending().await };
            let (mut reader, mut writer) = server.split();
            let mut bytes = Vec::with_capacity(READ_BYTES);
            tokio::select! {
                biased;
                len = writer.write(to_server), if !to_server.is_empty() => Event::SentToServer(len),
                len = reader.read_buf(&mut bytes), if reads_server => {
                    Event::FromServer(len.map(|_| bytes))
                }
                else => pending().await,
            }
        };
        let (mut reader, mut writer) = test.split();
        let mut bytes = Vec::with_capacity(READ_BYTES);
        tokio::select! {
            biased;
            len = writer.write(to_test), if !to_test.is_empty() => Event::SentToTest(len),
            event = of_server => event,
            len = reader.read_buf(&mut bytes), if reads_test => Event::FromTest(len.map(|_| bytes)),
            () = time::sleep(LOOK), if ticks => Event::Tick,
        }
    }

    async fn take_from_test(&mut self, bytes: Vec<u8>) {
        if bytes.is_empty() {
            self.has_test_ended = true;
            if let Some(server) = &mut self.server {
                server.shutdown().await.ok();
            }
            return;
        }
        let is_next = {
            let exchange = self.entry.exchange();
            exchange.is_opening() || self.passed > 0 && !exchange.response.is_partial()
        };
        if is_next {
            self.begin_exchange(&bytes).await;
        }
        self.note_activity(bytes.len());
        let is_unread = {
            let Exchange { request, response, .. } = &mut *self.entry.exchange();
            request.push(&bytes);
            if let Some(head) = request.head.as_ref().filter(|_| response.is_partial()) {
                response.reading = Reading::Partial(head.response());
            }
            request.reading == Reading::Unread
        };
        if is_unread && self.entry.exchange().response.is_partial() {
            self.pass_on();
            self.entry.exchange().response.reading = Reading::Unread;
        }
        if self.server.is_some() {
            self.to_server = bytes;
        } else if self.may_resend() {
            self.conclude().await;
        } else if !self.entry.exchange().request.is_partial() {
            self.tell_end(Sequel::Broken);
        }
    }

    /// Waits until the request that begins with `bytes` may go on, and records it.
    async fn begin_exchange(&mut self, bytes: &[u8]) {
        end_exchange(&self.relay, &self.entry, Sequel::Request);
        if let Handling::TakeTurns(lane) = &self.round.handling {
            lane.take_turn().await;
        } else if self.round.is_carried() {
            self.relay.until_recovered().await;
        }
        let mut exchange = Exchange { began_ns: self.relay.clock_ns(), ..Exchange::default() };
        let target = http_target(bytes).filter(|_| self.is_between_requests());
        if target.is_some() {
            exchange.request = Message::http(Expected::Request);
            exchange.response = Message::http(Expected::Response);
        }
        let faults = self.relay.state().faults.len();
        let may_be_dead = std::mem::replace(&mut self.known_faults, faults) < faults;
        // A request that is lost there would count as one that may have had its effect.
        if may_be_dead && target.is_some() && self.is_carrying() {
            self.drop_server();
        }
        let name = target.map(|target| name_of(without_query(target))).unwrap_or_default();
        self.entry = self.round.add(self.entry.route, name, exchange);
        if self.server.is_none() && self.server_end.is_none() {
            self.server = self.entry.route.connect().await.ok();
        }
        (self.passed, self.response_ns) = (0, None);
        (self.began_ns, self.known_breaks) = (starling_world::now(), broken_connections());
    }

    async fn take_from_server(&mut self, bytes: Vec<u8>) {
        self.note_activity(bytes.len());
        self.note_response();
        let is_first = self.response_ns.is_none();
        self.response_ns.get_or_insert_with(starling_world::now);
        let was_partial = self.entry.exchange().response.is_partial();
        self.to_test = self.entry.exchange().response.push(&bytes);
        if !was_partial {
            if is_first && !self.entry.exchange().is_opening() {
                self.interfere().await;
            }
            self.passed += bytes.len();
            self.to_test = bytes;
        } else if !self.entry.exchange().response.is_partial() {
            self.conclude().await;
        } else if self.passed > 0 {
            self.pass_on();
        }
    }

    async fn end_server(&mut self, end: Sequel) {
        if self.entry.exchange().response.is_partial() {
            if self.is_carrying() && self.entry.exchange().request.is_partial() {
                return self.drop_server();
            } else if end == Sequel::Closed {
                self.entry.exchange().response.finish();
            }
            self.note_response();
            self.conclude().await;
            if self.server.is_none() {
                return;
            }
        }
        if self.is_carrying() && self.is_between_requests() && !self.should_close() {
            self.drop_server();
        } else {
            self.entry.exchange().is_exposed |=
                !self.is_between_requests() && self.relay.is_in_outage();
            self.tell_end(end);
        }
    }

    async fn check_time(&mut self) {
        let now_ns = starling_world::now();
        if self.may_await_greeting() && !self.relay.is_in_outage() {
            self.server = self.entry.route.connect().await.ok();
            return;
        } else if !self.awaits_response() {
            return;
        } else if !self.may_resend() {
            if self.response_ns.is_some_and(|ns| now_ns - ns >= WAIT_NS) {
                self.pass_on();
            }
            return;
        }
        let usual_ns = self.entry.with_usual(|_, usual| usual.map_or(0, Exchange::took_ns));
        if now_ns - self.began_ns >= 2 * usual_ns + WAIT_NS {
            if let Some(server) = &mut self.server {
                let rest = std::mem::take(&mut self.to_server);
                let wait = resend::await_overdue(&self.relay, &self.entry, server, &rest);
                self.relay.holding(&self.round, wait).await;
            }
            self.note_response();
            self.conclude().await;
        }
    }

    /// Gives the test its HTTP response, now that no more of it is expected.
    async fn conclude(&mut self) {
        let has_failed = self
            .entry
            .with_usual(|own, usual| own.response.is_partial() || own.is_error_response(usual));
        let is_imitated = self.interfere().await.is_resent && self.passed == 0;
        if is_imitated || has_failed && self.may_resend() {
            self.drop_server();
            self.relay.holding(&self.round, resend::resend(&self.relay, &self.entry)).await;
        }
        self.pass_on();
        let is_whole = self.entry.exchange().response.is_whole();
        if self.server.is_none() && !is_whole {
            self.tell_end(Sequel::Broken);
        } else if is_whole && (self.server.is_none() || self.is_carrying()) && self.should_close() {
            // A server without power does not close it.
            self.drop_server();
            self.tell_end(Sequel::Closed);
        }
    }

    /// Before a good response: holds or stops a round that asks for it. Returns what it imitates.
    async fn interfere(&mut self) -> Treatment {
        if self.entry.with_usual(Exchange::has_failed) {
            return Treatment::default();
        }
        if let Handling::StopAfter(responses) = self.round.handling {
            self.round.record().responses += 1;
            if self.round.record().responses > responses {
                self.drop_server();
                self.round.stopped.set(()).ok();
                return pending().await;
            }
        }
        let treatment = self.round.imitated(&self.entry);
        if treatment.held_ns > 0 {
            let hold = time::sleep(Duration::from_nanos(treatment.held_ns));
            self.relay.holding(&self.round, hold).await;
        }
        treatment
    }

    fn pass_on(&mut self) {
        let exchange = self.entry.exchange();
        self.to_test.extend(exchange.response.bytes.iter().skip(self.passed));
        self.passed = exchange.response.bytes.len();
    }

    fn drop_server(&mut self) {
        self.server = None;
        self.to_server.clear();
    }

    fn tell_end(&mut self, end: Sequel) {
        self.server_end = Some(end);
        end_exchange(&self.relay, &self.entry, end);
    }

    fn note_activity(&self, bytes: usize) {
        let (now_ns, mut record) = (self.relay.clock_ns(), self.round.record());
        record.active_ns = Some(now_ns);
        record.bytes += bytes;
    }

    fn note_response(&self) {
        let has_break = self.relay.fault_ns().is_some() && broken_connections() > self.known_breaks;
        self.note_activity(0);
        let mut exchange = self.entry.exchange();
        exchange.responded_ns = Some(self.relay.clock_ns());
        exchange.is_exposed |= has_break || self.relay.is_in_outage();
    }

    fn is_carrying(&self) -> bool {
        self.round.is_carried() && self.relay.fault_ns().is_some()
    }

    /// True if the test has seen nothing of an HTTP response yet.
    fn awaits_response(&self) -> bool {
        self.passed == 0 && self.server_end.is_none() && self.entry.exchange().response.is_partial()
    }

    /// True if the server has gone before anything was said. In a protocol such as MySQL it speaks
    /// first, so no request of the test would open another connection.
    fn may_await_greeting(&self) -> bool {
        self.server.is_none() && self.server_end.is_none() && self.entry.exchange().is_opening()
    }

    /// An endless stream is not resent, since its test would be held for ever.
    fn may_resend(&self) -> bool {
        let is_plain = self.entry.with_usual(|own, usual| {
            own.request.is_whole() && usual.is_none_or(|usual| usual.response.is_whole())
        });
        is_plain && self.passed == 0 && self.server_end.is_none() && self.is_carrying()
    }

    /// True if the server keeps no state for the connection, so that another one would do.
    fn is_between_requests(&self) -> bool {
        let exchange = self.entry.exchange();
        let Exchange { request, response, .. } = &*exchange;
        exchange.is_opening() && response.len == 0 || request.is_whole() && response.is_whole()
    }

    /// True if the test may wait for the end of the connection after this response.
    fn should_close(&self) -> bool {
        self.entry.with_usual(|own, usual| {
            own.response.framing == Framing::Rest
                || own.request.asks_to_close()
                || usual.is_some_and(|usual| usual.sequel == Sequel::Closed)
        })
    }
}

fn end_exchange(relay: &Relay, entry: &Entry, sequel: Sequel) {
    let mut exchange = entry.exchange();
    if exchange.over_ns.is_none() {
        (exchange.sequel, exchange.over_ns) = (sequel, Some(relay.clock_ns()));
    }
}

/// A number that grows when any program uses a connection that is dead, as one from a pool may be
/// long after an outage.
fn broken_connections() -> u64 {
    divert::stale_writes()
        + trace::count(world::TcpReset::NAME)
        + trace::count(world::TcpTimeout::NAME)
}
