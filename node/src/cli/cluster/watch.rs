//! Shows how data moves, node by node, until the ring is closed and all copies are complete.
//!
//! On a terminal the picture is drawn again and again at one place. Elsewhere, as in a log, a line
//! is printed now and then.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
pub(super) use starling_api::change::Change;
use starling_api::change::{Moves, Moving};

use super::super::datacenters::{are_several, copies_in};
use super::super::node_url::{NodeUrl, ask};
use super::super::status::{counted, duration, size};
use super::super::table::aligned;
use super::{Exit, Failure, TIMEOUT, note, print, print_answer, read, refusal};
use crate::client::Request;
use crate::runtime::time::{self, Instant};

/// Time between two questions.
const POLL_EVERY: Duration = Duration::from_millis(300);
/// Time between two lines where there is no terminal.
const LINE_EVERY: Duration = Duration::from_secs(5);
/// Time that a node may be silent. It may be restarting.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Time in which nodes connect to a new one.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// Characters of a bar.
const BAR: u64 = 20;
/// Nodes that are drawn even if they have nothing to do.
const IDLE_MAX: usize = 16;

/// Shows the progress of the change that `node` knows, until all data has moved.
///
/// # Errors
/// The node does not answer for a while.
pub(super) async fn follow(node: &NodeUrl, json: bool) -> Result<Exit, Failure> {
    let mut screen = Screen::new();
    let mut answered_at = time::now();
    let mut first: Option<(Instant, Change)> = None;
    loop {
        let answer = match ask(node, Request::get("/v1/cluster/change"), TIMEOUT).await {
            Ok(answer) if answer.status == 200 => answer,
            other => {
                let failed = match other {
                    Ok(answer) => refusal(&format!("cannot see what moves at {node}"), &answer),
                    Err(failed) => failed,
                };
                let is_silent = time::now().since(answered_at) >= SILENCE_MAX;
                if is_silent || failed.exit != Exit::Unavailable {
                    return Err(failed);
                }
                time::sleep(POLL_EVERY).await;
                continue;
            }
        };
        let now = time::now();
        answered_at = now;
        let change: Change = read(node, &answer)?;
        let (since, before) = match &first {
            Some((since, before)) if before.ring == change.ring => (*since, before),
            _ => {
                let (since, before) = first.insert((now, change.clone()));
                (*since, &*before)
            }
        };
        let is_open = change.open || change.nodes.iter().any(|node| moves(node).unverified > 0);
        if json {
            print_answer(&answer)?;
        } else if is_open {
            screen.show(&rows(&change, before, now.since(since)), change.ring);
        } else {
            screen.picture.finish_and_clear();
            print(&end(&change))?;
        }
        if !is_open {
            return Ok(Exit::Ok);
        }
        time::sleep(POLL_EVERY).await;
    }
}

/// One node as it is drawn.
#[derive(Debug, PartialEq, Eq)]
struct Row {
    name: String,
    /// `None`: all nodes are in one datacenter.
    datacenter: Option<String>,
    /// Share that is done, in characters of the bar. `None`: the node is away.
    done: Option<u64>,
    text: String,
    is_idle: bool,
}

/// The nodes as they are drawn. `before` is what they had to move `elapsed` ago.
fn rows(change: &Change, before: &Change, elapsed: Duration) -> Vec<Row> {
    let is_away = |node: &&Moving| !node.answers && elapsed >= CONNECT_WITHIN;
    let away: Vec<&str> = change.nodes.iter().filter(is_away).map(|node| &*node.name).collect();
    let is_wide = has_several_datacenters(change);
    let shown = |node: &Moving| {
        let first = before.nodes.iter().find(|first| first.name == node.name);
        let row = row(node, first.unwrap_or(node), elapsed, &away);
        Row { datacenter: node.datacenter.clone().filter(|_| is_wide), ..row }
    };
    change.nodes.iter().map(shown).collect()
}

fn has_several_datacenters(change: &Change) -> bool {
    are_several(change.nodes.iter().filter_map(|node| node.datacenter.as_ref()))
}

/// The last line.
fn end(change: &Change) -> String {
    let copies = match has_several_datacenters(change) {
        true => format!(", {}", copies_in(&change.datacenters)),
        false => String::new(),
    };
    let away = change.nodes.iter().filter(|node| !node.answers).map(|node| &*node.name);
    let away = away.collect::<Vec<_>>().join(", ");
    if !away.is_empty() {
        return format!("ring {} is closed{copies}. No response from {away}\n", change.ring);
    }
    format!("ring {} is complete: all data is where it belongs{copies}\n", change.ring)
}

/// The counts of `node`; zeros if it does not respond.
fn moves(node: &Moving) -> Moves {
    node.moves.clone().unwrap_or_default()
}

/// Partitions that it has to give to other nodes.
fn surplus(node: &Moving) -> u64 {
    (moves(node).held + moves(node).to_receive).saturating_sub(node.then)
}

fn left(node: &Moving) -> u64 {
    moves(node).to_receive + surplus(node)
}

fn row(node: &Moving, first: &Moving, elapsed: Duration, away: &[&str]) -> Row {
    let name = node.name.clone();
    if !node.answers {
        let text = match away.contains(&&*name) {
            true => "is unavailable: start it, or take it out with --remove",
            false => "connects to the others",
        };
        let text = text.to_owned();
        return Row { name, datacenter: None, done: None, text, is_idle: false };
    }
    let (left, counts) = (left(node), moves(node));
    let mut text = if let Some(reason) = &node.stalled {
        format!("takes no writes ({reason}): make room, or stop it and use --remove")
    } else if counts.to_receive > 0 {
        let held = node.then.saturating_sub(counts.to_receive);
        let received = match counts.received_bytes {
            0 => String::new(),
            bytes => match per_second(bytes.saturating_sub(moves(first).received_bytes), elapsed) {
                0 => format!(", {}", size(bytes)),
                rate => format!(", {} at {}/s", size(bytes), size(rate)),
            },
        };
        format!("has {held} of {} partitions{received}", node.then)
    } else if left > 0 {
        format!("still gives {} away", counted(left, "partition"))
    } else if counts.to_give > 0 {
        format!("removes {} that moved", counted(counts.to_give, "partition"))
    } else if node.leaves && counts.hints > 0 {
        format!("delivers {} that it keeps for others", counted(counts.hints, "hint"))
    } else if counts.unverified > 0 {
        format!("completes {} from other replicas", counted(counts.unverified, "partition"))
    } else {
        "done".to_owned()
    };
    let moved = self::left(first).saturating_sub(left);
    if left > 0 && moved > 0 {
        let seconds = elapsed.as_secs_f64() * left as f64 / moved as f64;
        text += &format!(", {} left", duration(Duration::from_secs_f64(seconds.ceil())));
    }
    if left > 0 && !away.is_empty() {
        text += &format!("; may wait for {}", away.join(", "));
    }
    // A node that receives shows what it has, also if this command began late.
    let all = if counts.to_receive > 0 { node.then.max(left) } else { self::left(first).max(left) };
    let done = (all - left) * BAR / all.max(1);
    let done = if all == 0 { BAR } else { done };
    let is_idle = left + counts.to_give + counts.unverified == 0 && node.stalled.is_none();
    Row { name, datacenter: None, done: Some(done), text, is_idle }
}

fn per_second(bytes: u64, elapsed: Duration) -> u64 {
    let seconds = elapsed.as_secs_f64();
    if seconds > 0.0 { (bytes as f64 / seconds) as u64 } else { 0 }
}

/// Where the progress is shown.
struct Screen {
    /// The picture, if stdout is a terminal.
    picture: ProgressBar,
    /// Last line that was printed without a terminal, and when.
    printed: Option<(String, Instant)>,
}

impl Screen {
    fn new() -> Self {
        let picture = ProgressBar::with_draw_target(None, ProgressDrawTarget::stdout());
        picture.set_style(ProgressStyle::with_template("{msg}").expect("the template is valid"));
        Self { picture, printed: None }
    }

    fn show(&mut self, rows: &[Row], ring: u64) {
        if !self.picture.is_hidden() {
            return self.picture.set_message(picture(rows).trim_end().to_owned());
        }
        let line = line(rows, ring);
        let now = time::now();
        let is_due = match &self.printed {
            Some((before, at)) => *before != line && now.since(*at) >= LINE_EVERY,
            None => true,
        };
        if is_due {
            note(&line);
            self.printed = Some((line, now));
        }
    }
}

/// One line a node, with a bar. Of a large cluster only the nodes that have something to do.
fn picture(rows: &[Row]) -> String {
    let is_shown = |row: &&Row| rows.len() <= IDLE_MAX || !row.is_idle;
    let cells = rows.iter().filter(is_shown).map(|row| {
        let bar = match row.done {
            Some(done) => {
                "█".repeat(done as usize) + &"░".repeat(BAR.saturating_sub(done) as usize)
            }
            None => "-".repeat(BAR as usize),
        };
        let name = std::iter::once(row.name.clone());
        name.chain(row.datacenter.clone()).chain([bar, row.text.clone()]).collect()
    });
    aligned(&cells.collect::<Vec<_>>())
}

/// All that moves, in one line.
fn line(rows: &[Row], ring: u64) -> String {
    let busy = rows.iter().filter(|row| !row.is_idle);
    let busy: Vec<String> = busy.map(|row| format!("{} {}", row.name, row.text)).collect();
    match busy.is_empty() {
        true => format!("ring {ring}: all data has moved, and the nodes agree on that now"),
        false => format!("ring {ring}: {}", busy.join("; ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: &str = r#"{"ring":8,"open":true,"nodes":[
        {"name":"n1","answers":true,"held":1024,"then":768},
        {"name":"n2","answers":true,"leaves":true,"held":1024,"then":0},
        {"name":"n3","answers":true,"held":1024,"then":1024},
        {"name":"n4","answers":true,"held":0,"then":768,"to_receive":768}]}"#;
    const NOW: &str = r#"{"ring":8,"open":true,"nodes":[
        {"name":"n1","answers":true,"held":896,"then":768},
        {"name":"n2","answers":true,"leaves":true,"held":0,"then":0,"hints":3},
        {"name":"n3","answers":false,"then":1024},
        {"name":"n4","answers":true,"held":192,"then":768,"to_receive":576,
         "received_bytes":104857600}]}"#;

    #[test]
    fn datacenters_are_shown_if_there_are_several() {
        let body = r#"{"ring":8,"open":true,"datacenters":{"east":1,"west":1},"nodes":[
            {"name":"e1","datacenter":"east","answers":true,"held":8,"then":8},
            {"name":"w1","datacenter":"west","answers":true,"then":8,"to_receive":8}]}"#;
        let change: Change = serde_json::from_str(body).unwrap();
        insta::assert_snapshot!(picture(&rows(&change, &change, Duration::ZERO)), @"
        e1  east  ████████████████████  done
        w1  west  ░░░░░░░░░░░░░░░░░░░░  has 0 of 8 partitions
        ");
        let end = end(&change);
        assert!(end.ends_with("where it belongs, 1 copy in east, 1 in west\n"), "{end}");
    }

    #[test]
    fn full_disks_incomplete_copies_and_silent_nodes_are_told() {
        let body = r#"{"ring":8,"nodes":[
            {"name":"n1","answers":true,"held":8,"then":8,"unverified":3},
            {"name":"n2","answers":true,"then":8,"to_receive":8,"stalled":"the disk is full"},
            {"name":"n3","answers":false,"then":8}]}"#;
        let change: Change = serde_json::from_str(body).unwrap();
        insta::assert_snapshot!(line(&rows(&change, &change, Duration::ZERO), 8), @"ring 8: n1 completes 3 partitions from other replicas; n2 takes no writes (the disk is full): make room, or stop it and use --remove; n3 connects to the others");
        assert_eq!(end(&change), "ring 8 is closed. No response from n3\n");
    }

    #[test]
    fn each_node_says_how_far_it_is_and_what_it_waits_for() {
        let before: Change = serde_json::from_str(BEFORE).unwrap();
        let now: Change = serde_json::from_str(NOW).unwrap();
        let rows = rows(&now, &before, Duration::from_secs(10));
        insta::assert_snapshot!(picture(&rows), @"
        n1  ██████████░░░░░░░░░░  still gives 128 partitions away, 10 s left; may wait for n3
        n2  ████████████████████  delivers 3 hints that it keeps for others
        n3  --------------------  is unavailable: start it, or take it out with --remove
        n4  █████░░░░░░░░░░░░░░░  has 192 of 768 partitions, 100.0 MiB at 10.0 MiB/s, 30 s left; may wait for n3
        ");
        insta::assert_snapshot!(line(&rows, 8), @"ring 8: n1 still gives 128 partitions away, 10 s left; may wait for n3; n3 is unavailable: start it, or take it out with --remove; n4 has 192 of 768 partitions, 100.0 MiB at 10.0 MiB/s, 30 s left; may wait for n3");
        let at_first = super::rows(&before, &before, Duration::ZERO);
        insta::assert_snapshot!(picture(&at_first), @"
        n1  ░░░░░░░░░░░░░░░░░░░░  still gives 256 partitions away
        n2  ░░░░░░░░░░░░░░░░░░░░  still gives 1024 partitions away
        n3  ████████████████████  done
        n4  ░░░░░░░░░░░░░░░░░░░░  has 0 of 768 partitions
        ");
    }
}
