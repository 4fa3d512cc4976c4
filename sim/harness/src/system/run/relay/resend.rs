//! Sends a test's request again, as a user does after an error.

use std::io;
use std::time::Duration;

use starling_world::net::TcpStream;
use starling_world::time::{self, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Relay;
use super::connection::READ_BYTES;
use super::exchange::{Exchange, Sequel};
use super::message::Message;
use super::round::{Entry, Round};
use crate::run::http::{Expected, Head};

/// For how long a user waits for a response, beyond its usual time.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Pauses that double, up to a deadline.
pub(in crate::system::run) struct Backoff {
    pause: Duration,
    deadline: Instant,
}

impl Backoff {
    pub(in crate::system::run) fn within(limit: Duration) -> Self {
        Self { pause: Duration::from_millis(500), deadline: time::now() + limit }
    }

    /// Waits for the next attempt. False: the time is over.
    pub(in crate::system::run) async fn next(&mut self) -> bool {
        if time::now() >= self.deadline {
            return false;
        }
        time::sleep_until(self.deadline.min(time::now() + self.pause)).await;
        self.pause *= 2;
        true
    }
}

/// Opens the connection of `entry`. For a test that is carried, it tries again after an outage.
pub(super) async fn connect(relay: &Relay, round: &Round, entry: &Entry) -> io::Result<TcpStream> {
    if round.is_carried() {
        relay.until_recovered().await;
    }
    let mut result = entry.route.connect().await;
    let is_usual =
        entry.with_usual(|_, usual| usual.is_some_and(|usual| usual.sequel == Sequel::Broken));
    if result.is_err() && !is_usual && round.is_carried() && relay.fault_ns().is_some() {
        let again = async {
            relay.until_recovered().await;
            let mut backoff = Backoff::within(relay.ready_within);
            while result.is_err() && backoff.next().await {
                result = entry.route.connect().await;
            }
        };
        relay.holding(round, again).await;
    }
    result
}

/// Sends the `rest` of a request, and gives its response until some time after the outage.
pub(super) async fn await_overdue(
    relay: &Relay,
    entry: &Entry,
    server: &mut TcpStream,
    rest: &[u8],
) {
    let mut response = entry.exchange().response.clone();
    let limit = async {
        relay.until_recovered().await;
        time::sleep(timeout(entry)).await;
    };
    tokio::select! {
        biased;
        _ = complete(server, rest, &mut response) => {}
        () = limit => {}
    }
    entry.exchange().response = response;
}

/// After the outage, repeats the request of `entry` until it succeeds or has had the time for
/// readiness. The last response becomes that of the entry.
pub(super) async fn resend(relay: &Relay, entry: &Entry) {
    starling_world::system::count("request_resent");
    relay.state().may_have_doubled |= !relay.is_repeatable(entry);
    relay.until_recovered().await;
    let mut backoff = Backoff::within(relay.ready_within);
    loop {
        let faults = relay.state().faults.len();
        let response = fetch(entry).await;
        {
            let mut exchange = entry.exchange();
            (exchange.response, exchange.responded_ns) = (response, Some(relay.clock_ns()));
            (exchange.is_exposed, exchange.treatment.is_resent) = (false, true);
        }
        if relay.state().faults.len() > faults {
            relay.until_recovered().await;
            backoff = Backoff::within(relay.ready_within);
        } else if entry.with_usual(Exchange::has_succeeded) || !backoff.next().await {
            break;
        }
    }
    let Some(usual) = &entry.usual else { return };
    entry.exchange().hide_duplicate(&usual.exchange());
}

/// Sends the request of `entry` on a new connection. Returns what has arrived of its response.
pub(super) async fn fetch(entry: &Entry) -> Message {
    let request = entry.exchange().request.clone();
    let mut response =
        Message::http(request.head.as_ref().map_or(Expected::Response, Head::response));
    let exchange =
        async { complete(&mut entry.route.connect().await?, &request.bytes, &mut response).await };
    // After an error the response is partial, which says enough.
    time::timeout(timeout(entry), exchange).await.ok();
    response
}

async fn complete(
    server: &mut TcpStream,
    request: &[u8],
    response: &mut Message,
) -> io::Result<()> {
    server.write_all(request).await?;
    let mut bytes = vec![0; READ_BYTES];
    while response.is_partial() {
        let len = server.read(&mut bytes).await?;
        if len == 0 {
            response.finish();
            break;
        }
        response.push(&bytes[..len]);
    }
    Ok(())
}

fn timeout(entry: &Entry) -> Duration {
    TIMEOUT + Duration::from_nanos(entry.with_usual(|_, usual| usual.map_or(0, Exchange::took_ns)))
}
