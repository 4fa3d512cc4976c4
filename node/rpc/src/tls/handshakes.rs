//! Measures handshakes: what it costs a node to begin a connection with another node.
//!
//! Both sides are in one thread and pass their bytes in memory, so the network and the system cost
//! nothing. They have the configurations of real nodes: each shows its certificate, and verifies
//! that of the other.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hdrhistogram::Histogram;
use rustls::{ClientConnection, ServerConnection};

use super::{Configs, Options, authority};
use starling_domain::access::secret::{Secret, Secrets};
use starling_runtime::{rng, time};

/// Longest time that is told from a longer one, in nanoseconds: a second.
const LONGEST_NS: u64 = 1_000_000_000;

/// Times of handshakes, in nanoseconds. The median tells what one costs: other programs interrupt
/// some of them.
#[derive(Debug)]
pub struct Handshakes {
    /// Those of the side that connects.
    pub calling: Histogram<u64>,
    /// Those of the side that accepts.
    pub answering: Histogram<u64>,
}

impl Handshakes {
    /// Makes handshakes for this time.
    ///
    /// # Errors
    /// The cryptography fails.
    pub fn measure(duration: Duration) -> io::Result<Self> {
        let secrets = Arc::new(Secrets::new(Secret::random(&mut rng::fork("handshakes"))));
        let [caller, called] = ["n1", "n2"].map(|member| {
            Configs::new(&secrets, &Options { member: member.to_owned(), ..Options::default() })
        });
        let (caller, called) = (caller?, called?);
        let empty = || Histogram::new_with_max(LONGEST_NS, 3).map_err(io::Error::other);
        let mut done = Self { calling: empty()?, answering: empty()? };
        let end = time::now() + duration;
        while time::now() < end {
            done.add_one(&caller, &called)?;
        }
        Ok(done)
    }

    fn add_one(&mut self, caller: &Configs, called: &Configs) -> io::Result<()> {
        let began = time::now();
        let name = authority::member_name(&caller.secrets.signing, "n2");
        let client = ClientConnection::new(caller.to_peers.clone(), name);
        let mut client = client.map_err(io::Error::other)?;
        let mut to_server = Vec::new();
        while client.wants_write() {
            client.write_tls(&mut to_server)?;
        }
        let sent = time::now();
        let server = ServerConnection::new(called.for_peers.clone());
        let mut server = server.map_err(io::Error::other)?;
        let to_client = answer(&mut server, &to_server)?;
        let answered = time::now();
        let to_server = answer(&mut client, &to_client)?;
        let verified = time::now();
        answer(&mut server, &to_server)?;
        let ended = time::now();
        assert!(
            !client.is_handshaking() && !server.is_handshaking(),
            "TLS 1.3 takes three flights"
        );
        let note = |times: &mut Histogram<u64>, first: Duration, second: Duration| {
            times.saturating_record((first + second).as_nanos() as u64);
        };
        note(&mut self.calling, sent.since(began), verified.since(answered));
        note(&mut self.answering, answered.since(sent), ended.since(verified));
        Ok(())
    }
}

/// Reads what the other side sent, and returns the answer to it.
fn answer<T>(
    side: &mut impl std::ops::DerefMut<Target = rustls::ConnectionCommon<T>>,
    mut received: &[u8],
) -> io::Result<Vec<u8>> {
    while !received.is_empty() {
        side.read_tls(&mut received)?;
        side.process_new_packets().map_err(io::Error::other)?;
    }
    let mut answer = Vec::new();
    while side.wants_write() {
        side.write_tls(&mut answer)?;
    }
    Ok(answer)
}
