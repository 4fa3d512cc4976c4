//! What the connections of all configurations have in common: TLS 1.3, the cryptography, the time.
//!
//! Time takes no part between nodes: their certificates are valid for ever, and there are no
//! tickets. Only clients that trust other authorities look at the clock.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use rustls::version::TLS13;
use rustls::{ClientConfig, ConfigBuilder, ServerConfig, WantsVerifier};

use starling_cryptography as cryptography;
use starling_runtime::time;

/// 2026-01-01, in Unix seconds: within the time of all certificates.
const NOW_S: u64 = 1_767_225_600;

pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(cryptography::of_connections())
}

/// For connections with other programs, which may lack X25519.
fn provider_with_p256() -> Arc<CryptoProvider> {
    let mut provider = cryptography::of_connections();
    provider.kx_groups.push(cryptography::P256_EXCHANGE);
    Arc::new(provider)
}

pub(super) fn server() -> io::Result<ConfigBuilder<ServerConfig, WantsVerifier>> {
    server_with(provider())
}

pub(super) fn server_for_clients() -> io::Result<ConfigBuilder<ServerConfig, WantsVerifier>> {
    server_with(provider_with_p256())
}

fn server_with(
    provider: Arc<CryptoProvider>,
) -> io::Result<ConfigBuilder<ServerConfig, WantsVerifier>> {
    let builder = ServerConfig::builder_with_details(provider, Arc::new(FixedTime));
    builder.with_protocol_versions(&[&TLS13]).map_err(io::Error::other)
}

pub(super) fn client() -> io::Result<ConfigBuilder<ClientConfig, WantsVerifier>> {
    client_at(provider(), Arc::new(FixedTime))
}

/// For a client that may meet certificates with an end.
pub(super) fn client_with_clock() -> io::Result<ConfigBuilder<ClientConfig, WantsVerifier>> {
    client_at(provider_with_p256(), Arc::new(WallClock))
}

fn client_at(
    provider: Arc<CryptoProvider>,
    time: Arc<dyn TimeProvider>,
) -> io::Result<ConfigBuilder<ClientConfig, WantsVerifier>> {
    let builder = ClientConfig::builder_with_details(provider, time);
    builder.with_protocol_versions(&[&TLS13]).map_err(io::Error::other)
}

#[derive(Debug)]
struct FixedTime;

impl TimeProvider for FixedTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_secs(NOW_S)))
    }
}

#[derive(Debug)]
struct WallClock;

impl TimeProvider for WallClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(time::wall_clock_ms())))
    }
}
