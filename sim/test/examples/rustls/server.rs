//! A counter over TLS. A request is a line with an amount, and the response has the new count.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> Result<()> {
    let chain = vec![CertificateDer::from_pem_file("/data/certificate.pem")?];
    let key = PrivateKeyDer::from_pem_file("/data/key.pem")?;
    let config = ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, key)?;
    let config = Arc::new(config);
    for socket in TcpListener::bind("0.0.0.0:8443")?.incoming() {
        let stream = StreamOwned::new(ServerConnection::new(Arc::clone(&config))?, socket?);
        std::thread::spawn(|| serve(stream).unwrap_or_else(|error| eprintln!("{error}")));
    }
    Ok(())
}

fn serve(mut stream: StreamOwned<ServerConnection, TcpStream>) -> Result<()> {
    let mut line = String::new();
    BufReader::new(&mut stream).read_line(&mut line)?;
    stream.write_all(format!("{}\n", add(line.trim().parse()?)?).as_bytes())?;
    Ok(stream.flush()?)
}

/// The count is the length of a file.
fn add(amount: u64) -> Result<u64> {
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock()?;
    let file = File::options().create(true).append(true).open("/data/count")?;
    let count = file.metadata()?.len() + amount;
    file.set_len(count)?;
    file.sync_all()?;
    Ok(count)
}
