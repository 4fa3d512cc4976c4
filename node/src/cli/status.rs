//! `starling status`: shows the cluster as one of its nodes sees it, in a table that fits a
//! terminal.
//!
//! Long names are shortened in the middle, long sentences are wrapped. `--json` prints the whole
//! answer, with the values of the failure detector.

use std::io::IsTerminal;
use std::time::Duration;

use serde::de::DeserializeOwned;
use starling_api::cluster::{Cluster, FullCluster, Hints, Member, Transition, Work, Worker};
use starling_api::overview::Overview;

use super::datacenters::{are_several, copies_in};
use super::node_url::{NodeUrl, ask, failure};
use super::sentence::sentence;
use super::table::aligned;
use super::{Exit, Failure, block_on, note, print, print_bytes};
use crate::client::{Request, Response};

/// Time for an answer of the node.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Highest number of characters in a line: the usual width of a terminal.
const WIDTH: usize = 80;

/// Arguments of `starling status`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// URL of the node. Of several, the first that responds is used
    #[arg(
        long,
        value_name = "URL",
        value_delimiter = ',',
        default_value = "http://127.0.0.1:8001"
    )]
    node: Vec<NodeUrl>,
    /// Print the node's JSON response
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    let (node, answer) = first_to_respond(&args.node)?;
    let doing = format!("cannot read the status of {node}");
    if args.json {
        print_bytes(&[answer.body.trim_ascii_end(), b"\n"].concat())?;
        return Ok(Exit::Ok);
    }
    let FullCluster { cluster, cluster_id, pending_cluster_id } =
        serde_json::from_slice(&answer.body).map_err(|error| {
            Failure::unavailable(format!(
                "{doing}: unexpected response: {error}; see it with --json"
            ))
        })?;
    let hints: Hints = detail(node, "/v1/cluster/hints");
    let work: Work = detail(node, "/v1/cluster/work");
    let overview: Overview = detail(node, "/v1/cluster/overview");
    if let Some(sentence) = sentence(&overview) {
        print(&(paragraph(&sentence, "") + "\n"))?;
    }
    let colours = std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let mut id =
        cluster_id.map(|id| paragraph(&format!("cluster id {id}"), "")).unwrap_or_default();
    if let Some(next) = pending_cluster_id {
        id +=
            &paragraph(&format!("it becomes {next} once all storage nodes have that variable"), "");
    }
    print(&(page(&cluster, &hints, colours) + &id + &background_work(&work.workers)))?;
    Ok(Exit::Ok)
}

/// Asks one node after the other for its status, and notes why each one fails.
fn first_to_respond(nodes: &[NodeUrl]) -> Result<(&NodeUrl, Response), Failure> {
    let (last, earlier) = nodes.split_last().expect("the argument has a default");
    for node in earlier {
        match status_of(node) {
            Ok(answer) => return Ok((node, answer)),
            // Its other lines say what a person may try.
            Err(failed) => note(failed.message.lines().next().unwrap_or_default()),
        }
    }
    Ok((last, status_of(last)?))
}

fn status_of(node: &NodeUrl) -> Result<Response, Failure> {
    let answer = block_on(ask(node, Request::get("/v1/cluster"), TIMEOUT))?;
    if answer.status != 200 {
        // A Starling node has this path, so a 404 comes from another program.
        let failed = failure(&format!("cannot read the status of {node}"), &answer);
        let exit = if answer.status == 404 { Exit::Usage } else { failed.exit };
        return Err(Failure { exit, ..failed });
    }
    Ok(answer)
}

/// Returns the node's answer at `path`. An older node may not have this path: then it is empty.
fn detail<T: Default + DeserializeOwned>(node: &NodeUrl, path: &str) -> T {
    let answer = block_on(ask(node, Request::get(path), TIMEOUT)).ok();
    answer.and_then(|answer| serde_json::from_slice(&answer.body).ok()).unwrap_or_default()
}

/// Returns the whole page.
fn page(cluster: &Cluster, hints: &Hints, colours: bool) -> String {
    let up = cluster.members.iter().filter(|member| member.status == "up").count();
    let count = cluster.members.len();
    let head = format!("cluster {}: {up} of {count} members up", or_dash(&cluster.cluster));
    let mut page = paragraph(&head, "");
    if let (partitions @ 1.., n) = (cluster.ring.partitions, cluster.ring.n) {
        let digest = or_dash(&cluster.ring.digest);
        let replicas = match has_several_datacenters(&cluster.members) {
            true => copies_in(&cluster.ring.datacenters),
            false => format!("replication factor {n}"),
        };
        let ring = format!("ring {digest}: {partitions} partitions, {replicas}");
        page.push_str(&paragraph(&ring, ""));
    }
    page.push('\n');
    page.push_str(&table(&cluster.members, colours));
    page.push('\n');
    for line in foot(cluster, hints) {
        page.push_str(&paragraph(&line, ""));
    }
    page
}

/// What the asked node does beside serving: a line for each kind of work, and what holds it up.
fn background_work(workers: &[Worker]) -> String {
    let mut lines = String::new();
    // Raising the generation is bookkeeping that never ends. It matters only if it is blocked.
    let is_routine = |worker: &Worker| worker.name == "generation" && worker.waits_for.is_none();
    for worker in workers.iter().filter(|worker| !is_routine(worker)) {
        let mut line = format!("{}: {}", or_dash(&worker.name), or_dash(&worker.doing));
        if let (Some(done), Some(all)) = (worker.done, worker.all) {
            line.push_str(&format!(
                ", {done} of {all} {} done",
                worker.of.as_deref().unwrap_or("-")
            ));
        }
        lines.push_str(&paragraph(&line, "    "));
        if let Some(reason) = &worker.waits_for {
            lines.push_str(&paragraph(&format!("  └ waits for {reason}"), "    "));
        }
    }
    lines
}

/// Describes the asked node itself, a sentence each.
fn foot(cluster: &Cluster, hints: &Hints) -> Vec<String> {
    let storage = &cluster.storage;
    let mut own = format!("node {}", or_dash(&cluster.node));
    if !cluster.version.is_empty() {
        own.push_str(&format!(", version {}", cluster.version));
    }
    if storage.keys > 0 || storage.log_segments > 0 {
        own.push_str(&format!(": {}", counted(storage.keys, "key")));
        for (what, bytes) in
            [("in memtables", storage.memtable_bytes), ("of commit log", storage.log_bytes)]
        {
            if bytes > 0 {
                own.push_str(&format!(", {} {what}", size(bytes)));
            }
        }
    }
    let mut foot = vec![own];
    if let Some(reason) = &storage.stalled {
        foot.push(format!("the commit log is stalled: {reason}"));
    }
    if let (unverified @ 1.., all) = (storage.unverified_partitions, storage.partitions) {
        foot.push(format!(
            "{unverified} of {all} partitions are unverified: reads of them count only the other \
             replicas until anti-entropy has verified this one"
        ));
    }
    foot.extend(cluster.transition.as_ref().map(transition));
    for owner in &hints.owners {
        let name = or_dash(&owner.owner);
        let name = match name.strip_prefix('@') {
            Some(datacenter) => format!("all of {datacenter}"),
            None => name.to_owned(),
        };
        let drain = owner.drain_s.map_or_else(String::new, |seconds| {
            format!(", {} to go", duration(Duration::from_secs_f64(seconds.clamp(0.0, 1e12))))
        });
        foot.push(format!(
            "keeps {} for {name}: {} ({}{drain})",
            counted(owner.count, "hint"),
            size(owner.bytes),
            or_dash(&owner.state),
        ));
    }
    foot
}

/// Says if the operator can end the transition on this node.
fn transition(status: &Transition) -> String {
    let quiet = duration(Duration::from_millis(status.quiet_ms));
    match &status.last_client {
        Some(client) => format!(
            "transition: {} came without https or an access token, the last one {quiet} ago from \
             {client}",
            counted(status.unready_requests, "request"),
        ),
        None => format!(
            "transition: since the start, {quiet} ago, all clients use https and access tokens"
        ),
    }
}

const COLUMNS: [&str; 8] =
    ["MEMBER", "STATUS", "SINCE", "RTT", "DATACENTER", "ZONE", "SHARE", "HTTP"];

/// The column that is left out if there is only one datacenter.
const DATACENTER: usize = 4;

/// Columns that become narrower when a line would be longer than [`WIDTH`], each with its smallest
/// width. An IPv4 address stays whole, since people copy it.
const SHRINKABLE: [(usize, usize); 4] = [(0, 8), (DATACENTER, 10), (5, 7), (7, 21)];

/// Spaces between two columns.
const GAP: usize = 2;

fn table(members: &[Member], colours: bool) -> String {
    let rows: Vec<[String; COLUMNS.len()]> = members.iter().map(row).collect();
    let mut widths = COLUMNS.map(str::len);
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    if !has_several_datacenters(members) {
        widths[DATACENTER] = 0;
    }
    fit(&mut widths);
    let shown = |row: &[String; COLUMNS.len()]| -> Vec<String> {
        let cells = row.iter().zip(widths).filter(|(_, width)| *width > 0);
        cells.map(|(cell, width)| cut(cell, width)).collect()
    };
    let head = COLUMNS.map(str::to_owned);
    let table = aligned(&[&head].into_iter().chain(&rows).map(shown).collect::<Vec<_>>());
    let mut lines = table.split_inclusive('\n');
    let mut out = lines.next().unwrap_or_default().to_owned();
    for (line, member) in lines.zip(members) {
        let status = or_dash(&member.status);
        let colour = match status {
            "up" => "32",
            "down" => "31",
            _ => "33",
        };
        // A name has no spaces, so this finds the second column.
        let coloured = format!("  \x1b[{colour}m{status}\x1b[0m");
        out += &if colours {
            line.replacen(&format!("  {status}"), &coloured, 1)
        } else {
            line.to_owned()
        };
        // The reasons of a status matter only if something is wrong.
        let why = Some(&member.reasons).filter(|why| status != "up" && !why.is_empty());
        for reason in why.into_iter().chain(member.link.iter().flat_map(|link| &link.error)) {
            out.push_str(&paragraph(&format!("  └ {reason}"), "    "));
        }
    }
    out
}

fn has_several_datacenters(members: &[Member]) -> bool {
    are_several(members.iter().map(|member| &member.datacenter))
}

/// Makes the widest columns narrower until a line fits. A column of width 0 is left out.
fn fit(widths: &mut [usize; COLUMNS.len()]) {
    let shown = widths.iter().filter(|width| **width > 0).count();
    while widths.iter().sum::<usize>() + GAP * (shown - 1) > WIDTH {
        let shrinkable = SHRINKABLE.into_iter().filter(|&(at, least)| widths[at] > least);
        let Some((widest, _)) = shrinkable.max_by_key(|&(at, _)| widths[at]) else { return };
        widths[widest] -= 1;
    }
}

/// Shortens `text` to `width` characters. It drops the middle, since names often differ at the end.
fn cut(text: &str, width: usize) -> String {
    let length = text.chars().count();
    if length <= width {
        return text.to_owned();
    }
    let kept = width.saturating_sub(1);
    let end = kept.div_ceil(2);
    let head: String = text.chars().take(kept - end).collect();
    let tail: String = text.chars().skip(length - end).collect();
    format!("{head}…{tail}")
}

/// Wraps `text` to lines of at most [`WIDTH`]. All but the first are indented.
fn paragraph(text: &str, indent: &str) -> String {
    let mut out = String::new();
    let mut length = 0;
    // A command between backticks stays on one line, so that it can be copied.
    let mut is_command = false;
    let ends_word = |letter: char| {
        is_command ^= letter == '`';
        letter == ' ' && !is_command
    };
    for word in text.split_inclusive(ends_word) {
        let room = word.trim_end().chars().count();
        if length > 0 && length + room > WIDTH {
            out.truncate(out.trim_end().len());
            out.push_str(&format!("\n{indent}"));
            length = indent.len();
        }
        out.push_str(word);
        length += word.chars().count();
    }
    out + "\n"
}

fn row(member: &Member) -> [String; COLUMNS.len()] {
    let share = member.share.map(|share| format!("{:.1} %", share * 100.0));
    [
        or_dash(&member.name).to_owned(),
        or_dash(&member.status).to_owned(),
        member.since_ms.map_or_else(|| "-".to_owned(), |ms| rough(Duration::from_millis(ms))),
        member
            .link
            .as_ref()
            .and_then(|link| link.rtt_ms)
            .map_or_else(|| "-".to_owned(), |ms| format!("{ms:.1} ms")),
        or_dash(&member.datacenter).to_owned(),
        or_dash(&member.zone).to_owned(),
        match member.vnodes == 0 && member.share.is_none_or(|share| share == 0.0) {
            true if !member.name.is_empty() => "proxy".to_owned(),
            true | false => share.unwrap_or_else(|| "-".to_owned()),
        },
        or_dash(&member.http).to_owned(),
    ]
}

/// Formats a number of things: "1 key", "2 keys".
pub(super) fn counted(number: u64, thing: &str) -> String {
    if number == 1 { format!("1 {thing}") } else { format!("{number} {thing}s") }
}

fn or_dash(text: &str) -> &str {
    if text.is_empty() { "-" } else { text }
}

/// Formats a duration in its two largest units.
pub(super) fn duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let days = seconds / 86_400;
    let hours = seconds / 3_600 % 24;
    let minutes = seconds / 60 % 60;
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, _) => format!("{minutes} min {} s", seconds % 60),
        (0, _, _) => format!("{hours} h {minutes} min"),
        _ => format!("{days} d {hours} h"),
    }
}

/// Formats a duration in its largest unit.
fn rough(length: Duration) -> String {
    let exact = duration(length);
    exact.split_inclusive(' ').take(2).collect::<String>().trim_end().to_owned()
}

/// Formats a size in the largest unit of which there is at least one.
pub(super) fn size(bytes: u64) -> String {
    let units = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut amount = bytes as f64 / 1024.0;
    let mut unit = 0;
    while amount >= 1024.0 && unit + 1 < units.len() {
        (amount, unit) = (amount / 1024.0, unit + 1);
    }
    format!("{amount:.1} {}", units[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_shows_a_dead_member() {
        let body = r#"{"cluster":"demo","node":"a","version":"0.1.0","extra":[1],
            "ring":{"partitions":1024,"n":3,"digest":"00c0ffee00c0ffee"},
            "members":[
              {"name":"a","id":"1","status":"up","zone":"default","vnodes":256,"share":0.3333,"rpc":"127.0.0.1:7001","http":"127.0.0.1:8001"},
              {"name":"long-name","status":"down","zone":"z","vnodes":256,"share":0.3333,"rpc":"127.0.0.1:7002","http":"127.0.0.1:8002","since_ms":93784000,"heartbeat_age_ms":93790000,"phi":300.0,"reasons":"silent for 26 h, no answer to pings, suspected by a and p","rtt_ms":null,"error":"connection refused"},
              {"name":"p","status":"up","zone":"z","vnodes":0,"share":0.0,"rpc":"[::1]:7003","http":"[::1]:8003","since_ms":61000,"heartbeat_age_ms":420,"phi":0.13,"reasons":"its heartbeat advances","rtt_ms":0.24}],
            "storage":{"keys":12,"memtable_bytes":3145728,"log_bytes":900}}"#;
        let cluster: Cluster = serde_json::from_str(body).unwrap();
        let hints = r#"{"owners":[{"owner":"long-name","count":3,"bytes":2048,"drain_s":61,"state":"waiting"}]}"#;
        let hints: Hints = serde_json::from_str(hints).unwrap();
        insta::assert_snapshot!(page(&cluster, &hints, false), @r"
        cluster demo: 2 of 3 members up
        ring 00c0ffee00c0ffee: 1024 partitions, replication factor 3

        MEMBER     STATUS  SINCE  RTT     ZONE     SHARE   HTTP
        a          up      -      -       default  33.3 %  127.0.0.1:8001
        long-name  down    1 d    -       z        33.3 %  127.0.0.1:8002
          └ silent for 26 h, no answer to pings, suspected by a and p
          └ connection refused
        p          up      1 min  0.2 ms  z        proxy   [::1]:8003

        node a, version 0.1.0: 12 keys, 3.0 MiB in memtables, 900 B of commit log
        keeps 3 hints for long-name: 2.0 KiB (waiting, 1 min 1 s to go)
        ");
        assert!(page(&cluster, &hints, true).contains("\x1b[31mdown\x1b[0m"));
    }

    #[test]
    fn datacenters_are_shown_if_there_are_several() {
        let body = r#"{"cluster":"demo","node":"e1",
            "ring":{"partitions":1024,"n":5,"digest":"00c0ffee","datacenters":{"east":3,"west":2}},
            "members":[
              {"name":"e1","status":"up","zone":"a","datacenter":"east","share":0.5,"http":"10.0.0.1:8001"},
              {"name":"w1","status":"up","zone":"a","datacenter":"west","share":0.5,"http":"10.1.0.1:8001"}]}"#;
        let hints = r#"{"owners":[{"owner":"@west","count":3,"bytes":2048,"state":"waiting"}]}"#;
        let (cluster, hints) = (serde_json::from_str(body), serde_json::from_str(hints));
        insta::assert_snapshot!(page(&cluster.unwrap(), &hints.unwrap(), false), @"
        cluster demo: 2 of 2 members up
        ring 00c0ffee: 1024 partitions, 3 copies in east, 2 in west

        MEMBER  STATUS  SINCE  RTT  DATACENTER  ZONE  SHARE   HTTP
        e1      up      -      -    east        a     50.0 %  10.0.0.1:8001
        w1      up      -      -    west        a     50.0 %  10.1.0.1:8001

        node e1
        keeps 3 hints for all of west: 2.0 KiB (waiting)
        ");
    }

    #[test]
    fn answer_with_missing_fields_is_shown() {
        let cluster: Cluster = serde_json::from_str(r#"{"members":[{}]}"#).unwrap();
        let hints = Hints::default();
        insta::assert_snapshot!(page(&cluster, &hints, false), @r#"
        cluster -: 0 of 1 members up

        MEMBER  STATUS  SINCE  RTT  ZONE  SHARE  HTTP
        -       -       -      -    -     -      -

        node -
        "#);
    }

    #[test]
    fn long_names_and_sentences_fit_the_width() {
        let body = r#"{"cluster":"demo","node":"a","ring":{"partitions":65536,"n":3,"digest":"00c0ffee00c0ffee"},
            "members":[
              {"name":"storage-node-of-the-shop-in-europe-01","status":"suspect","zone":"eu-central-1-availability-zone-b","vnodes":256,"share":1.0,"http":"ip-10-0-0-1.eu-central-1.compute.internal:8001","since_ms":86399000,"rtt_ms":1234.5,"reasons":"silent for 4.2 s, phi is 12.3 and the threshold 8.0, no answer to a ping, suspected by storage-node-02 and storage-node-03"},
              {"name":"storage-node-of-the-shop-in-europe-02","status":"up","zone":"eu-central-1-availability-zone-a","vnodes":0,"http":"10.0.0.2:8001"}],
            "storage":{"keys":1,"partitions":85,"unverified_partitions":12}}"#;
        let page = page(&serde_json::from_str(body).unwrap(), &Hints::default(), false);
        assert_eq!(page.lines().find(|line| line.chars().count() > WIDTH), None, "{page}");
        insta::assert_snapshot!(page, @r"
        cluster demo: 1 of 2 members up
        ring 00c0ffee00c0ffee: 65536 partitions, replication factor 3

        MEMBER      STATUS   SINCE  RTT        ZONE       SHARE    HTTP
        stor…pe-01  suspect  23 h   1234.5 ms  eu-c…ne-b  100.0 %  ip-10-0-0-…ernal:8001
          └ silent for 4.2 s, phi is 12.3 and the threshold 8.0, no answer to a ping,
            suspected by storage-node-02 and storage-node-03
        stor…pe-02  up       -      -          eu-c…ne-a  proxy    10.0.0.2:8001

        node a: 1 key
        12 of 85 partitions are unverified: reads of them count only the other replicas
        until anti-entropy has verified this one
        ");
    }

    #[test]
    fn page_shows_why_the_log_is_stalled() {
        let body = r#"{"storage":{"keys":1,"stalled":"/data/log-1: No space left on device"}}"#;
        let page = page(&serde_json::from_str(body).unwrap(), &Hints::default(), false);
        assert!(page.contains("commit log is stalled: /data/log-1: No space"), "{page}");
    }

    #[test]
    fn page_shows_the_number_of_unverified_partitions() {
        let page_of = |storage: &str| {
            let body = format!(r#"{{"storage":{{"keys":1,{storage}}}}}"#);
            page(&serde_json::from_str(&body).unwrap(), &Hints::default(), false)
        };
        let page = page_of(r#""partitions":85,"unverified_partitions":12"#);
        assert!(page.contains("12 of 85 partitions are unverified"), "{page}");
        assert!(!page_of(r#""partitions":85,"unverified_partitions":0"#).contains("unverified"));
    }

    #[test]
    fn page_shows_if_the_transition_can_end() {
        let page_of = |last_client: &str| {
            let transition = format!(
                r#"{{"unready_requests":12,"last_client":{last_client},"quiet_ms":61000}}"#
            );
            let body = format!(r#"{{"node":"a","transition":{transition}}}"#);
            let page = page(&serde_json::from_str(&body).unwrap(), &Hints::default(), false);
            page.split_once("node a\n").unwrap().1.to_owned()
        };
        insta::assert_snapshot!(page_of("\"10.0.0.7\"") + &page_of("null"), @r"
        transition: 12 requests came without https or an access token, the last one 1
        min 1 s ago from 10.0.0.7
        transition: since the start, 1 min 1 s ago, all clients use https and access
        tokens
        ");
    }

    #[test]
    fn background_work_says_what_it_waits_for() {
        let work = r#"{"workers":[
            {"name":"compaction","doing":"idle","done":null,"all":null},
            {"name":"generation","doing":"raises the generation of the data folder, which is 1"},
            {"name":"tombstones","doing":"removes deleted and expired keys","done":3,"all":12,"of":"keys",
             "waits_for":"n3, which is away: a key is removed only after every member said that it is not needed"}]}"#;
        let work: Work = serde_json::from_str(work).unwrap();
        insta::assert_snapshot!(background_work(&work.workers), @r"
        compaction: idle
        tombstones: removes deleted and expired keys, 3 of 12 keys done
          └ waits for n3, which is away: a key is removed only after every member said
            that it is not needed
        ");
    }

    #[test]
    fn durations_and_sizes_have_readable_units() {
        let of = |seconds| duration(Duration::from_secs(seconds));
        assert_eq!([of(0), of(59), of(60)], ["0 s", "59 s", "1 min 0 s"]);
        assert_eq!([of(3_600), of(86_399), of(90_000)], ["1 h 0 min", "23 h 59 min", "1 d 1 h"]);
        assert_eq!([size(1023), size(1024), size(u64::MAX)], ["1023 B", "1.0 KiB", "16384.0 PiB"]);
    }
}
