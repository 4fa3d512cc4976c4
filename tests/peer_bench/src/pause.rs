//! The longest time between two successful compare-and-sets of a client, while one node ends.

use std::time::{Duration, Instant};

use tokio::task::spawn_local;

use crate::load::{Client as _, Work};
use crate::processes::Processes;
use crate::{Result, starling};

/// Each has a key of its own. So each node is the proposer of some.
const CLIENTS: u32 = 16;
const BEFORE: Duration = Duration::from_secs(1);
const AFTER: Duration = Duration::from_secs(6);

/// Sends `signal` to the last node, while clients use the other two.
pub async fn longest(processes: Processes, signal: &str) -> Result<Duration> {
    let (end, mut tasks) = (Instant::now() + BEFORE + AFTER, Vec::new());
    for key in 0..CLIENTS {
        let mut client =
            starling::connect_comparing(&processes.addresses, key as usize % 2).await?;
        client.request(Work::Put, &[key]).await?;
        tasks.push(spawn_local(async move {
            let (mut longest, mut last) = (Duration::ZERO, Instant::now());
            while Instant::now() < end {
                match client.request(Work::Put, &[key]).await {
                    Ok(()) => (longest, last) = (longest.max(last.elapsed()), Instant::now()),
                    // The outcome may be unknown, so the ETag is read again.
                    Err(_) => drop(client.request(Work::Get, &[key]).await),
                }
            }
            longest.max(last.elapsed())
        }));
    }
    tokio::time::sleep(BEFORE).await;
    processes.signal(2, signal)?;
    let mut longest = Duration::ZERO;
    for task in tasks {
        longest = longest.max(task.await?);
    }
    Ok(longest)
}
