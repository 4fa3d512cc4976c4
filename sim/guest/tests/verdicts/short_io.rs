//! Guests get short reads and writes, and an edge-triggered epoll misses nothing after them.

use std::io;

use starling_guest::{Guests as _, Program, observe};
use starling_harness::{Call, Fault, Faults, Outcome, Sim, invariant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

const MESSAGE: [u8; 500] = [7; 500];

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
enum Short {
    Read,
    Write,
}

/// Echoes one message on each connection.
fn main_of_echo() -> io::Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_io().build()?.block_on(async {
        let listener = TcpListener::bind("[::]:7000").await?;
        loop {
            tokio::spawn(echo(listener.accept().await?.0));
        }
    })
}

async fn echo(mut stream: TcpStream) -> io::Result<()> {
    let mut bytes = [0; MESSAGE.len()];
    let read = stream.read(&mut bytes).await?;
    stream.read_exact(&mut bytes[read..]).await?;
    let written = stream.write(&bytes).await?;
    for (count, short) in [(read, Short::Read), (written, Short::Write)] {
        if count < bytes.len() {
            observe(&short);
        }
    }
    stream.write_all(&bytes[written..]).await?;
    // The end of the stream would be one more edge for the client.
    stream.read_u8().await.map(drop)
}

async fn call((): ()) -> Outcome<bool> {
    let (mut stream, mut bytes) =
        (TcpStream::connect("echo:7000").await.unwrap(), [0; MESSAGE.len()]);
    stream.write_all(&MESSAGE).await.unwrap();
    stream.read_exact(&mut bytes).await.unwrap();
    Outcome::Ok(bytes == MESSAGE)
}

#[starling_harness::test(seeds = 4)]
fn messages_arrive_whole(sim: &mut Sim) {
    sim.program("echo", 1, |_: &_| Program::call(main_of_echo)).ready_on(7000);
    sim.tokio_clients(2, |_| (), call).per_second(5);
    sim.faults(Faults::none().with(Fault::ShortIo));
    sim.check(invariant("echoed", |calls: &[Call<(), bool>]| {
        let wrong = calls.iter().find(|call| call.outcome != Outcome::Ok(true));
        wrong.map_or(Ok(()), |call| Err(format!("#{} got no echo", call.id)))
    }));
    sim.sometimes("a read is short", |seen: &[Short]| matches!(seen, [.., Short::Read]));
    sim.sometimes("a write is short", |seen: &[Short]| matches!(seen, [.., Short::Write]));
}
