//! `starling fsck`: checks a data folder. For each damage it says what the node will do, and what
//! the operator can do.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::status::size;
use super::{Exit, Failure, block_on, print};
use crate::service::gossip::roster::{self, RosterError};
use crate::storage::fsck::{Finding, Outcome, Report, Verdict, check};
use crate::storage::{OpenError, Salvaged, TokenRange, accept_loss};

/// Arguments of `starling fsck`.
#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct Args {
    /// Data folder of a stopped node. Only --accept-loss changes it
    #[arg(long, value_name = "FOLDER")]
    data: PathBuf,
    /// Print the report in JSON
    #[arg(long)]
    json: bool,
    /// Keep what is left of a damaged log or identity, so that the node starts without the rest
    #[arg(long, conflicts_with = "json")]
    accept_loss: bool,
    /// With --accept-loss: the name of the cluster, if the identity is lost
    #[arg(long, value_name = "NAME", requires = "accept_loss")]
    cluster: Option<String>,
}

const AFTER_HELP: &str = "\
Exit codes: 0 healthy; 1 damaged, the node repairs it from other replicas when it runs;
2 damaged, you have to act first; 3 the node is running, or the disk fails; 64 wrong usage.";

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    let folder = args.data.display();
    let report = block_on(async {
        examine(&args.data).await.map_err(|error| match &error {
            OpenError::Disk { source, .. }
                if [std::io::ErrorKind::NotFound, std::io::ErrorKind::NotADirectory]
                    .contains(&source.kind()) =>
            {
                Failure::usage(error.to_string())
            }
            OpenError::Locked(_) => Failure::unavailable(format!(
                "cannot check {folder}: a node runs on it; stop it first, or check a snapshot of it"
            )),
            OpenError::Disk { .. }
            | OpenError::Options(_)
            | OpenError::ForeignCluster { .. }
            | OpenError::Damaged { .. }
            | OpenError::Version { .. } => {
                Failure::unavailable(format!("cannot check {folder}: {error}"))
            }
        })
    })?;
    if report.empty && report.findings.is_empty() {
        return Err(Failure::usage(format!(
            "{folder} holds no data of a node: is it the right folder?"
        )));
    }
    if args.accept_loss && report.verdict() == Verdict::Refuses {
        return keep_what_is_left(args, &report);
    }
    if args.json {
        print(&format!("{:#}\n", document(&report)))?;
    } else {
        print(&page(&args.data.display().to_string(), &report))?;
    }
    Ok(match report.verdict() {
        Verdict::Healthy => Exit::Ok,
        Verdict::Heals => Exit::REPAIRABLE,
        Verdict::Refuses => Exit::NEEDS_ACTION,
    })
}

/// Repairs the folder of which `report` is, and reports on it again.
fn keep_what_is_left(args: &Args, report: &Report) -> Result<Exit, Failure> {
    let needs_action = |message| Failure { exit: Exit::NEEDS_ACTION, message };
    let is_lost = |finding: &Finding| finding.outcome == Outcome::Refuses;
    if report.findings.iter().any(is_lost) {
        let cluster = report.cluster.as_ref().or(args.cluster.as_ref()).ok_or_else(|| {
            Failure::usage("the identity is lost: name the cluster with --cluster".to_owned())
        })?;
        let Salvaged { records, lost_batches } = block_on(async {
            let salvaged = accept_loss(&args.data, cluster).await;
            salvaged.map_err(|error| needs_action(format!("cannot keep what is left: {error}")))
        })?;
        print(&format!(
            "kept the tables and {} of the log. Batches of writes that are known to be lost: \
             {lost_batches}\nthe old log is in the quarantine, and the node starts as from a \
             snapshot\n",
            many(records, "record")
        ))?;
    }
    run(&Args { data: args.data.clone(), json: false, accept_loss: false, cluster: None })
}

/// Checks every file that a node reads when it starts: those of the storage engine, and the list of
/// members.
async fn examine(folder: &Path) -> Result<Report, OpenError> {
    let mut report = check(folder).await?;
    if let Err(error) = roster::load(folder).await {
        let (what, outcome) = match error {
            RosterError::Disk(error) => (format!("cannot read it: {error}"), Outcome::Unreadable),
            RosterError::Damaged(what) => (what, Outcome::RefusesUntilRemoved),
        };
        let file = roster::path(folder);
        report.add(Finding { file, offset: None, what, unverified: None, outcome });
    }
    Ok(report)
}

fn page(folder: &str, report: &Report) -> String {
    let mut page = match (&report.identity, &report.cluster) {
        (Some(identity), Some(cluster)) => format!(
            "{folder}: node {:016x} of cluster {cluster}, generation {}\n",
            identity.node.0, identity.generation
        ),
        _ => format!("{folder}: of an unknown node\n"),
    };
    if let Some(ring) = &report.ring {
        let copies = many(ring.replicas.len() as u64, "copy");
        let owners = ring.owners().collect::<Vec<_>>().join(", ");
        let (number, partitions) = (ring.number, ring.partitions);
        page.push_str(&format!(
            "ring {number}: {owners}; {copies} of a key, {partitions} partitions\n"
        ));
    }
    for stats in &report.hints {
        let count = stats.count;
        let bytes = size(stats.bytes);
        page.push_str(&if stats.is_for_member() {
            format!("keeps {} for {}: {bytes}\n", many(count, "hint"), stats.owner)
        } else {
            format!("holds {} to unverified keys: {bytes}\n", many(count, "write"))
        });
    }
    if !report.unverified_ranges.is_empty() {
        // The directory does not record why a range is unverified.
        let share: f64 = report.unverified_ranges.iter().copied().map(percent_of_ring).sum();
        page.push_str(&format!(
            "{share:.4} % of the ring is not held here, or not yet compared with other replicas\n"
        ));
    }
    for note in &report.notes {
        page.push_str(&format!("note: {note}\n"));
    }
    for finding in &report.findings {
        page.push_str(&described(finding));
    }
    if report.unlisted > 0 {
        page.push_str(&format!("… and {} more\n", report.unlisted));
    }
    page.push_str(&summary(report));
    page
}

/// Describes a finding: the damage, its place, what the node will do, what to do.
fn described(finding: &Finding) -> String {
    let at = finding.offset.map_or_else(String::new, |offset| format!(" at byte {offset}"));
    let mut text = format!("damaged: {}{at}: {}\n", finding.file.display(), finding.what);
    if let Some(range) = finding.unverified {
        text.push_str(&format!("  unverified: {}\n", tokens(range)));
    }
    let (next, advice) = match finding.outcome {
        Outcome::Slows => (
            "the node starts, and reads the table more slowly",
            "nothing; compaction replaces the table",
        ),
        Outcome::Heals => (
            "the node starts, and gets that range from other replicas before it counts in reads",
            "start the node while the others run; with a single replica, restore a snapshot, or \
             accept the loss with `starling quarantine acknowledge`",
        ),
        Outcome::Unnoticed => (
            "the node starts and does not notice the damage: reads may lack data",
            "if it is a table, move the file away: the node gets its data from other replicas; \
             else restore a snapshot",
        ),
        Outcome::Unreadable => (
            "unknown: the node may not start, or not answer",
            "check the disk and the system's log, then run fsck again",
        ),
        Outcome::RefusesUntilRemoved => (
            "the node does not start",
            "remove the file: the node asks other members for its content",
        ),
        Outcome::Refuses => (
            "the node does not start, since nothing says what was lost",
            "restore a snapshot, or move the folder away and start without data: the node gets it \
             from other replicas. For a log, last-batch or an identity, --accept-loss keeps what \
             is left",
        ),
        Outcome::RefusesNewer => {
            ("the node does not start", "use the release that wrote the file, or a later one")
        }
    };
    text.push_str(&format!("  then: {next}\n  to do: {advice}\n"));
    text
}

fn summary(report: &Report) -> String {
    let counts = &report.counts;
    let intact = format!(
        "{} with {} in {} ({}), {} of log with {} ({}), {} of them in no table yet",
        many(counts.tables, "table"),
        many(counts.entries, "entry"),
        many(counts.blocks, "block"),
        size(counts.table_bytes),
        many(counts.segments, "segment"),
        many(counts.records, "record"),
        size(counts.log_bytes),
        counts.unflushed,
    );
    let found = report.findings.len() as u64 + report.unlisted;
    match report.verdict() {
        Verdict::Healthy => format!("healthy: {intact}\n"),
        Verdict::Heals => {
            format!(
                "damaged, the node repairs it: {} found; intact: {intact}\n",
                many(found, "damage")
            )
        }
        Verdict::Refuses => {
            format!("damaged, act first: {} found; intact: {intact}\n", many(found, "damage"))
        }
    }
}

/// Describes a range of tokens, and its share of the ring.
fn tokens(range: TokenRange) -> String {
    let TokenRange { first, last } = range;
    if range == TokenRange::ALL {
        return "any key".to_owned();
    }
    let share = percent_of_ring(range);
    format!("keys with tokens {:016x} to {:016x}, {share:.4} % of the ring", first.0, last.0)
}

fn percent_of_ring(TokenRange { first, last }: TokenRange) -> f64 {
    ((last.0 - first.0) as f64 + 1.0) / 2f64.powi(64) * 100.0
}

fn many(count: u64, what: &str) -> String {
    match what.strip_suffix('y') {
        _ if count == 1 => format!("1 {what}"),
        Some(stem) => format!("{count} {stem}ies"),
        None => format!("{count} {what}s"),
    }
}

fn word(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Slows => "slows",
        Outcome::Heals => "heals",
        Outcome::Unnoticed => "unnoticed",
        Outcome::Unreadable => "unreadable",
        Outcome::RefusesUntilRemoved => "refuses_until_removed",
        Outcome::Refuses => "refuses",
        Outcome::RefusesNewer => "refuses_newer",
    }
}

/// Returns the report as JSON. Ids and tokens are strings of hex digits, since many programs cannot
/// read numbers of 64 bits.
fn document(report: &Report) -> Value {
    let range = |range: &TokenRange| {
        let hex = |token: u64| format!("{token:016x}");
        json!({"first": hex(range.first.0), "last": hex(range.last.0)})
    };
    let finding = |finding: &Finding| {
        json!({
            "file": finding.file.display().to_string(), "offset": finding.offset,
            "what": finding.what, "unverified": finding.unverified.as_ref().map(range),
            "outcome": word(finding.outcome),
        })
    };
    let counts = &report.counts;
    let verdict = match report.verdict() {
        Verdict::Healthy => "healthy",
        Verdict::Heals => "heals",
        Verdict::Refuses => "refuses",
    };
    let hints = report
        .hints
        .iter()
        .map(|hints| json!({"owner": &*hints.owner, "count": hints.count, "bytes": hints.bytes}));
    json!({
        "verdict": verdict,
        "node": report.identity.map(|identity| format!("{:016x}", identity.node.0)),
        "generation": report.identity.map(|identity| identity.generation),
        "cluster": report.cluster,
        "ring": report.ring.as_ref().map(|ring| json!({
            "number": ring.number.number, "partitions": ring.partitions,
            "copies": ring.replicas.len(), "owners": ring.owners().collect::<Vec<_>>(),
        })),
        "tables": counts.tables, "table_bytes": counts.table_bytes, "blocks": counts.blocks,
        "entries": counts.entries, "log_segments": counts.segments, "log_bytes": counts.log_bytes,
        "log_batches": counts.batches, "log_records": counts.records,
        "unflushed": counts.unflushed,
        "hints": hints.collect::<Vec<_>>(),
        "doubts": report.unverified_ranges.iter().map(range).collect::<Vec<_>>(),
        "findings": report.findings.iter().map(finding).collect::<Vec<_>>(),
        "findings_unlisted": report.unlisted,
        "notes": report.notes,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::domain::causality::{Actor, CausalContext, Dot, NodeId};
    use crate::domain::key::{Key, Token};
    use crate::domain::object::{Content, Object, Sibling};
    use crate::runtime::task;
    use crate::storage::{Engine, Options};

    #[test]
    fn ranges_that_a_node_has_given_away_are_no_damage() {
        let mut report = with(Vec::new());
        let quarter =
            |at: u64| TokenRange { first: Token(at << 62), last: Token(((at + 1) << 62) - 1) };
        report.unverified_ranges = vec![quarter(0), quarter(2)];
        let page = page("n1", &report);
        assert!(page.contains("50.0000 % of the ring") && !page.contains("damage"), "{page}");
    }

    fn with(findings: Vec<Finding>) -> Report {
        let mut report = Report::default();
        findings.into_iter().for_each(|finding| report.add(finding));
        report.counts.tables = 1;
        report.counts.entries = 40;
        report.counts.blocks = 3;
        report.counts.table_bytes = 4096;
        report
    }

    #[test]
    fn damaged_block_is_described() {
        let unverified = TokenRange { first: Token(0), last: Token(u64::MAX / 4) };
        let report = with(vec![Finding {
            file: "table-0000000001.sst".into(),
            offset: Some(512),
            what: "its checksum does not match".to_owned(),
            unverified: Some(unverified),
            outcome: Outcome::Heals,
        }]);
        insta::assert_snapshot!(page("data", &report), @r"
        data: of an unknown node
        damaged: table-0000000001.sst at byte 512: its checksum does not match
          unverified: keys with tokens 0000000000000000 to 3fffffffffffffff, 25.0000 % of the ring
          then: the node starts, and gets that range from other replicas before it counts in reads
          to do: start the node while the others run; with a single replica, restore a snapshot, or accept the loss with `starling quarantine acknowledge`
        damaged, the node repairs it: 1 damage found; intact: 1 table with 40 entries in 3 blocks (4.0 KiB), 0 segments of log with 0 records (0 B), 0 of them in no table yet
        ");
        assert_eq!(document(&report)["findings"][0]["unverified"]["last"], "3fffffffffffffff");
        assert_eq!(document(&report)["verdict"], "heals");
    }

    #[test]
    fn healthy_folder_shows_its_sizes() {
        let page = page("data", &with(Vec::new()));
        insta::assert_snapshot!(page, @r"
        data: of an unknown node
        healthy: 1 table with 40 entries in 3 blocks (4.0 KiB), 0 segments of log with 0 records (0 B), 0 of them in no table yet
        ");
    }

    #[test]
    fn worst_finding_decides_the_verdict() {
        let finding = |outcome| Finding {
            file: PathBuf::new(),
            offset: None,
            what: String::new(),
            unverified: None,
            outcome,
        };
        for (outcomes, expected) in [
            (vec![Outcome::Slows], Verdict::Heals),
            (vec![Outcome::Heals, Outcome::Slows], Verdict::Heals),
            (vec![Outcome::Refuses, Outcome::Heals], Verdict::Refuses),
            (vec![Outcome::Unnoticed], Verdict::Refuses),
            (vec![Outcome::Heals, Outcome::Unreadable], Verdict::Refuses),
            (vec![Outcome::RefusesNewer], Verdict::Refuses),
        ] {
            let report = with(outcomes.into_iter().map(finding).collect());
            assert_eq!(report.verdict(), expected);
        }
    }

    const CLUSTER: &str = "demo";

    /// Options with which a few writes fill several tables and a log.
    fn tiny() -> Options {
        Options {
            segment_bytes: 8192,
            memtable_bytes: 4096,
            table_bytes: 8192,
            prefill_bytes: 0,
            reserve_bytes: 4096,
            ..Options::default()
        }
    }

    /// Reads the data folder like a node that starts.
    async fn start(folder: &Path) -> Result<(), String> {
        let opened = Engine::open(folder, CLUSTER, tiny()).await;
        let engine = opened.map_err(|error| error.to_string())?;
        let claimed = engine.claim("a").await.map_err(|error| error.to_string());
        let members = roster::load(folder).await.map_err(|error| error.to_string());
        engine.close().await.unwrap();
        claimed.and(members.map(drop))
    }

    /// Writes every kind of file: the folder of a node that was restored from a snapshot, and
    /// stopped soon afterwards.
    async fn fill(folder: &Path) {
        let engine = Engine::open(folder, CLUSTER, tiny()).await.unwrap();
        engine.claim("a").await.unwrap();
        engine.hold_reserve().await;
        let mut object = Object::new();
        let dot = Dot { actor: Actor { node: NodeId(7), epoch: 3 }, counter: 1 };
        let content = Content::Value(Bytes::from(vec![b'7'; 200]));
        let sibling = Sibling { dot, content, written_at_ms: 1, expires_at_ms: None };
        object.write(&CausalContext::new(), sibling);
        for n in 0..60 {
            engine.room().await;
            let key = Key::new("b", &format!("k{n}")).unwrap();
            engine.put(&key, &object).unwrap().durable().await.unwrap();
            engine
                .put_hint("c", &key, Arc::new(object.clone()), 1)
                .unwrap()
                .durable()
                .await
                .unwrap();
        }
        engine.checkpoint("monday").await.unwrap();
        engine.close().await.unwrap();
        let marker = "identity.snapshot";
        std::fs::copy(folder.join("snapshots/monday").join(marker), folder.join(marker)).unwrap();
        roster::save(folder, &[]).await.unwrap();
    }

    fn files(folder: &Path) -> Vec<(String, Vec<u8>)> {
        let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        let named = |path: PathBuf| path.file_name().unwrap().to_str().unwrap().to_owned();
        let mut files: Vec<_> = entries
            .filter(|path| path.is_file())
            .map(|path| (named(path.clone()), std::fs::read(path).unwrap()))
            .collect();
        files.sort();
        files
    }

    /// Returns damaged versions of a file. None: the file is missing.
    fn damages(bytes: &[u8]) -> Vec<Option<Vec<u8>>> {
        let flip = |at: usize| {
            let mut flipped = bytes.to_vec();
            flipped.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 4);
            Some(flipped)
        };
        let len = bytes.len();
        let cut = |len: usize| Some(bytes[..len].to_vec());
        let mut all = vec![None, cut(0), cut(len / 2), cut(len.saturating_sub(1))];
        all.extend([Some(vec![0; len]), Some(vec![0xa5; len.max(9)])]);
        all.extend([0, 9, 13, 20, 45, len / 3, len / 2, len.saturating_sub(3)].map(flip));
        all
    }

    /// fsck finds each damage with which the node does not start, and names the same file as the
    /// node. It does not claim this of other damage.
    #[test]
    fn damage_that_prevents_a_start_is_found() {
        let test = async {
            let whole = tempfile::tempdir().unwrap();
            fill(whole.path()).await;
            let files = files(whole.path());
            let kinds = ["identity", "identity.snapshot", "lock", "members.json", "reserve"];
            let kinds = kinds.into_iter().chain(["log-", "manifest-", "table-"]);
            for kind in kinds {
                assert!(files.iter().any(|(name, _)| name.starts_with(kind)), "no {kind}");
            }
            let mut refused = BTreeSet::new();
            for (damaged, bytes) in &files {
                for (number, damage) in damages(bytes).into_iter().enumerate() {
                    let folder = tempfile::tempdir().unwrap();
                    let others = files.iter().filter(|(name, _)| name != damaged);
                    let others = others.map(|(name, bytes)| (name, bytes));
                    for (name, bytes) in others.chain(damage.iter().map(|bytes| (damaged, bytes))) {
                        std::fs::write(folder.path().join(name), bytes).unwrap();
                    }
                    let report = examine(folder.path()).await.unwrap();
                    let stops = |f: &&Finding| f.outcome > Outcome::Unnoticed;
                    let named = |error: &str| {
                        let name = |f: &Finding| f.file.file_name().unwrap().to_owned();
                        let mut stopping = report.findings.iter().filter(stops).map(name);
                        stopping.any(|name| error.contains(name.to_str().unwrap()))
                    };
                    let case = format!("damage {number} of {damaged}");
                    match start(folder.path()).await {
                        Ok(()) => assert_eq!(report.findings.iter().find(stops), None, "{case}"),
                        Err(error) => {
                            assert!(named(&error), "{case}: {error}: {report:?}");
                            refused.insert(damaged.split('-').next().unwrap());
                        }
                    }
                }
            }
            let expected = ["identity", "identity.snapshot", "log", "manifest", "members.json"];
            assert_eq!(refused, expected.into());
        };
        task::block_on(2, test).unwrap();
    }
}
