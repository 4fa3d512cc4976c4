//! `cargo figures`: measures how fast everything is, and writes `tests/figures.md`.
//!
//! Each measurement is a command that can be run by hand. `cargo figures WORD …` runs only those
//! whose command holds one of the words, and writes nothing. Run them on a machine that
//! does nothing else.

use std::fmt::Write as _;
use std::process::{Command, ExitCode, Stdio};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../figures.md");

/// A cargo command, and the figures that its output holds.
struct Measurement {
    command: &'static str,
    /// None: the page shows the whole output, which is Markdown.
    figures: &'static [Figure],
}

#[derive(Clone, Copy)]
struct Figure {
    what: &'static str,
    /// Texts that follow one another in the output. The figure stands behind the last one.
    behind: &'static [&'static str],
    /// How many other numbers stand between that text and the figure.
    skip: usize,
    /// The figure is multiplied by this before it is shown.
    scale: f64,
    unit: &'static str,
    /// The next line with `range:` belongs to it.
    has_range: bool,
}

/// A figure without a unit, right behind its text.
const fn plain(what: &'static str, behind: &'static [&'static str]) -> Figure {
    Figure { what, behind, skip: 0, scale: 1.0, unit: "", has_range: false }
}

/// A row of the table that compares the storage engine with fjall: the ratio is its third number.
const fn engine(what: &'static str, behind: &'static [&'static str]) -> Figure {
    Figure { skip: 2, unit: " times fjall", ..plain(what, behind) }
}

/// A ratio to another store, with the range of its rounds.
const fn peer(what: &'static str, behind: &'static [&'static str]) -> Figure {
    Figure { has_range: true, ..plain(what, behind) }
}

const fn seconds(what: &'static str, behind: &'static [&'static str]) -> Figure {
    Figure { unit: " s", ..plain(what, behind) }
}

const SHARE: &[&str] = &["\"share_of_first\":"];

const SEEDS: &[&str] = &["\ntime ", " at once:", " to 1,"];

const MEASUREMENTS: &[Measurement] = &[
    Measurement {
        command: "node bench --spawn 3 --bare --json --reads 1 --r 1 --sloppy true",
        figures: &[plain("GET, R=1: throughput relative to a bare HTTP server", SHARE)],
    },
    Measurement {
        command: "node bench --spawn 3 --bare --json --reads 1 --r 2",
        figures: &[plain("GET, R=2: throughput relative to a bare HTTP server", SHARE)],
    },
    Measurement {
        command: "node bench --spawn 3 --bare --json --reads 0 --w 2 --connections 192",
        figures: &[plain(
            "PUT, W=2, 192 connections: throughput relative to a bare HTTP server",
            SHARE,
        )],
    },
    Measurement {
        command: "node bench --spawn 3 --bare --json --reads 0 --w 2",
        figures: &[plain(
            "PUT, W=2, 64 connections: throughput relative to a bare HTTP server",
            SHARE,
        )],
    },
    Measurement {
        command: "node bench --spawn 3 --json --reads 0 --w 2 --rate 6000",
        figures: &[Figure {
            what: "PUT at 6,000 a second: p99",
            behind: &["\"put\":", "\"p99_us\":"],
            skip: 0,
            scale: 1e-3,
            unit: " ms",
            has_range: false,
        }],
    },
    Measurement {
        command: "node bench --spawn 3 --bare --json --reads 1 --r 1 --sloppy true --keys 300000",
        figures: &[plain(
            "GET, R=1, 300,000 keys, most on disk: throughput relative to a bare HTTP server",
            SHARE,
        )],
    },
    Measurement {
        command: "node bench --spawn 3 --secure --json --reads 1 --r 1 --sloppy true",
        figures: &[plain(
            "GET with TLS and access tokens: throughput relative to GET without",
            SHARE,
        )],
    },
    Measurement {
        command: "node bench --spawn 3 --secure --json --reads 0 --w 2 --connections 192",
        figures: &[plain(
            "PUT with TLS and access tokens: throughput relative to PUT without",
            SHARE,
        )],
    },
    Measurement {
        command: "node bench --spawn 3 --json --rate 1000 --outage 60s",
        figures: &[
            plain(
                "hinted handoff: time to drain, relative to the outage",
                &["\"drain_to_outage\":"],
            ),
            plain("hinted handoff: p99 relative to before", &["\"p99_replay_to_before\":"]),
        ],
    },
    Measurement {
        command: "node bench --spawn 3 --json --keys 200000 --rate 500 --outage 3s --wipe",
        figures: &[Figure {
            what: "rebuild of a node with an empty disk",
            behind: &["\"heal_bytes_per_s\":"],
            skip: 0,
            scale: 1e-6,
            unit: " MB/s",
            has_range: false,
        }],
    },
    Measurement {
        command: "run --release --manifest-path tests/engine_bench/Cargo.toml",
        figures: &[
            engine("storage engine: load", &["\nload, sync every 10 ms"]),
            engine("storage engine: overwrite", &["\noverwrite at random"]),
            engine("storage engine: get, key present", &["\nget, present"]),
            engine("storage engine: get, key absent", &["\nget, absent"]),
            engine("storage engine: synced put, 1 writer", &["\nput with a sync each, 1 writer"]),
            engine(
                "storage engine: synced put, 64 writers",
                &["\nput with a sync each, 64 writers"],
            ),
        ],
    },
    Measurement {
        command: "run --release --manifest-path tests/engine_bench/Cargo.toml size",
        figures: &[],
    },
    Measurement {
        command: "run --release --manifest-path tests/peer_bench/Cargo.toml peers",
        figures: &[
            peer("PUT, W=2, relative to etcd", &["PUT W=2 over etcd:", " = "]),
            peer("GET, R=2, relative to etcd", &["GET R=2 over etcd:", " = "]),
            peer("PUT, W=2, relative to Valkey", &["PUT W=2 over Valkey:", " = "]),
            peer("GET, R=1, relative to Valkey", &["GET R=1 over Valkey:", " = "]),
            peer("PUT, W=2, untuned, relative to Valkey", &["untuned PUT:", " = "]),
            peer("GET, R=1, untuned, relative to Valkey", &["untuned GET:", " = "]),
            plain("GET, R=1: CPU time relative to Valkey", &["GET R=1 over Valkey:", "CPU time"]),
            peer("keys in batches of 50, relative to Valkey's GET", &["Valkey's GET:", " = "]),
            peer("keys in batches of 50, relative to Valkey's MGET", &["Valkey's MGET:", " = "]),
        ],
    },
    Measurement {
        command: "run --release --manifest-path tests/peer_bench/Cargo.toml cas",
        figures: &[
            peer("compare-and-set, relative to etcd", &["compare-and-set over etcd:", " = "]),
            peer("linearizable read, relative to etcd", &["read over etcd:", " = "]),
            seconds(
                "longest pause of compare-and-set when a node dies",
                &["longest pause after SIGKILL:"],
            ),
            seconds("the same when a node hangs", &["longest pause after SIGSTOP:"]),
        ],
    },
    Measurement {
        command: "run --release --manifest-path tests/peer_bench/Cargo.toml size",
        figures: &[
            plain("1,000,000 keys relative to 100,000: GET, R=2, at rest", &["GET at rest", " = "]),
            plain("the same: PUT, W=2, sustained", &["PUT sustained", " = "]),
            plain("the same after loading, in the page cache: GET", &["GET cached", " = "]),
            plain("the same after loading, in the page cache: PUT", &["PUT cached", " = "]),
            plain("the same after loading, partly evicted: GET", &["GET after loading", " = "]),
            plain("the same after loading, partly evicted: PUT", &["PUT after loading", " = "]),
            plain("bytes from the disk for each such GET", &["GET after loading", "reads,"]),
            Figure {
                unit: " MB",
                ..plain("peak memory of a node with 1,000,000 keys", &["with 1000000 keys:"])
            },
            seconds("export of 10 keys beside 100,000 others", &["export beside 100000 keys:"]),
            seconds("export of 10 keys beside 1,000,000 others", &["export beside 1000000 keys:"]),
            seconds("count of buckets with 1,000,000 keys", &["count beside 1000000 keys:"]),
        ],
    },
    Measurement {
        command: "run --release --manifest-path tests/peer_bench/Cargo.toml lasting",
        figures: &[
            plain("TTLs and deletes: writes per second in minute 1", &["speed, minute 1:"]),
            plain("the same in minute 4, beside their collection", &["speed, minute 4:"]),
            plain("15 minutes at half of that: writes per second", &["\nall:"]),
            plain("the same: failed writes", &["\nall:", "writes/s,"]),
            plain("the same: disk in the last third, relative to the second", &["\ndisk,", " = "]),
            plain(
                "the same: memory in the last third, relative to the second",
                &["\nmemory,", " = "],
            ),
            plain("the same: p99 in the last third, relative to the first", &["\np99,", " = "]),
            Figure { unit: " ms", ..plain("the same: p99", &["\nall:", " p99 "]) },
        ],
    },
    Measurement {
        command: "run --release --manifest-path tests/peer_bench/Cargo.toml hung-disk",
        figures: &[
            peer("PUT with one hung disk, relative to that node dead", &["PUT, hung", " = "]),
            peer("GET with one hung disk, relative to that node dead", &["GET, hung", " = "]),
        ],
    },
    Measurement {
        command: "sim-fast replay tests/every-fault-on-five-nodes.json --counts",
        figures: &[plain(
            "simulator: simulated seconds per second, five nodes, one core",
            &["\ntime ", " at once:"],
        )],
    },
    Measurement {
        command: "sim-fast sweep --search main --seeds 1..201 -v",
        figures: &[plain("`cargo sim-fast sweep`: seeds per second", SEEDS)],
    },
    Measurement {
        command: "sim sweep --search main --seeds 1..201 -v",
        figures: &[plain("`cargo sim sweep`: seeds per second", SEEDS)],
    },
];

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let is_chosen = |measurement: &&Measurement| {
        words.is_empty() || words.iter().any(|word| measurement.command.contains(word.as_str()))
    };
    let chosen: Vec<&Measurement> = MEASUREMENTS.iter().filter(is_chosen).collect();
    let mut table = "| what | measured |\n|---|---|\n".to_owned();
    let (head, mut commands) = (head(), String::new());
    let mut outputs = String::new();
    let mut failed = 0;
    for (at, measurement) in chosen.iter().enumerate() {
        println!("[{}/{}] cargo {}", at + 1, chosen.len(), measurement.command);
        // The others are still worth their time.
        let output = run(measurement.command).unwrap_or_else(|error| {
            println!("{error}");
            failed += 1;
            String::new()
        });
        for skipped in output.lines().filter(|line| line.starts_with("skipped: ")) {
            println!("{skipped}");
            let _infallible = writeln!(commands, "    # {skipped}");
        }
        if measurement.figures.is_empty() {
            print!("{output}");
            let command = measurement.command;
            let _infallible = write!(outputs, "\nBy `cargo {command}`:\n\n{output}");
            continue;
        }
        for figure in measurement.figures {
            let row = row(figure, &output);
            print!("{row}");
            table.push_str(&row);
        }
        let _infallible = writeln!(commands, "    cargo {}", measurement.command);
    }
    let ended = if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    if !words.is_empty() {
        return ended;
    }
    let text = format!("{}\n{table}\nIn this order, by:\n\n{commands}{outputs}", head);
    match std::fs::write(FILE, text) {
        Ok(()) => println!("\nwritten to tests/figures.md; `cargo manual` updates the README"),
        Err(error) => {
            println!("cannot write {FILE}: {error}");
            return ExitCode::FAILURE;
        }
    }
    ended
}

/// Runs a cargo command; what it printed. Its progress goes to the terminal.
fn run(command: &str) -> Result<String, String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(command.split(' ')).env_remove("RUSTFLAGS").stderr(Stdio::inherit());
    let output = cargo.output().map_err(|error| format!("cargo cannot be run: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() { Ok(text) } else { Err(format!("{text}\ncargo {command} failed")) }
}

fn row(figure: &Figure, output: &str) -> String {
    let measured = number(output, figure.behind, figure.skip).map_or_else(
        || "no figure".to_owned(),
        |number| format!("{}{}", short(number * figure.scale), figure.unit),
    );
    let range = range(output, figure.behind[0]).filter(|_| figure.has_range).unwrap_or_default();
    format!("| {} | {measured}{range} |\n", figure.what)
}

/// The first range behind `text`, in parentheses.
fn range(output: &str, text: &str) -> Option<String> {
    let (_, rest) = output.split_once(text)?.1.split_once("range: ")?;
    Some(format!(" ({})", rest.lines().next()?))
}

/// The number behind `texts`, which follow one another in `output`, after `skip` other numbers.
fn number(output: &str, texts: &[&str], skip: usize) -> Option<f64> {
    let mut rest = output;
    for text in texts {
        rest = rest.split_once(text)?.1;
    }
    let is_part = |c: char| c.is_ascii_digit() || c == '.';
    let words = rest.split(|c| !is_part(c)).filter(|word| !word.is_empty());
    words.filter_map(|word| word.parse().ok()).nth(skip)
}

/// Three digits are more than such a measurement is worth.
fn short(number: f64) -> String {
    match number {
        ..10.0 => format!("{number:.2}"),
        ..100.0 => format!("{number:.1}"),
        _ => format!("{number:.0}"),
    }
}

/// The head of the file: the date and the machine.
fn head() -> String {
    let said = |program: &str, arguments: &[&str]| {
        let output = Command::new(program).args(arguments).output();
        output.map(|o| String::from_utf8_lossy(&o.stdout).trim().to_owned()).unwrap_or_default()
    };
    let processors = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model =
        processors.lines().find_map(|line| line.strip_prefix("model name")?.split(": ").nth(1));
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let model = model.map_or_else(|| said("uname", &["-m"]), str::to_owned);
    let date = said("date", &["+%Y-%m-%d"]);
    format!(
        "# Figures\n\nMeasured by `cargo figures` on {date}, with {cores} cores \
         of\n{model}.\n[Performance](../node/docs/performance.md) has the method, and says what \
         limits them.\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_to_a_peer_has_its_own_range() {
        let output =
            "a: 4 / 2 = 2.00\n  range: 1.90 to 2.10\nb: 1 / 2 = 0.50\n  range: 0.40 to 0.60\n";
        assert_eq!(row(&peer("B", &["b:", " = "]), output), "| B | 0.50 (0.40 to 0.60) |\n");
        assert_eq!(row(&plain("B", &["b:", " = "]), output), "| B | 0.50 |\n");
    }

    #[test]
    fn figures_are_found_in_json_and_in_tables() {
        let json = r#"{ "get": { "p99_us": 7 }, "put": { "count": 1, "p99_us": 13250 } }"#;
        assert_eq!(number(json, &["\"put\":", "\"p99_us\":"], 0), Some(13250.0));
        let table = "\n500000 pairs\nload, sync every 10 ms   155702   114957    1.35\n";
        assert_eq!(number(table, &["\nload, sync every 10 ms"], 2), Some(1.35));
        assert_eq!(number(table, &["no such row"], 0), None);
    }
}
