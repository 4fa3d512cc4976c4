//! The command line. `Command` lists the commands.
//!
//! Results go to stdout, all other messages to stderr, so that pipes carry data only. If the reader
//! of a pipe closes it, the command ends without a message. Messages say what failed, on what, and
//! what to try. Scripts rely on exit codes: see [`Exit`].
//!
//! The simulator does not contain this module: it uses processes, stdin and the terminal.

mod backup;
mod bench;
mod bucket;
mod buckets;
mod bulk;
mod cluster;
mod compact;
mod completions;
mod config;
mod conflicts;
mod crash;
mod credentials;
mod datacenters;
mod debug;
mod delete_many;
mod dev;
mod export;
mod fsck;
mod health;
mod hot_keys;
mod import;
mod init;
mod keys;
mod list;
mod lock;
mod log_queue;
mod node_file;
mod node_url;
mod paths;
mod private_output;
mod progress;
mod quarantine;
mod repair;
mod restore;
mod secret;
mod sentence;
mod serve;
mod snapshot;
mod status;
mod table;
mod token;

#[cfg(fuzzing)]
pub use import::fuzzing::fuzz_csv;

use std::io::{self, Write};
use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Exit code of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// The command did its work.
    Ok = 0,
    /// There is no such key.
    NotFound = 1,
    /// The key has siblings: several values that were written concurrently. Or another change of
    /// the ring came before this one.
    Conflict = 2,
    /// The node or the cluster cannot do it now. The outcome may be unknown.
    Unavailable = 3,
    /// Nothing new came while the command waited for it.
    NothingNew = 4,
    /// The command, its configuration or its value is wrong.
    Usage = 64,
}

impl Exit {
    /// For `fsck`: the folder is damaged, and the node repairs it when it runs.
    const REPAIRABLE: Exit = Exit::NotFound;
    /// For `fsck`: the folder is damaged, and the operator has to act first.
    const NEEDS_ACTION: Exit = Exit::Conflict;
    /// For `cluster may-stop`: requests would fail without the node.
    const MUST_RUN: Exit = Exit::NotFound;
    /// For `backup` and `restore`: the backup is missing, incomplete or damaged.
    const NOT_WHOLE: Exit = Exit::NotFound;
    /// For `health`: the node is not ready, or not live.
    const UNHEALTHY: Exit = Exit::NotFound;
}

/// Error of a command.
#[derive(Debug, PartialEq, Eq)]
struct Failure {
    exit: Exit,
    /// Text for stderr. Empty: nothing is printed.
    message: String,
}

impl Failure {
    fn usage(message: impl Into<String>) -> Failure {
        Failure { exit: Exit::Usage, message: message.into() }
    }

    fn unavailable(message: impl Into<String>) -> Failure {
        Failure { exit: Exit::Unavailable, message: message.into() }
    }
}

/// Starling: a replicated key-value store that accepts writes while nodes are down
#[derive(Debug, Parser)]
#[command(name = "starling", version, about, after_help = AFTER_HELP)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

const AFTER_HELP: &str = "\
Exit codes: 0 success, 1 no such key, 2 conflict (siblings, or a false condition), 3 unavailable, 4 wait timed out,
64 usage error.
Start with: starling dev (to try things out) or starling init (a cluster of your own)";

#[derive(Debug, Subcommand)]
enum Command {
    /// Generate the configuration files of a new cluster
    Init(init::Args),
    /// Run a node until SIGTERM or Ctrl-C
    Serve(serve::Args),
    /// Run a proxy: a member that stores no data and forwards requests
    Proxy(serve::Args),
    /// Run a local development cluster
    Dev(dev::Args),
    /// Read a key; its value goes to stdout
    Get(keys::GetArgs),
    /// Write a key
    Put(keys::PutArgs),
    /// Delete a key, all keys with a prefix, or a whole bucket
    Delete(keys::DeleteArgs),
    /// Set a new TTL on a value, without resending the value
    Prolong(keys::ProlongArgs),
    /// Run a command while holding a lock in a linearizable bucket
    Lock(lock::Args),
    /// List the keys of a bucket, or those with a prefix, with their values
    List(list::Args),
    /// Create a bucket with a conflict policy, or show its policy
    Bucket(bucket::Args),
    /// List the buckets, with their policies and the number and size of their keys
    Buckets(buckets::Args),
    /// Export a bucket to stdout as NDJSON
    Export(export::Args),
    /// Import an export, JSON Lines, a JSON array or CSV into a bucket
    Import(import::Args),
    /// Back up all buckets of a running cluster into a directory, or verify a backup
    Backup(backup::Args),
    /// Restore a backup, or part of it, into a running cluster; existing values are kept
    Restore(restore::Args),
    /// Show the cluster status as one node sees it
    Status(status::Args),
    /// Check a node's readiness: exit code 0, or 1 and the reason
    Health(health::Args),
    /// Add, remove and reweight nodes, with online rebalancing
    Cluster(cluster::Args),
    /// Generate a cluster secret: starling secret > secret
    Secret(secret::Args),
    /// Create an access token with the given permissions
    Token(token::Args),
    /// Print an example configuration, or validate a file
    Config(config::Args),
    /// Take a consistent snapshot of one running node's data directory
    Snapshot(snapshot::Args),
    /// Run anti-entropy repair on a node now, and show its progress
    Repair(repair::Args),
    /// List all keys of the cluster that have siblings
    Conflicts(conflicts::Args),
    /// Show a node's most requested keys
    HotKeys(hot_keys::Args),
    /// Free the disk space of a node's replaced values and removed keys now
    Compact(compact::Args),
    /// Check the data directory of a stopped node, without changing it
    Fsck(fsck::Args),
    /// Show, export or acknowledge the damaged tables and values that a node has set aside
    Quarantine(quarantine::Args),
    /// Collect a diagnostics bundle from all nodes: starling debug > bundle.tar
    Debug(debug::Args),
    /// Measure throughput and latency
    Bench(bench::BenchArgs),
    /// Generate shell completions
    Completions(completions::Args),
    /// Generate man pages
    Man(completions::ManArgs),
    /// Run the bare server that `bench --bare` compares with
    #[command(hide = true)]
    BenchBare(bench::BareArgs),
    /// Run a process that `lock` starts
    #[command(hide = true, subcommand)]
    Guard(lock::Stage),
}

/// Runs the command that the process's arguments name.
pub fn main() -> ExitCode {
    let cli = match paths::parse_arguments::<Cli>() {
        Ok(cli) => cli,
        Err(refused) => return ExitCode::from(refuse(&refused) as u8),
    };
    let result = match cli.command {
        Command::Init(args) => init::run(&args),
        Command::Serve(args) => serve::run(&args, serve::Role::Node),
        Command::Proxy(args) => serve::run(&args, serve::Role::Proxy),
        Command::Dev(args) => dev::run(&args),
        Command::Get(args) => keys::get(&args),
        Command::Put(args) => keys::put(&args),
        Command::Delete(args) => keys::delete(&args),
        Command::Prolong(args) => keys::prolong(&args),
        Command::Lock(args) => match lock::run(&args) {
            Ok(code) => return ExitCode::from(code),
            Err(failure) => Err(failure),
        },
        Command::Guard(stage) => return ExitCode::from(lock::run_stage(&stage)),
        Command::List(args) => list::run(&args),
        Command::Bucket(args) => bucket::run(&args),
        Command::Buckets(args) => buckets::run(&args),
        Command::Export(args) => export::run(&args),
        Command::Import(args) => import::run(&args),
        Command::Backup(args) => backup::run(&args),
        Command::Restore(args) => restore::run(&args),
        Command::Status(args) => status::run(&args),
        Command::Health(args) => health::run(&args),
        Command::Cluster(args) => cluster::run(&args),
        Command::Secret(args) => secret::run(&args),
        Command::Token(args) => token::run(&args),
        Command::Config(args) => config::run(&args),
        Command::Snapshot(args) => snapshot::run(&args),
        Command::Repair(args) => repair::run(&args),
        Command::Conflicts(args) => conflicts::run(&args),
        Command::HotKeys(args) => hot_keys::run(&args),
        Command::Fsck(args) => fsck::run(&args),
        Command::Compact(args) => compact::run(&args),
        Command::Quarantine(args) => quarantine::run(&args),
        Command::Debug(args) => debug::run(&args),
        Command::Bench(args) => bench::command(args),
        Command::Completions(args) => completions::run(&args),
        Command::Man(args) => completions::man(&args),
        Command::BenchBare(args) => bench::bare_command(args),
    };
    let exit = result.unwrap_or_else(|failure| {
        if !failure.message.is_empty() {
            note(&format!("starling: {}", failure.message));
        }
        failure.exit
    });
    ExitCode::from(exit as u8)
}

/// Prints the text of clap. Help and version are results, everything else is wrong usage.
fn refuse(refused: &clap::Error) -> Exit {
    // If stdout or stderr is closed, nothing is left to do.
    let unread = refused.print().is_err();
    if refused.use_stderr() && !unread { Exit::Usage } else { Exit::Ok }
}

/// Returns how this program was called, for commands in messages.
fn program() -> String {
    if std::env::var_os("CARGO").is_some() {
        return "cargo node".to_owned();
    }
    starling_text::shell::quote(&std::env::args().next().unwrap_or_else(|| "starling".to_owned()))
}

/// Writes `text` to stdout.
///
/// # Errors
/// A [`Failure`] without a message if the reader has closed the pipe.
fn print(text: &str) -> Result<(), Failure> {
    print_bytes(text.as_bytes())
}

fn print_bytes(bytes: &[u8]) -> Result<(), Failure> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
            Err(Failure { exit: Exit::Ok, message: String::new() })
        }
        Err(error) => Err(Failure::unavailable(format!("cannot write to stdout: {error}"))),
    }
}

/// Writes a line to stderr. Errors are ignored.
fn note(line: &str) {
    let mut stderr = io::stderr().lock();
    writeln!(stderr, "{line}").unwrap_or_default();
}

/// Runs a command on this thread.
fn block_on<T>(command: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    block_on_threads(1, command)?
}

/// Runs a command on this number of threads. 0: one for each core.
fn block_on_threads<F: Future>(threads: usize, command: F) -> Result<F::Output, Failure> {
    let refused = |error| {
        Failure::unavailable(format!("cannot start an event loop of {threads} threads: {error}"))
    };
    crate::runtime::task::block_on(threads, command).map_err(refused)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn parse(line: &str) -> Result<Command, clap::Error> {
        Cli::try_parse_from(line.split(' ')).map(|cli| cli.command)
    }

    #[test]
    fn definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_is_parsed() {
        for line in [
            "starling init",
            "starling init --nodes 3 --dir /tmp/x --cluster shop --port 9000",
            "starling init n1=10.0.0.1 n2=db2.internal n3=[::1]",
            "starling init --join 10.0.0.1:7001 --like n1.yml n4=10.0.0.4",
            "starling serve --config f.yml",
            "starling proxy --config f.yml",
            "starling dev",
            "starling dev --nodes 5 --dir /tmp/x --port 9000",
            "starling dev add --dir /tmp/x",
            "starling dev remove n2",
            "starling get b k --r all --sloppy false --json --timeout-ms 100",
            "starling put b k 1 --w 2 --ttl 60 --context t --node http://h:1",
            "starling put b k -",
            "starling put b k -1",
            "starling delete b k --context t",
            "starling status --node 127.0.0.1:8001 --json",
            "starling health",
            "starling health http://127.0.0.1:8001 --live",
            "starling health --config f.yml",
            "starling cluster plan --join n4,n5 --leave n1 --json",
            "starling cluster commit --after 7 --digest 3fa9 --join all --node http://h:1",
            "starling cluster commit --weight n3=512 --zone n3=b --fewer-zones --no-wait",
            "starling cluster watch",
            "starling cluster leave n2 --wait",
            "starling cluster leave --self --wait",
            "starling cluster may-stop n2",
            "starling secret",
            "starling secret --authority f",
            "starling token --name checkout --read cart --read * --write cart/a* --expires 12h",
            "starling token --name ops --admin --metrics --secret f",
            "starling token --name ops --admin --config f.yml",
            "starling config --example",
            "starling config --check f.yml",
            "starling snapshot --node 127.0.0.1:8001 --name monday --json",
            "starling repair",
            "starling repair --node 127.0.0.1:8001 --partition 7 --wait --json",
            "starling prolong b k 60 --context t --w all",
            "starling list b",
            "starling list b {t}/",
            "starling list b {t}/ --reverse --r all --json --node http://h:1",
            "starling export b --node http://h:1 --start abc",
            "starling import b --node http://h:1",
            "starling backup d --node http://h:1,http://h:2 --r all --jobs 8",
            "starling backup d --verify",
            "starling restore d --bucket a --bucket b --prefix p --dry-run",
            "starling completions zsh",
            "starling man /tmp/x",
            "starling bucket create b --conflicts lww --node http://h:1",
            "starling bucket show b --json",
            "starling conflicts",
            "starling conflicts --node 127.0.0.1:8001 --bucket b --json",
            "starling hot-keys --node 127.0.0.1:8001 --json",
            "starling fsck --data /tmp/x --json",
            "starling debug --node http://h:1",
            "starling bench --spawn 3 --bare --reads 0.5",
            "starling bench --spawn 3 --rate 1000 --outage 60s",
            "starling bench-bare --listen 127.0.0.1:0",
        ] {
            assert!(parse(line).is_ok(), "{line}: {}", parse(line).unwrap_err());
        }
    }

    #[test]
    fn wrong_usage_is_refused() {
        for line in [
            "starling",
            "starling fly",
            "starling backup d --jobs 0",
            "starling backup d --r most",
            "starling restore d --verify --dry-run",
            "starling init n1",
            "starling init n1=10.0.0.1 --nodes 3",
            "starling serve",
            "starling get b",
            "starling put b k",
            "starling get b k --w 1",
            "starling prolong b k",
            "starling list b --reverse",
            "starling completions abc",
            "starling get b k --node ftp://h:1",
            "starling dev --nodes 0",
            "starling dev remove",
            "starling bench --spawn 3 --outage 60s",
            "starling bench --rate 1000 --outage 60s",
            "starling bench --spawn 3 --bare --rate 1000 --outage 60s",
            "starling dev --port 65000",
            "starling health 127.0.0.1:8001 --config f.yml",
            "starling cluster",
            "starling cluster leave",
            "starling cluster leave n2 --self",
            "starling cluster commit --after 7 --join n4",
            "starling cluster plan --weight n3",
            "starling token",
            "starling token --name a/b --admin",
            "starling token --name a --read cart/a",
            "starling token --name a --admin --expires 9",
            "starling token --name a --admin --secret f --config f",
            "starling config",
            "starling fsck",
            "starling snapshot",
            "starling config --example --check f.yml",
        ] {
            let refused = parse(line).map(|_| ()).unwrap_err();
            assert!(refused.use_stderr(), "{line}");
        }
    }
}
