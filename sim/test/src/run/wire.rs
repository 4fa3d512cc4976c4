//! A connection of the simulated world, with bounded reads.

use std::io;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use starling_world::net::TcpStream;
use starling_world::time;
use tokio::io::{
    AsyncBufRead as _, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, Take,
};

/// The longest response.
pub(super) const RESPONSE_BYTES_MAX: u64 = 256 << 20;

pub(super) fn too_long() -> io::Error {
    io::Error::other("the response is longer than 256 MiB")
}

pub(super) async fn connect(address: &str, limit: Duration) -> Result<TcpStream, String> {
    match time::timeout(limit, TcpStream::connect(address)).await {
        Ok(stream) => stream.map_err(|error| format!("no connection to {address}: {error}")),
        Err(_) => Err(format!("no connection to {address} within {limit:?}")),
    }
}

pub(super) struct Wire(Take<BufReader<TcpStream>>);

impl Wire {
    pub(super) async fn connect(address: &str, limit: Duration) -> Result<Self, String> {
        Ok(Self(BufReader::new(connect(address, limit).await?).take(RESPONSE_BYTES_MAX)))
    }

    /// False if the server has closed it, or has sent what nobody asked for.
    pub(super) fn is_idle(&mut self) -> bool {
        Pin::new(&mut self.0).poll_fill_buf(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    pub(super) async fn send(&mut self, request: &[u8]) -> io::Result<()> {
        self.0.set_limit(RESPONSE_BYTES_MAX);
        self.0.get_mut().write_all(request).await
    }

    /// Reads a line, with its line break.
    pub(super) async fn line(&mut self) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line).await?;
        self.whole(line.ends_with(b"\n"), line)
    }

    /// Reads `len` bytes.
    pub(super) async fn bytes(&mut self, len: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        (&mut self.0).take(len).read_to_end(&mut bytes).await?;
        self.whole(len == bytes.len() as u64, bytes)
    }

    fn whole(&self, is_whole: bool, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        match self.0.limit() {
            0 => Err(too_long()),
            _ if is_whole => Ok(bytes),
            _ => Err(io::Error::other("the connection ends before the response does")),
        }
    }
}
