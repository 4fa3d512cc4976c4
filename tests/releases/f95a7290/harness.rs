//! Frozen: a scripted test, with the harness and the facade of f95a7290.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use starling_harness::{ScriptResult, Server, Sim};
use starling_runtime::net::{TcpListener, TcpStream};
use starling_runtime::{fs, time};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

#[starling_harness::test(seeds = 2)]
fn a_script_injects_its_faults(sim: &mut Sim) {
    sim.role("db", 1, serve).ready_on(7000);
    sim.script(async |control| {
        assert!(!has_restarted().await?);
        control.cut("client", "db");
        assert!(has_restarted().await.is_err());
        control.heal();
        control.pause("db");
        control.sleep(Duration::from_secs(1)).await;
        control.resume("db");
        control.kill("db");
        control.restart("db").await;
        control.note("it is back");
        assert!(has_restarted().await?);
        Ok(())
    });
    sim.snapshot(|story| assert!(story.contains("it is back"), "{story}"));
}

/// Tells each client whether an earlier process has left its file.
async fn serve(server: Server) -> io::Result<()> {
    let has_restarted = fs::try_exists("/started").await?;
    fs::write("/started", "yes").await?;
    let listener = TcpListener::bind(SocketAddr::new(server.ip, 7000)).await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        stream.split().1.write_u8(has_restarted.into()).await.ok();
    }
}

async fn has_restarted() -> ScriptResult<bool> {
    let request = async { TcpStream::connect("db:7000").await?.read_u8().await };
    Ok(time::timeout(Duration::from_secs(5), request).await?? == 1)
}
