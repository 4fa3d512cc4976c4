//! An order that a client repeats is placed once.

use std::sync::LazyLock;
use std::time::Duration;

use grpc_example::orders_client::OrdersClient;
use starling_guest::{Guests as _, Program, mutant};
use starling_harness::{Call, Outcome, Sim, invariant};
use tonic::transport::{Certificate, Channel, ClientTlsConfig};

const AUTHORITY: &str = include_str!("authority.pem");
const IDENTITY: &str = include_str!("shop.pem");

#[starling_harness::test(seeds = 100)]
fn orders_are_placed_once(sim: &mut Sim) {
    let program = |_: &_| {
        let program = Program::call(grpc_example::main).file("/etc/shop.pem", IDENTITY);
        program.env("CHECK_IDS", !mutant("ids-are-ignored"))
    };
    sim.program("shop", 1, program).ready_on(8443);
    sim.tokio_clients(2, |_| (), place).no_timeout().per_second(2);
    sim.check(invariant("placed once", |calls: &[Call<(), u64>]| {
        let mut numbers = std::collections::BTreeSet::new();
        let wrong = calls.iter().find(|call| match call.outcome {
            Outcome::Ok(number) => number > calls.len() as u64 || !numbers.insert(number),
            Outcome::Failed | Outcome::Unknown => false,
        });
        wrong.map_or(Ok(()), |call| {
            Err(format!("one of {} orders got {:?}", calls.len(), call.outcome))
        })
    }));
    sim.mutant("ids-are-ignored", "a repeated order is placed again");
}

async fn place((): ()) -> Outcome<u64> {
    static CHANNEL: LazyLock<Channel> = LazyLock::new(|| {
        let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(AUTHORITY));
        // The endpoint's timeouts leave the handshake out. It would wait for ever for a server that
        // lost its power.
        let tls = tls.timeout(Duration::from_secs(1));
        let endpoint = Channel::from_static("https://shop:8443").tls_config(tls).unwrap();
        endpoint
            .timeout(Duration::from_secs(1))
            .connect_timeout(Duration::from_secs(1))
            .connect_lazy()
    });
    let id: u64 = rand::random();
    loop {
        match OrdersClient::new(CHANNEL.clone()).place(id).await {
            Ok(number) => return Outcome::Ok(number.into_inner()),
            Err(_) => tokio::time::sleep(Duration::from_millis(500)).await,
        }
    }
}
