//! Measures HTTP requests a CPU second: as guests, over real loopback, and under turmoil. Each case
//! is a child process with one connection and one request at a time. The cases take turns.

use std::convert::Infallible;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::{Request, Response, client, server};
use hyper_util::rt::TokioIo;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use starling_guest::{Guests as _, Program, observe};
use starling_harness::Faults;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

const REQUESTS: u32 = 30_000;
const ROUNDS: usize = 3;
const CASES: [(&str, &str); 4] = [
    ("axum-guest", "reqwest to axum, as guests"),
    ("axum-real", "reqwest to axum, over real loopback"),
    ("hyper-guest", "hyper to hyper, as guests"),
    ("hyper-turmoil", "hyper to hyper, under turmoil"),
];

fn main() -> ExitCode {
    match std::env::var("CASE").as_deref() {
        Ok("axum-guest") => {
            return guests(
                || block_on(axum_server(bind("0.0.0.0:80"))),
                || then_idle(axum_client("server")),
            );
        }
        Ok("hyper-guest") => return guests(hyper_server_guest, hyper_client_guest),
        Ok("axum-real") => {
            let listener = bind("127.0.0.1:0");
            let address = listener.local_addr().unwrap().to_string();
            std::thread::spawn(|| block_on(axum_server(listener)));
            block_on(axum_client(&address));
        }
        Ok(_) => under_turmoil(),
        Err(_) => compare(),
    }
    ExitCode::SUCCESS
}

fn compare() {
    let cpu_s = || {
        let usage = getrusage(UsageWho::RUSAGE_CHILDREN).unwrap();
        (usage.user_time() + usage.system_time()).num_microseconds() as f64 / 1e6
    };
    let rate = |(case, _): (&str, &str)| {
        let (before, mut child) = (cpu_s(), Command::new(std::env::current_exe().unwrap()));
        child.args(["sweep", "--seeds", "1..2"]).env("CASE", case).stdout(Stdio::null());
        assert!(child.status().unwrap().success(), "{case} failed");
        f64::from(REQUESTS) / (cpu_s() - before)
    };
    let rounds = [(); ROUNDS].map(|()| CASES.map(rate));
    for (at, (_, about)) in CASES.iter().enumerate() {
        println!("{about:40}{:.0?}", rounds.map(|round| round[at]));
    }
    println!("{:40}{:.2?}", "guests over real loopback", rounds.map(|round| round[0] / round[1]));
    println!("{:40}{:.2?}", "guests over turmoil", rounds.map(|round| round[2] / round[3]));
}

fn guests(server: fn(), client: fn()) -> ExitCode {
    starling_harness::main(|sim| {
        sim.program("server", 1, move |_| Program::call(server));
        sim.program("client", 1, move |_| Program::call(client));
        sim.faults(Faults::none());
        sim.length(Duration::from_secs(3_600));
        sim.sometimes("all requests are done", |done: &[()]| !done.is_empty());
    })
}

fn block_on(work: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work);
}

fn then_idle(work: impl Future<Output = ()>) {
    std::thread::sleep(Duration::from_secs(1));
    block_on(work);
    observe(&());
    std::thread::sleep(Duration::MAX);
}

fn bind(address: &str) -> std::net::TcpListener {
    let listener = std::net::TcpListener::bind(address).unwrap();
    listener.set_nonblocking(true).unwrap();
    listener
}

async fn axum_server(listener: std::net::TcpListener) {
    let app = axum::Router::new().route("/", axum::routing::get("pong"));
    axum::serve(TcpListener::from_std(listener).unwrap(), app).await.unwrap();
}

async fn axum_client(host: &str) {
    let (client, url) =
        (reqwest::Client::builder().no_proxy().build().unwrap(), format!("http://{host}/"));
    for _ in 0..REQUESTS {
        assert_eq!(client.get(&url).send().await.unwrap().bytes().await.unwrap(), "pong");
    }
}

async fn hyper_server(stream: impl AsyncRead + AsyncWrite + Unpin) {
    let pong =
        hyper::service::service_fn(async |_| Ok::<_, Infallible>(Response::new("pong".to_owned())));
    server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), pong).await.ok();
}

async fn hyper_client(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) {
    let (mut sender, connection) =
        client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    for _ in 0..REQUESTS {
        sender.ready().await.unwrap();
        let response = sender.send_request(Request::new(String::new())).await.unwrap();
        assert_eq!(response.collect().await.unwrap().to_bytes(), "pong");
    }
}

fn hyper_server_guest() {
    block_on(async {
        let listener = TcpListener::from_std(bind("0.0.0.0:80")).unwrap();
        while let Ok((stream, _)) = listener.accept().await {
            hyper_server(stream).await;
        }
    });
}

fn hyper_client_guest() {
    then_idle(async { hyper_client(TcpStream::connect("server:80").await.unwrap()).await });
}

/// A latency of one tick is turmoil's best case.
fn under_turmoil() {
    let tick = Duration::from_millis(1);
    let mut builder = turmoil::Builder::new();
    builder.min_message_latency(tick).max_message_latency(tick);
    let mut sim = builder.simulation_duration(Duration::from_secs(3_600)).build();
    sim.host("server", || async {
        hyper_server(turmoil::net::TcpListener::bind("0.0.0.0:80").await?.accept().await?.0).await;
        Ok(())
    });
    sim.client("client", async {
        hyper_client(turmoil::net::TcpStream::connect("server:80").await?).await;
        Ok(())
    });
    sim.run().unwrap();
}
