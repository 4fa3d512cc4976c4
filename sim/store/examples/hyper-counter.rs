//! A counter behind HTTP and its test: a server with hyper. Each answer has the next number, and no
//! number is given twice, whatever happens to the machine.
//!
//! hyper needs no change to run in the simulator. It gets streams of `starling-runtime`, and no
//! timer or executor of tokio.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;

use http_body_util::{BodyExt as _, Empty, Full};
use hyper::body::Bytes;
use hyper::server::conn::http1 as server_side;
use hyper::{Request, Response, client::conn::http1 as client_side};
use serde::{Deserialize, Serialize};
// `hyper_util::rt::TokioIo` does the same.
use starling::http::io::HyperIo;
use starling_harness::{Model, Outcome, Server, linearizable};
use starling_runtime::fs::{File, OpenMode};
use starling_runtime::net::{TcpListener, TcpStream, lookup_host};
use starling_runtime::task;
use tokio::sync::Mutex;

fn main() -> ExitCode {
    starling_harness::main(|sim| {
        sim.role("counter", 1, serve).ready_on(80);
        sim.clients(
            2..=6,
            |_| Next,
            async |Next| get().await.map_or(Outcome::Unknown, Outcome::Ok),
        );
        sim.check(linearizable(Counter(0)));
    })
}

/// The one operation.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Next;

/// What the server must behave like.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Counter(u64);

impl Model for Counter {
    type Op = Next;
    type Response = u64;

    fn apply(&mut self, _: &Next) -> u64 {
        self.0 += 1;
        self.0
    }
}

async fn serve(server: Server) -> io::Result<()> {
    let path = server.folder.join("last");
    let file = match File::open(&path, OpenMode::ReadWrite).await {
        Ok(file) => file,
        Err(_) => File::open(&path, OpenMode::CreateNew).await?,
    };
    starling_runtime::fs::sync_dir(&server.folder).await?;
    let bytes = file.read_at(0, 8).await?;
    let last = bytes.as_ref().try_into().map_or(0, u64::from_be_bytes);
    let last = Arc::new(Mutex::new(last));
    let listener = TcpListener::bind(SocketAddr::new(server.ip, 80)).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        let (last, file) = (Arc::clone(&last), file.clone());
        let service = hyper::service::service_fn(move |_request| {
            let (last, file) = (Arc::clone(&last), file.clone());
            async move { Ok::<_, Infallible>(next(&last, &file).await) }
        });
        let serves = server_side::Builder::new().serve_connection(HyperIo::new(stream), service);
        task::spawn(serves);
    }
}

/// Answers with the next number, once it is on the disk.
async fn next(last: &Mutex<u64>, file: &File) -> Response<Full<Bytes>> {
    let mut last = last.lock().await;
    let number = *last + 1;
    let written = file.write_all_at_and_sync(0, Bytes::copy_from_slice(&number.to_be_bytes()));
    if let Err(error) = written.await {
        let mut response = Response::new(Full::new(error.to_string().into()));
        *response.status_mut() = hyper::StatusCode::INTERNAL_SERVER_ERROR;
        return response;
    }
    *last = number;
    Response::new(Full::new(number.to_string().into()))
}

/// Asks for a number over a new connection.
async fn get() -> Option<u64> {
    let server = lookup_host("counter:80").await.ok()?[0];
    let stream = HyperIo::new(TcpStream::connect(server).await.ok()?);
    let (mut sender, connection) = client_side::handshake(stream).await.ok()?;
    task::spawn(connection);
    let request = Request::get("/").header("host", "counter").body(Empty::<Bytes>::new()).ok()?;
    let answer = sender.send_request(request).await.ok()?;
    let body = answer.into_body().collect().await.ok()?.to_bytes();
    std::str::from_utf8(&body).ok()?.parse().ok()
}
