//! `starling import`: writes the keys of an export, or the records of a JSON or CSV file.
//!
//! It takes the [path of a restore](super::bulk): the node writes the values that are missing, and
//! replaces none. So it can be repeated, and an import that failed goes on when it is started
//! again. [`crate::domain::restore`] has the rules.
//!
//! Records take effect in the order of the input, so a repeated key keeps its first value. A bad
//! record is named and skipped. Memory holds one chunk of records.
//!
//! The contexts in the lines are not used: another cluster cannot read them.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, stdin};
use std::path::PathBuf;

use self::entry::{Entry, Value};
use self::source::{Found, Options, Source};
use super::backup::nodes::{self, Nodes};
use super::backup::with_advice;
use super::bulk::{Line, Refused, Sender};
use super::node_url::NodeUrl;
use super::progress::Progress;
use super::status::counted;
use super::{Exit, Failure, note, print};
use crate::domain::key::{Key, Printable};
use crate::domain::restore::Outcome;
use crate::http::import::CLIENT_PATH;

mod csv;
mod entry;
mod fields;
#[cfg(fuzzing)]
pub(super) mod fuzzing;
mod input;
mod json;
mod source;
mod table;
#[cfg(test)]
mod tests;

/// Lines that are imported at a time.
const CHUNK_LINES: usize = 500;
/// Bytes of lines after which fewer are imported at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// Arguments of `starling import`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The bucket. It may be another one than was exported
    bucket: String,
    /// An export, or with --key JSON Lines, a JSON array or CSV [default: stdin]
    file: Option<PathBuf>,
    #[command(flatten)]
    options: Options,
    /// Check the input and print it as export lines. Needs no cluster
    #[arg(long)]
    dry_run: bool,
    /// Any node of the cluster
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    // Otherwise the node would refuse each record alone.
    Key::new(&args.bucket, "key").map_err(|error| Failure::usage(error.to_string()))?;
    let path = args.file.as_ref().filter(|path| path.as_os_str() != "-");
    let name = path.map_or("stdin".into(), |path| path.to_string_lossy());
    let unread = |error| Failure::usage(format!("cannot read {}: {error}", Printable(&name)));
    let file: Box<dyn Read> = match path {
        Some(path) => Box::new(File::open(path).map_err(unread)?),
        None => Box::new(stdin().lock()),
    };
    let mut source = Source::open(file, &args.options).map_err(unread)?;

    let options = nodes::Options::of(args.node.clone());
    let nodes = Nodes::new(&options).waiting_for_start();
    let sender = Sender::new(&nodes, CLIENT_PATH.to_owned());
    let tally = Tally { args, written: 0, there: 0, kept: 0, bad: 0, progress: Progress::new() };
    let mut import = Import { sender, tally };
    let mut chunk = Vec::new();
    let mut bytes = 0;
    let read = loop {
        let Found { entry, error, warning } = match source.next() {
            Ok(Some(found)) => found,
            Ok(None) => break Ok(()),
            Err(error) => break Err(unread(error)),
        };
        if let Some(warning) = warning {
            Progress::aside(|| note(&format!("warning: {warning}")));
        }
        if let Some(error) = error {
            import.tally.skip(&error);
        }
        let Some(entry) = entry else { continue };
        let size = |value: &Value| size_of::<Value>() + value.json.len();
        bytes += entry.key.len() + entry.values.iter().map(size).sum::<usize>();
        chunk.push(entry);
        if chunk.len() >= CHUNK_LINES || bytes >= CHUNK_BYTES {
            import.write(std::mem::take(&mut chunk))?;
            bytes = 0;
        }
    };
    import.write(chunk)?;
    let exit = import.tally.end();
    read.map(|()| exit)
}

/// An import under way.
struct Import<'a> {
    sender: Sender<'a>,
    tally: Tally<'a>,
}

/// What became of the records so far.
struct Tally<'a> {
    args: &'a Args,
    /// Keys that were written.
    written: usize,
    /// Keys whose values were there, or have expired.
    there: usize,
    /// Keys that keep another value.
    kept: usize,
    /// Records that are wrong, or that the cluster refuses.
    bad: usize,
    progress: Progress,
}

impl Import<'_> {
    /// Writes what is missing of `entries`. Tries again while the cluster does not answer.
    fn write(&mut self, mut entries: Vec<Entry>) -> Result<(), Failure> {
        if self.tally.args.dry_run {
            self.tally.written += entries.len();
            return Progress::aside(|| {
                print(&entries.iter().map(Entry::to_line).collect::<String>())
            });
        }
        // These have only deleted siblings.
        self.tally.there += entries.extract_if(.., |entry| entry.values.is_empty()).count();
        let mut filled = BTreeSet::new();
        while !entries.is_empty() {
            let round = next_round(&mut entries, &filled);
            let advice = "import the file again to go on: only what is missing is written";
            self.write_round(&round, &mut filled).map_err(|failure| {
                if failure.exit == Exit::Unavailable {
                    with_advice(failure, advice)
                } else {
                    failure
                }
            })?;
        }
        Ok(())
    }

    /// Writes `entries`, and adds the keys that have a value now to `filled`.
    fn write_round(
        &mut self,
        entries: &[Entry],
        filled: &mut BTreeSet<String>,
    ) -> Result<(), Failure> {
        let Self { sender, tally } = self;
        let bucket = &tally.args.bucket;
        let lines = entries.iter().map(|entry| line(bucket, entry));
        let lines = lines.collect::<Result<Vec<_>, _>>()?;
        let mut forbidden = None;
        let report = |at: usize, result: Result<Outcome, Refused>| {
            let entry = &entries[at];
            if matches!(result, Ok(Outcome::Written | Outcome::Unchanged | Outcome::Kept)) {
                filled.insert(entry.key.clone());
            }
            forbidden = forbidden.take().or(tally.add(entry, result).err());
            Ok(())
        };
        sender.write(&lines, report)?;
        tally.progress.show(&format!("{} keys", tally.written + tally.there + tally.kept));
        forbidden.map_or(Ok(()), Err)
    }
}

impl Tally<'_> {
    /// Counts an entry, and names it if it is not in the bucket. Fails if no other can succeed.
    fn add(&mut self, entry: &Entry, result: Result<Outcome, Refused>) -> Result<(), Failure> {
        let (Entry { place, values, .. }, key) = (entry, Printable(&entry.key));
        let refused = |why: &str| {
            format!("cannot write {}/{key}, {place}: {}", self.args.bucket, Printable(why))
        };
        match result {
            Ok(Outcome::Written) => self.written += 1,
            Ok(Outcome::Unchanged | Outcome::Expired) => self.there += 1,
            Ok(Outcome::Kept) => {
                self.kept += 1;
                let text = format!("{key}: not written, has another value than {place}");
                Progress::aside(|| note(&text));
            }
            Ok(Outcome::NeedsSiblings) => self.skip(&refused(&format!(
                "it has {} siblings, and this bucket keeps one value of a key: merge them into one",
                values.len()
            ))),
            // The token lacks a right.
            Err(Refused { status: 401 | 403, detail }) => {
                return Err(Failure::usage(refused(&detail)));
            }
            Err(Refused { detail, .. }) => self.skip(&refused(&detail)),
        }
        Ok(())
    }

    /// Counts and names a bad record.
    fn skip(&mut self, error: &str) {
        self.bad += 1;
        Progress::aside(|| note(error));
    }

    /// Says what was done.
    fn end(self) -> Exit {
        let Self { args, written, there, kept, bad, progress } = self;
        drop(progress);
        let bucket = &args.bucket;
        note(&match args.dry_run {
            true => format!("dry run: {} read, nothing written", counted(written as u64, "record")),
            false => {
                format!("imported {bucket}: {written} keys written, {there} were there or expired")
            }
        });
        if kept > 0 {
            note(&format!(
                "{kept} keys were not written, since they have other values now, from the cluster \
                 or from an earlier line"
            ));
        }
        if bad > 0 {
            let bad = counted(bad as u64, "bad record");
            note(&format!("{bad} skipped: correct the file and import it again"));
            return Exit::Usage;
        }
        if kept > 0 { Exit::Conflict } else { Exit::Ok }
    }
}

/// Takes the entries that may be written together. An entry waits for an earlier one of its key,
/// unless that key is `filled` already.
fn next_round(entries: &mut Vec<Entry>, filled: &BTreeSet<String>) -> Vec<Entry> {
    let mut taken = BTreeSet::new();
    let may_go = |entry: &mut Entry| filled.contains(&entry.key) || taken.insert(entry.key.clone());
    entries.extract_if(.., may_go).collect()
}

fn line(bucket: &str, entry: &Entry) -> Result<Line, Failure> {
    let key = Key::new(bucket, &entry.key).map_err(|error| Failure::usage(error.to_string()))?;
    let text = format!(r#"{{"bucket":{},{}}}"#, serde_json::Value::from(bucket), entry.fields());
    Ok(Line { key, text: text.into() })
}
