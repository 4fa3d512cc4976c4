//! Addresses of the form `host:port`: `10.0.0.5:7001`, `db-1.internal:7001`, `[::1]:7001`.
//!
//! Names are not resolved here. The runtime does that.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

/// A host, by name or IP address, and a TCP port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    /// DNS name or IP address. An IPv6 address has no brackets here.
    pub host: String,
    /// Port. 0: when the node listens, the system chooses a free one.
    pub port: u16,
}

/// Error: the text is not `host:port`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not host:port, such as 10.0.0.5:7001")]
pub struct NotHostPort;

impl HostPort {
    /// Returns the socket address if the host is an IP address.
    pub fn socket_addr(&self) -> Option<SocketAddr> {
        let ip: IpAddr = self.host.parse().ok()?;
        Some(SocketAddr::new(ip, self.port))
    }
}

/// True for a host that only its own machine can reach.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

impl FromStr for HostPort {
    type Err = NotHostPort;

    fn from_str(text: &str) -> Result<HostPort, NotHostPort> {
        let (host, port) = text.rsplit_once(':').ok_or(NotHostPort)?;
        let digits = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
        let port = if digits { port.parse().map_err(|_| NotHostPort)? } else { Err(NotHostPort)? };
        let host = match host.strip_prefix('[') {
            Some(rest) => {
                let address = rest.strip_suffix(']').ok_or(NotHostPort)?;
                address.parse::<Ipv6Addr>().map_err(|_| NotHostPort)?;
                address
            }
            None => host,
        };
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
        let name = !host.is_empty() && host.len() <= 253 && host.bytes().all(plain);
        if name || host.parse::<Ipv6Addr>().is_ok() && text.starts_with('[') {
            Ok(HostPort { host: host.to_owned(), port })
        } else {
            Err(NotHostPort)
        }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl From<SocketAddr> for HostPort {
    fn from(address: SocketAddr) -> HostPort {
        HostPort { host: address.ip().to_string(), port: address.port() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_printed_as_it_was_read() {
        for text in ["10.0.0.5:7001", "db-1.internal:0", "[::1]:65535", "localhost:80"] {
            assert_eq!(text.parse::<HostPort>().unwrap().to_string(), text);
        }
        let v6: SocketAddr = "[::1]:9".parse().unwrap();
        assert_eq!(HostPort::from(v6).socket_addr(), Some(v6));
        assert_eq!("localhost:80".parse::<HostPort>().unwrap().socket_addr(), None);
    }

    #[test]
    fn other_text_is_refused() {
        for text in [
            "",
            ":1",
            "a",
            "a:",
            "a:b",
            "a:65536",
            "a:+1",
            "::1:80",
            "[::1:80",
            "[a]:80",
            "a b:1",
            "http://a:1",
        ] {
            assert_eq!(text.parse::<HostPort>(), Err(NotHostPort), "{text}");
        }
    }
}
