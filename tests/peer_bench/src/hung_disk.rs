//! Compares a cluster in which the syncs of one node hang with one in which that node is dead.
//! Clients use the two other nodes and a proxy.

use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;

use crate::load::{Load, Work};
use crate::{KEYS, Result, compare, processes, starling};

/// The place of the node that fails.
const VICTIM: usize = 2;
const SYNC_CALLS: &str = "pwritev2,fdatasync,fsync";
/// Enough for strace to attach, and for gossip to find a dead node.
const SETTLE: Duration = Duration::from_secs(10);

pub async fn run(binary: &Path) -> Result<()> {
    let Some(strace) = processes::on_path("strace") else {
        println!("skipped: strace is not on PATH");
        return Ok(());
    };
    let (mut hung, mut dead) = (start(binary).await?, start(binary).await?);
    dead.processes.signal(VICTIM, "KILL")?;
    let delay = format!("-e trace={SYNC_CALLS} -e inject={SYNC_CALLS}:delay_enter=1000s");
    let victim = hung.processes.ids()[VICTIM];
    hung.processes.spawn(&strace, &format!("-qqf -o /dev/null {delay} -p {victim}"))?;
    sleep(SETTLE).await;
    // Only a write shows that a disk hangs.
    starling::connect(&hung.processes.addresses, 0).await?.create(KEYS, None).await?;
    sleep(SETTLE).await;
    if starling::command(binary, hung.processes.addresses[0], &["cluster", "may-stop", "n0"])
        .is_ok()
    {
        return Err(
            "no node reports a disk that hangs: may strace attach to processes here?".into()
        );
    }
    for (what, work) in [("PUT, hung over dead", Work::Put), ("GET, hung over dead", Work::Get)] {
        compare(what, (&mut hung, work), (&mut dead, work)).await?;
    }
    Ok(())
}

async fn start(binary: &Path) -> Result<Load<starling::Client>> {
    let processes = starling::start(binary).await?;
    let processes = starling::hide_behind_proxy(binary, processes, VICTIM).await?;
    Load::fill(processes, KEYS, starling::connect).await
}
