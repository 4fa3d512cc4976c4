//! Sockets of the operating system, with tokio's names.

pub use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf, ReadHalf, WriteHalf};
pub use tokio::net::{TcpListener, TcpStream, ToSocketAddrs, UdpSocket};

use std::io;
use std::net::SocketAddr;

/// False: a socket that is not on loopback may be reached by anyone.
pub const IS_ISOLATED: bool = false;

/// Resolves `host` (`name:port`, or an IP address with a port). Returns the resolver's order.
///
/// # Errors
/// If the name does not resolve.
pub async fn lookup_host(host: &str) -> io::Result<Vec<SocketAddr>> {
    Ok(tokio::net::lookup_host(host).await?.collect())
}

/// Turns TCP keepalive on. A read then fails within 30 s if the peer's machine has gone.
#[doc(hidden)]
pub fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    use rustix::net::sockopt;
    const PROBE_EVERY: std::time::Duration = std::time::Duration::from_secs(5);
    sockopt::set_tcp_keepidle(stream, PROBE_EVERY)?;
    sockopt::set_tcp_keepintvl(stream, PROBE_EVERY)?;
    sockopt::set_tcp_keepcnt(stream, 5)?;
    Ok(sockopt::set_socket_keepalive(stream, true)?)
}

/// Raises the limit of open files and sockets to what the system allows, and returns it. Processes
/// start with a low limit, for the sake of old programs.
pub fn descriptors_max() -> usize {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // If the system refuses all, the old limit holds.
    let _raised = limits_to_try(current, maximum)
        .find(|&current| setrlimit(Resource::Nofile, Rlimit { current, maximum }).is_ok());
    let allowed = getrlimit(Resource::Nofile).current;
    allowed.map_or(usize::MAX, |allowed| usize::try_from(allowed).unwrap_or(usize::MAX))
}

/// The hard limit, then lower ones that are above `current`. `None` is no limit. macOS reports that
/// as the hard limit, but refuses a soft limit above `kern.maxfilesperproc`.
fn limits_to_try(current: Option<u64>, maximum: Option<u64>) -> impl Iterator<Item = Option<u64>> {
    let between = current.unwrap_or(u64::MAX).saturating_add(1)..maximum.unwrap_or(u64::MAX);
    let powers = (0..=20).rev().map(|bits| 1 << bits);
    std::iter::once(maximum).chain(powers.filter(move |limit| between.contains(limit)).map(Some))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lower_limits_are_tried_but_none_below_the_current_one() {
        let is_allowed = |limit: &Option<u64>| limit.is_some_and(|limit| limit <= 10_240);
        assert_eq!(limits_to_try(Some(256), None).find(is_allowed), Some(Some(8_192)));
        assert_eq!(limits_to_try(Some(10_000), None).find(is_allowed), None);
        let tried: Vec<_> = limits_to_try(Some(1_024), Some(4_096)).collect();
        assert_eq!(tried, [Some(4_096), Some(2_048)]);
    }
}
