//! The world that a row runs in. Provides what the facade cannot: an address that does not answer,
//! and a peer in its own process that can be killed.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use starling::runtime::net::{TcpListener, TcpStream};
use starling::runtime::{signal, time};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[cfg(not(madsim))]
pub(crate) use real::{SEEDS, World, run_in_world};
#[cfg(madsim)]
pub(crate) use simulated::{SEEDS, World, run_in_world};

/// What a peer does with the address that it gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Connects and sends `hello`. Does not read or write afterwards.
    SayHello,
    /// Listens, and sends `hello` on each connection.
    Greet,
    /// Connects, sends `ready`, waits for the signal to stop, sends `bye` and exits.
    StopWhenAsked,
}

const ROLES: [(Role, &str); 3] = [
    (Role::SayHello, "say-hello"),
    (Role::Greet, "greet"),
    (Role::StopWhenAsked, "stop-when-asked"),
];

/// Program of the peer's process.
async fn run_peer(role: Role, address: SocketAddr) {
    match role {
        Role::SayHello => {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(b"hello").await.unwrap();
            time::sleep(Duration::from_secs(600)).await;
        }
        Role::Greet => {
            let listener = TcpListener::bind(address).await.unwrap();
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.write_all(b"hello").await.unwrap();
            }
        }
        Role::StopWhenAsked => {
            let mut stream = TcpStream::connect(address).await.unwrap();
            // Install the handler before the other side sends the signal.
            let mut stop = std::pin::pin!(signal::shutdown());
            let early = time::timeout(Duration::from_millis(1), stop.as_mut()).await;
            assert!(early.is_err(), "a signal came too early");
            stream.write_all(b"ready").await.unwrap();
            stop.await.unwrap();
            stream.write_all(b"bye").await.unwrap();
        }
    }
}

/// Reads `len` bytes of text.
pub(crate) async fn read_text(stream: &mut TcpStream, len: usize) -> String {
    let mut buf = vec![0; len];
    stream.read_exact(&mut buf).await.unwrap();
    String::from_utf8(buf).unwrap()
}

#[cfg(not(madsim))]
mod real {
    use std::future::Future;
    use std::net::Ipv4Addr;
    use std::process::{Child, Command, Stdio};

    use super::{Duration, IpAddr, ROLES, Role, SocketAddr, TcpStream, run_peer, time};

    const ROLE: &str = "STARLING_CONFORMANCE_ROLE";
    const ADDRESS: &str = "STARLING_CONFORMANCE_ADDRESS";

    /// The operating system, over loopback.
    #[derive(Debug)]
    pub(crate) struct World {
        /// Connections that fill the backlogs of dead addresses.
        backlog: Vec<TcpStream>,
    }

    /// A peer in its own process, which runs this binary with a [`Role`].
    #[derive(Debug)]
    pub(crate) struct Peer {
        role: Role,
        address: SocketAddr,
        child: Child,
    }

    /// The operating system has no seed, so each row runs once.
    pub(crate) const SEEDS: std::ops::Range<u64> = 0..1;

    pub(crate) fn run_in_world<F: Future<Output = ()>>(
        _seed: u64,
        program: impl FnOnce(World) -> F,
    ) {
        starling::runtime::task::block_on(1, program(World { backlog: Vec::new() })).unwrap();
    }

    impl World {
        pub(crate) const fn ip(&self) -> IpAddr {
            IpAddr::V4(Ipv4Addr::LOCALHOST)
        }

        /// An address that never answers, like that of a dead machine: the backlog of its listener
        /// is full, so the kernel drops all connection attempts.
        pub(crate) async fn dead_address(&mut self) -> SocketAddr {
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind(SocketAddr::new(self.ip(), 0)).unwrap();
            let listener = Box::leak(Box::new(socket.listen(1).unwrap()));
            let address = listener.local_addr().unwrap();
            loop {
                let attempt = TcpStream::connect(address);
                match time::timeout(Duration::from_millis(200), attempt).await {
                    Ok(stream) => self.backlog.push(stream.unwrap()),
                    Err(_) => return address,
                }
            }
        }

        /// An address that the next peer can listen on.
        pub(crate) fn peer_address(&self) -> SocketAddr {
            let free = std::net::TcpListener::bind(SocketAddr::new(self.ip(), 0)).unwrap();
            free.local_addr().unwrap()
        }

        /// Starts a peer.
        pub(crate) fn peer(&mut self, role: Role, address: SocketAddr) -> Peer {
            Peer { role, address, child: spawn(role, address) }
        }
    }

    fn spawn(role: Role, address: SocketAddr) -> Child {
        let (_, name) = ROLES.iter().find(|(known, _)| *known == role).unwrap();
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "world::real::peer_process", "--nocapture"]);
        command.env(ROLE, name).env(ADDRESS, address.to_string());
        command.stdout(Stdio::null()).spawn().unwrap()
    }

    impl Peer {
        /// Starts a killed peer again.
        pub(crate) fn start_again(&mut self) {
            self.child = spawn(self.role, self.address);
        }

        /// SIGKILL.
        pub(crate) fn kill(&mut self) {
            self.child.kill().unwrap();
            self.child.wait().unwrap();
        }

        /// SIGTERM.
        pub(crate) fn ask_to_stop(&self) {
            let id = self.child.id().to_string();
            assert!(
                Command::new("sh").args(["-c", "kill -TERM $0", &id]).status().unwrap().success()
            );
        }
    }

    impl Drop for Peer {
        fn drop(&mut self) {
            self.child.kill().unwrap();
            self.child.wait().unwrap();
        }
    }

    /// Runs the peer's program if the environment has a role. Else does nothing.
    #[test]
    fn peer_process() {
        if let (Ok(name), Ok(address)) = (std::env::var(ROLE), std::env::var(ADDRESS)) {
            let (role, _) = ROLES.iter().find(|(_, known)| *known == name).unwrap();
            let address = address.parse().unwrap();
            starling::runtime::task::block_on(1, run_peer(*role, address)).unwrap();
        }
    }
}

#[cfg(madsim)]
mod simulated {
    use std::future::Future;

    use starling_world::process::MachineId;
    use starling_world::trace::Keep;
    use starling_world::{Config, machine};

    use super::{Duration, IpAddr, ROLES, Role, SocketAddr, run_peer, time};

    /// A simulated machine, in a network with others.
    #[derive(Debug)]
    pub(crate) struct World {
        machines: u8,
    }

    /// A peer on its own machine.
    #[derive(Debug)]
    pub(crate) struct Peer {
        role: Role,
        address: SocketAddr,
        machine: MachineId,
    }

    /// Each seed gives another order of tasks and other delays.
    pub(crate) const SEEDS: std::ops::Range<u64> = 1..11;

    pub(crate) fn run_in_world<F>(seed: u64, program: impl FnOnce(World) -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let config = Config { seed, wall_start_ms: 1_700_000_000_000, keep_trace: Keep::Nothing };
        starling_world::run(config, async {
            let here = machine::add("here", [10, 0, 0, 1]);
            machine::start(here, move || program(World { machines: 1 }));
            while !machine::exited(here) {
                time::sleep(Duration::from_millis(10)).await;
            }
        });
    }

    impl World {
        pub(crate) fn ip(&self) -> IpAddr {
            IpAddr::from([10, 0, 0, 1])
        }

        /// The address of a machine without power.
        pub(crate) async fn dead_address(&mut self) -> SocketAddr {
            let dead = self.machine("dead");
            SocketAddr::new(machine::ip(dead), 80)
        }

        /// An address that the next peer can listen on.
        pub(crate) fn peer_address(&self) -> SocketAddr {
            SocketAddr::from(([10, 0, 0, self.machines + 1], 7_000))
        }

        /// Starts a peer.
        pub(crate) fn peer(&mut self, role: Role, address: SocketAddr) -> Peer {
            let (_, name) = ROLES.iter().find(|(known, _)| *known == role).unwrap();
            let machine = self.machine(name);
            machine::start(machine, move || run_peer(role, address));
            Peer { role, address, machine }
        }

        fn machine(&mut self, name: &str) -> MachineId {
            self.machines += 1;
            machine::add(&format!("{name}-{}", self.machines), [10, 0, 0, self.machines])
        }
    }

    impl Peer {
        pub(crate) fn start_again(&mut self) {
            let (role, address) = (self.role, self.address);
            machine::start(self.machine, move || run_peer(role, address));
        }

        pub(crate) fn kill(&mut self) {
            machine::kill_process(self.machine);
        }

        pub(crate) fn ask_to_stop(&self) {
            machine::ask_to_stop(self.machine);
        }
    }
}
