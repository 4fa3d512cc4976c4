//! Decides whether a command uses TLS, before it sends a token, a key or a value.
//!
//! The first row that applies counts:
//!
//! | situation | transport |
//! |---|---|
//! | `https://`, or `STARLING_SECURITY__TLS=required` | TLS |
//! | `STARLING_SECURITY__TLS=none`, or the node's config file says so | plaintext |
//! | no secret, token or authority is set | plaintext |
//! | a secret or an authority is set | TLS, which every node with a secret offers |
//! | only a token is set, and the address is not loopback | none: the command fails |
//! | only a token is set | plaintext, unless a probe without it finds that the port requires TLS |
//!
//! So no response turns TLS off, and a failed handshake is never retried in plaintext.

use std::net::SocketAddr;

use super::super::Failure;
use super::super::credentials::{can_trust, variable};
use super::no_response;
use crate::client::{Client, ClientError, Request};
use crate::config::ACCESS_TOKEN;
use crate::runtime::time::Instant;

/// Sets `security.tls` for commands, as it does for nodes.
const TLS: &str = "STARLING_SECURITY__TLS";

/// Added to an error if the command chose TLS by itself.
pub(super) const PLAINTEXT_HINT: &str = "\n  commands with credentials use TLS; if the cluster \
                                         has none, set STARLING_SECURITY__TLS=none";

/// No route has this path, so a probe counts neither as a refused nor as an unencrypted client.
const PROBE: &str = "/tls-probe";

/// True if the user has declared that the cluster has no TLS.
pub(super) fn is_tls_off() -> bool {
    variable(TLS).is_some_and(|setting| setting == "none")
}

/// True if a node that was named without `https://` must be reached with TLS.
///
/// # Errors
/// The variable has an unknown value, or a node on this machine does not respond.
pub(super) async fn needs_tls(address: SocketAddr, deadline: Instant) -> Result<bool, Failure> {
    match variable(TLS).unwrap_or_default().to_str() {
        Some("required") => return Ok(true),
        Some("none") => return Ok(false),
        Some("auto" | "") => {}
        Some(_) | None => {
            return Err(Failure::usage(format!("{TLS} must be auto, required or none")));
        }
    }
    if !can_trust() && variable(ACCESS_TOKEN).is_none() {
        return Ok(false);
    }
    if can_trust() || !address.ip().is_loopback() {
        return Ok(true);
    }
    // A TLS port responds to plaintext with 400, or closes the connection.
    match Client::new(address).send(Request::get(PROBE), deadline).await {
        Ok(response) => Ok(response.status == 400),
        Err(ClientError::Broken { .. }) => Ok(true),
        Err(ClientError::Deadline { .. }) => {
            Err(no_response(&ClientError::Deadline { address, sent: false }))
        }
        Err(error) => Err(no_response(&error)),
    }
}
