//! Compares Starling's storage engine with fjall 3 in one run: same keys, same values, same disk.
//!
//! ```text
//! cargo run --release --manifest-path tests/engine_bench/Cargo.toml [-- COMMAND]
//!
//! (none)   the table: load, overwrite, get, put with a sync each
//! synced   one writer that syncs each put, in short turns
//! gets     gets only, in short turns
//! size     what a request costs with 100,000 and with 1,000,000 keys
//! trees    writes of a replica with and without anti-entropy trees; needs `--features trees`
//! memory   resident memory with 2,000,000 keys
//! reopen   time to open after a crash with a full log
//! ```
//!
//! Both write 24-byte keys in random order and JSON values of 1,000 bytes, with block caches of 64
//! MiB. There is one client thread unless a row says otherwise. Both engines do background work on
//! their own threads. Where Starling syncs every 10 ms, an extra thread does so for fjall.

mod data;
mod gets;
mod peer;
mod rows;
mod size;
mod starling_side;
mod synced;
#[cfg(feature = "trees")]
mod trees;
mod turns;
#[path = "../../peer_bench/src/usage.rs"]
#[expect(dead_code, reason = "the other benchmark uses the rest")]
mod usage;
mod uses;

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use clap::{Parser, Subcommand};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Compares Starling's storage engine with fjall 3.
#[derive(Parser)]
struct Args {
    /// Number of keys to load.
    #[arg(long, default_value_t = 500_000)]
    pairs: u32,
    /// How often to measure each row. The median is shown.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Block size of Starling's tables before compression; its default if left out.
    #[arg(long)]
    block_bytes: Option<usize>,
    /// Size of Starling's memtables; its default if left out.
    #[arg(long)]
    memtable_bytes: Option<u64>,
    /// Folder to write to. Not /tmp by default, since that is often in memory.
    #[arg(long, default_value = "target")]
    folder: PathBuf,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand, Clone, Copy)]
enum Command {
    /// One writer that syncs each put. The engines take turns of a tenth of a second, since the
    /// speed of disks changes.
    Synced,
    /// Gets of existing and of missing keys, in the same short turns.
    Gets,
    /// What a request costs with 100,000 and with 1,000,000 keys.
    Size,
    /// Writes of a replica with and without anti-entropy trees, in the same short turns.
    #[cfg(feature = "trees")]
    Trees,
    /// Resident memory with four times as many keys.
    Memory,
    /// Time to open a folder whose process was killed with a full log.
    Reopen,
    /// The process that `reopen` starts and kills.
    #[command(hide = true)]
    FillAndHang,
}

fn main() {
    // Same settings as a node: mimalloc's `mi_option_purge_delay` in milliseconds, and no huge
    // pages. SAFETY: no other thread runs yet.
    unsafe { libmimalloc_sys::mi_option_set_default(libmimalloc_sys::mi_option_purge_delay, 10) };
    #[cfg(target_os = "linux")]
    let _result = rustix::thread::disable_transparent_huge_pages(true);
    let args = Args::parse();
    if let Some(bytes) = args.block_bytes {
        starling_side::BLOCK_BYTES.store(bytes, Ordering::Relaxed);
    }
    if let Some(bytes) = args.memtable_bytes {
        starling_side::MEMTABLE_BYTES.store(bytes, Ordering::Relaxed);
    }
    std::fs::create_dir_all(&args.folder).expect("the folder can be made");
    match args.command {
        None => rows::run(&args.folder, args.pairs, args.rounds),
        Some(Command::Synced) => synced::run(&args.folder),
        Some(Command::Gets) => gets::run(&args.folder, args.pairs),
        Some(Command::Size) => size::run(&args.folder),
        #[cfg(feature = "trees")]
        Some(Command::Trees) => trees::run(&args.folder),
        Some(Command::Memory) => uses::memory(&args.folder, args.pairs * 4),
        Some(Command::Reopen) => uses::reopen(&args.folder),
        Some(Command::FillAndHang) => uses::fill_and_hang(&args.folder),
    }
}
