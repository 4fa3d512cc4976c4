//! Passes the connections for the hosts of a mock on to its port, and ends their TLS.
//!
//! ```text
//! program ══ TLS, within its machine ══ front ══ plain, over the network ══ mock
//! ```
//!
//! So all that crosses the network is plain, and gets the steps and the faults of its protocol. An
//! end or a reset of either connection reaches the other one.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::PrivateSec1KeyDer;
use rustls::server::{Acceptor, NoServerSessionStorage};
use starling_world::net::TcpStream;
use starling_world::net::divert::Diverted;
use starling_world::{system, time};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_rustls::LazyConfigAcceptor;

use super::POLL;
use crate::authority;
use crate::file::service::Mock;

const READ_BYTES: usize = 64 << 10;
/// The most hosts whose certificates are kept. A star stands for any number.
const CONFIGS_MAX: usize = 64;

/// Serves one connection of a program.
pub(super) async fn serve(route: Diverted, mock: &Mock, has_tls: bool) {
    let mut server = match route.connect_to(mock.port).await {
        Ok(server) => server,
        Err(error) => return route.refuse(&error),
    };
    let Some(mut client) = route.accept() else { return };
    let result = match has_tls {
        true => pass_with_tls(&route, &mut client, &mut server, &mock.first_host).await,
        false => pass(&route, &mut client, &mut server).await,
    };
    if let Err(error) = result {
        system::reset(&server);
        // After an error of TLS, the program must still get the alert.
        if error.kind() != io::ErrorKind::InvalidData {
            system::reset(&client);
        }
    }
}

async fn pass_with_tls(
    route: &Diverted,
    client: &mut TcpStream,
    server: &mut TcpStream,
    first_host: &str,
) -> io::Result<()> {
    let start = LazyConfigAcceptor::new(Acceptor::default(), client).await?;
    let config = config_for(start.client_hello().server_name().unwrap_or(first_host))?;
    let mut client = start.into_stream(config).await?;
    system::count("tls_ended");
    pass(route, &mut client, server).await
}

/// Returns when both sides have ended their streams, or the program has closed its socket.
async fn pass(
    route: &Diverted,
    client: &mut (impl AsyncRead + AsyncWrite + Unpin),
    server: &mut TcpStream,
) -> io::Result<()> {
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_server, mut to_server) = server.split();
    let requests = async {
        let mut bytes = vec![0; READ_BYTES];
        loop {
            let len = match from_client.read(&mut bytes).await {
                // Most programs close their socket without a word of TLS.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
                other => other?,
            };
            if len == 0 {
                break;
            }
            route.pass_options(&to_server);
            // A response may still wait to be read, and the end of the stream behind it.
            to_server.write_all(&bytes[..len]).await.ok();
        }
        to_server.shutdown().await?;
        while route.is_open() {
            time::sleep(POLL).await;
        }
        Ok(())
    };
    let responses = async {
        tokio::io::copy(&mut from_server, &mut to_client).await?;
        to_client.shutdown().await?;
        std::future::pending().await
    };
    tokio::select! {
        biased;
        result = requests => result,
        result = responses => result,
    }
}

fn config_for(host: &str) -> io::Result<Arc<ServerConfig>> {
    thread_local! {
        static CONFIGS: RefCell<BTreeMap<String, Arc<ServerConfig>>> = RefCell::default();
    }
    if let Some(known) = CONFIGS.with_borrow(|all| all.get(host).cloned()) {
        return Ok(known);
    }
    let (certificate, key) = authority::issue(host).map_err(io::Error::other)?;
    // madsim answers its calls of `getrandom`.
    let provider = rustls_graviola::default_provider();
    let mut config = ServerConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_no_client_auth()
        .with_single_cert(vec![certificate.into()], PrivateSec1KeyDer::from(key).into())
        .map_err(io::Error::other)?;
    // Most mocks know only HTTP/1. A client of gRPC offers only HTTP/2.
    config.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec(), b"http/1.0".to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    let config = Arc::new(config);
    CONFIGS.with_borrow_mut(|all| {
        if all.len() < CONFIGS_MAX {
            all.insert(host.to_owned(), Arc::clone(&config));
        }
    });
    Ok(config)
}
