//! nginx as a daemon with workers, in front of a server that no fault hits.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use starling_guest::{Guests as _, Program, mutant};
use starling_harness::{Fault, Faults, Sim};

use crate::find;
use crate::programs::{assert_finds, assert_replays, serve_registers};

const CONFIGURATION: &str = "
worker_processes 3;
pid /data/nginx.pid;
error_log stderr notice;
events {}
http {
    access_log /data/access.log;
    client_body_temp_path /data/body;
    proxy_temp_path /data/proxy;
    fastcgi_temp_path /data/fastcgi;
    uwsgi_temp_path /data/uwsgi;
    scgi_temp_path /data/scgi;
    proxy_cache_path /data/cache keys_zone=values:1m;
    server {
        listen 8080;
        location / {
            proxy_pass http://origin:8000;
            proxy_cache CACHE;
            proxy_cache_valid 5s;
        }
    }
}";

fn nginx() -> Option<PathBuf> {
    find("nginx", "nginx")
}

simulation!(passes_requests_on, seeds = 20, nginx(), |sim: &mut Sim, nginx: &'static Path| {
    serve_registers(sim, move || {
        let text = CONFIGURATION.replace("CACHE", if mutant("cache") { "values" } else { "off" });
        Program::new(nginx).file("/app/nginx.conf", text).args([
            "-e",
            "stderr",
            "-c",
            "/app/nginx.conf",
        ])
    });
    sim.program("origin", 1, |_| Program::call(origin)).ready_on(8000);
    let faults =
        [Fault::Crash, Fault::PowerLoss, Fault::RollingRestart, Fault::Pause, Fault::Isolate];
    sim.faults(faults.into_iter().fold(Faults::none(), |all, fault| all.on("server", fault)));
    sim.mutant("cache", "nginx serves reads from its cache");
});

#[test]
fn replays_and_finds_a_stale_cache() {
    if nginx().is_some() {
        assert_replays("nginx::passes_requests_on");
        assert_finds("nginx::passes_requests_on", "cache");
    }
}

/// Keeps the registers in memory.
fn origin() -> io::Result<()> {
    static VALUES: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
    for stream in std::net::TcpListener::bind("0.0.0.0:8000")?.incoming() {
        let mut stream = stream?;
        std::thread::spawn(move || {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let words: Vec<&str> = head.first()?.split([' ', '/']).collect();
            let text = match words[..] {
                ["GET", _, key, "HTTP", _] => VALUES.lock().unwrap().get(key).cloned(),
                ["PUT", _, key, value, "HTTP", _] => {
                    VALUES.lock().unwrap().insert(key.to_owned(), value.to_owned());
                    Some("ok".to_owned())
                }
                _ => return None,
            };
            let response =
                format!("HTTP/1.0 200 OK\r\n\r\n{}\n", text.as_deref().unwrap_or("none"));
            stream.write_all(response.as_bytes()).ok()
        });
    }
    Ok(())
}
