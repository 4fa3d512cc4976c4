//! Chooses among the addresses of a name: the first one that accepts a connection.
//!
//! `localhost` is often both `::1` and `127.0.0.1`, and a name may stand for several nodes.
//! Attempts overlap as in Happy Eyeballs (RFC 8305), so an address that drops packets costs little
//! time. They send nothing, so no request can reach two nodes.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};

use super::super::Failure;
use crate::runtime::net::{self, TcpStream};
use crate::runtime::time::{self, Instant};

/// Head start of each attempt, as RFC 8305 recommends. One that fails starts the next at once.
const HEAD_START: Duration = Duration::from_millis(250);
/// Most addresses that are tried.
const ADDRESSES_MAX: usize = 32;

/// Returns the address to use for `host`, which is `name:port`.
///
/// # Errors
/// The name has no address, or it has several and none accepts a connection.
pub(in crate::cli) async fn choose(host: &str, deadline: Instant) -> Result<SocketAddr, Failure> {
    let found = time::timeout_at(deadline, net::lookup_host(host)).await;
    let found = found.map_err(|_| {
        Failure::unavailable(format!("cannot find {host}: the name server did not answer in time"))
    })?;
    let addresses = found.map_err(|error| {
        Failure::unavailable(format!("cannot find {host}: {error}; check the name"))
    })?;
    match addresses[..] {
        [] => Err(Failure::unavailable(format!("{host} has no address; check the name"))),
        [only] => Ok(only),
        _ => first_to_accept(&addresses, deadline, TcpStream::connect).await.map_err(|reasons| {
            let reasons = reasons.join(", ");
            Failure::unavailable(format!(
                "cannot connect to {host}: {reasons}; is a node running there?"
            ))
        }),
    }
}

/// Returns the first address for which `connect` succeeds, or why each one has failed.
async fn first_to_accept<T>(
    addresses: &[SocketAddr],
    deadline: Instant,
    connect: impl AsyncFn(SocketAddr) -> io::Result<T>,
) -> Result<SocketAddr, Vec<String>> {
    let attempt = async |address| match time::timeout_at(deadline, connect(address)).await {
        Ok(Ok(_)) => Ok(address),
        Ok(Err(error)) => Err(format!("{address}: {error}")),
        Err(_) => Err(format!("{address}: timed out")),
    };
    let mut untried = addresses.iter().copied().take(ADDRESSES_MAX);
    let mut attempts = FuturesUnordered::new();
    let mut reasons = Vec::new();
    loop {
        attempts.extend(untried.next().map(&attempt));
        match time::timeout(HEAD_START, attempts.next()).await {
            Ok(Some(Ok(address))) => return Ok(address),
            Ok(Some(Err(reason))) => reasons.push(reason),
            Ok(None) => return Err(reasons),
            Err(time::Elapsed) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::task;

    const REFUSES: u16 = 1;
    const SILENT: u16 = 2;

    /// The port of the chosen address. All ports but the two above accept.
    fn chosen(ports: &[u16], timeout: Duration) -> Result<u16, Vec<String>> {
        let addresses: Vec<SocketAddr> =
            ports.iter().map(|port| ([127, 0, 0, 1], *port).into()).collect();
        let connect = async |address: SocketAddr| match address.port() {
            REFUSES => Err(io::Error::other("refused")),
            SILENT => std::future::pending().await,
            _ => Ok(()),
        };
        let choose = async { first_to_accept(&addresses, time::now() + timeout, connect).await };
        task::block_on(1, choose).unwrap().map(|address| address.port())
    }

    #[test]
    fn first_address_that_accepts_is_chosen() {
        let hour = Duration::from_secs(3600);
        assert_eq!(chosen(&[7, 8], hour), Ok(7));
        assert_eq!(chosen(&[REFUSES, REFUSES, 8, 7], hour), Ok(8));
        assert_eq!(chosen(&[SILENT, REFUSES, 8], hour), Ok(8));
    }

    #[test]
    fn failure_names_each_address() {
        let reasons = chosen(&[REFUSES, SILENT], Duration::from_millis(10)).unwrap_err();
        assert_eq!(reasons, ["127.0.0.1:1: refused", "127.0.0.1:2: timed out"]);
    }
}
