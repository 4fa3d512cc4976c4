//! Checks once whether a replica is ready: by its ports, a URL or a command.

use std::time::Duration;

use starling_guest::internal::{Child, last_output};
use starling_world::net::TcpStream;
use starling_world::{process, system, time};

use super::obstacle::{Obstacle, Unready};
use super::process::Process;
use crate::file::ready::{LISTEN_WITHIN, Ready};
use crate::file::service::Service;
use crate::run::assertions::tapped;
use crate::run::{http, wire};

/// The time for one check of a port or a URL.
const CHECK_WITHIN: Duration = Duration::from_secs(5);

impl Process {
    pub(super) async fn check(&self) -> Result<(), Obstacle> {
        self.try_ready().await.map_err(|why| Obstacle::Unready { why, output: last_output() })
    }

    async fn try_ready(&self) -> Result<(), Unready> {
        let ready = &self.replica().ready;
        if matches!(ready, None | Some(Ready::Command { .. })) {
            self.try_ports(ready.is_some()).await?;
        }
        match ready {
            _ if system::is_dying(process::current().machine) => Err(Unready::Dying),
            None => Ok(()),
            Some(Ready::Port(port)) => self.connect(*port).await.map(drop),
            Some(Ready::Http { port, path, has_tls }) => self.get(*has_tls, *port, path).await,
            Some(Ready::Command { program, pause, timeout }) => {
                let mut child = Child::start(tapped(program), None);
                let ended = time::timeout(*timeout, child.wait()).await;
                if ended.as_ref().is_ok_and(|exit| exit.code == Some(0)) {
                    return Ok(());
                }
                time::sleep(*pause).await;
                let output = child.last_output();
                Err(match ended {
                    Ok(exit) => Unready::Exited { exit, output },
                    Err(_) => Unready::Late { limit: *timeout, output },
                })
            }
        }
    }

    /// Fails while none of its ports is open. An image may name ports that this service never uses,
    /// so those only get some time. They count beside a health check too: one that asks a local
    /// socket already passes while an entrypoint sets up a database.
    async fn try_ports(&self, has_check: bool) -> Result<(), Unready> {
        let (Service { ports, needs_port, .. }, mut closed) = (self.version(), Ok(()));
        for port in ports.iter().rev() {
            closed = self.connect(*port).await.map(drop);
            if closed.is_ok() {
                break;
            }
        }
        let now = starling_world::now();
        self.own(|state| {
            state.has_listened |= closed.is_ok();
            let is_early =
                Duration::from_nanos(now - *state.tried_ns.get_or_insert(now)) < LISTEN_WITHIN;
            if is_early || !has_check && (*needs_port || state.has_listened) {
                closed
            } else {
                Ok(())
            }
        })
    }

    /// Connects to its own address, as other machines would.
    async fn connect(&self, port: u16) -> Result<TcpStream, Unready> {
        let wire = wire::connect(&format!("{}:{port}", self.server.name), CHECK_WITHIN).await;
        if wire.is_err() && wire::connect(&format!("127.0.0.1:{port}"), CHECK_WITHIN).await.is_ok()
        {
            return Err(Unready::LocalOnly { port });
        }
        wire.map_err(Unready::Closed)
    }

    async fn get(&self, has_tls: bool, port: u16, path: &'static str) -> Result<(), Unready> {
        let stream = self.connect(port).await?;
        let request = http::Outgoing::get(has_tls, &format!("localhost:{port}"), path);
        let what = match time::timeout(CHECK_WITHIN, request.exchange(stream)).await {
            Ok(Ok(response)) if response.status < 400 => return Ok(()),
            Ok(Ok(response)) => format!("has {response}"),
            Ok(Err(error)) => format!("fails: {error}"),
            Err(_) => format!("has no response within {CHECK_WITHIN:?}"),
        };
        Err(Unready::Http { path, what })
    }
}
