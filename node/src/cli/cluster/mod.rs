//! `starling cluster`: changes which nodes hold the data, while the cluster serves.
//!
//! ```text
//! plan ──▶ commit ──▶ watch        what would move ─ a majority agrees ─ data moves
//! ```
//!
//! A plan changes nothing. It prints the command that commits exactly this plan. If another change
//! came first, that command is refused. `commit` without `--after` and `--digest` does all three.

mod plan;
mod watch;

use std::str::FromStr;
use std::time::Duration;

use axum::http::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use starling_api::change::{Commit, Committed};

use self::plan::Plan;
use super::node_url::{NodeUrl, ask, failure};
use super::{Exit, Failure, block_on, note, print, print_bytes};
use crate::client::{Request, Response};
use crate::domain::key::Printable;
use crate::service::ring::commit::Asked;

/// Time for an answer. A vote may take several rounds, and a node that is away delays each.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Address of the node that is asked by default.
const DEFAULT_NODE: &str = "http://127.0.0.1:8001";

/// Arguments of `starling cluster`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Show what a ring change would move (a dry run)
    Plan(PlanArgs),
    /// Commit a ring change, and show the progress of rebalancing
    Commit(CommitArgs),
    /// Show the progress of rebalancing until it ends
    Watch(WatchArgs),
    /// Decommission a node: move its data to the others
    Leave(LeaveArgs),
    /// Check whether a node can stop without failing requests. Exit code 0: yes, 1: no
    MayStop(MayStopArgs),
}

#[derive(Debug, clap::Args)]
struct PlanArgs {
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    at: At,
    /// Print the node's JSON response
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
struct CommitArgs {
    #[command(flatten)]
    change: ChangeArgs,
    /// Number of the ring that was planned on. `plan` prints it
    #[arg(long, value_name = "NUMBER", requires = "digest")]
    after: Option<u64>,
    /// Digest of the plan. `plan` prints it
    #[arg(long, value_name = "DIGEST", requires = "after")]
    digest: Option<String>,
    /// Return as soon as the change is decided. Rebalancing goes on
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    at: At,
}

#[derive(Debug, clap::Args)]
struct WatchArgs {
    #[command(flatten)]
    at: At,
    /// Print the node's JSON responses, one a line
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
struct LeaveArgs {
    /// Name of the node that leaves
    #[arg(value_name = "NAME", required_unless_present = "own")]
    name: Option<String>,
    /// The node at --node leaves
    #[arg(long = "self", conflicts_with = "name")]
    own: bool,
    /// Return when the node holds nothing any more
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    at: At,
}

#[derive(Debug, clap::Args)]
struct MayStopArgs {
    /// Name of the node
    name: String,
    #[command(flatten)]
    at: At,
    /// Print the node's JSON response
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
struct At {
    /// URL of any node
    #[arg(long, value_name = "URL", default_value = DEFAULT_NODE)]
    node: NodeUrl,
}

/// What to change. Names are separated by commas, or the argument is repeated.
#[derive(Debug, clap::Args)]
struct ChangeArgs {
    /// Nodes that are to hold data. "all": every running node that holds none
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    join: Vec<String>,
    /// Nodes to decommission. They move their data to the others
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    leave: Vec<String>,
    /// Nodes whose machines are gone for good. The others rebuild their replicas
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    remove: Vec<String>,
    /// Nodes that are gone for good together with the majority, or with the only copies of keys.
    /// What only they held is lost
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    lost: Vec<String>,
    /// Nodes that are missing while others wait to be admitted. They stay members. Ring changes
    /// that only they know are lost
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    without: Vec<String>,
    /// A new node in place of an old one, such as n2=n7. An old one that is up gives its data away
    #[arg(long, value_name = "OLD=NEW", value_delimiter = ',')]
    replace: Vec<Setting<String>>,
    /// Weight of a node, such as n3=512. With twice the weight it holds twice the data
    #[arg(long, value_name = "NAME=NUMBER", value_delimiter = ',')]
    weight: Vec<Setting<u32>>,
    /// Zone of a node, such as n3=b. Replicas of a key go to different zones
    #[arg(long, value_name = "NAME=ZONE", value_delimiter = ',')]
    zone: Vec<Setting<String>>,
    /// The new replication factor, such as 3, or west=3 if there are several datacenters.
    /// west=0 removes that datacenter. Nodes may join together with it
    #[arg(long, value_name = "NUMBER")]
    copies: Option<Copies>,
    /// Allow replicas to span fewer zones than now
    #[arg(long)]
    fewer_zones: bool,
}

impl ChangeArgs {
    fn asked(&self) -> Asked {
        let weight = self.weight.iter().map(|set| (set.name.clone(), set.value));
        let replace = self.replace.iter().map(|set| (set.name.clone(), set.value.clone()));
        let zone = self.zone.iter().map(|set| (set.name.clone(), set.value.clone()));
        Asked {
            join: self.join.clone(),
            leave: self.leave.clone(),
            remove: self.remove.clone(),
            lost: self.lost.clone(),
            without: self.without.clone(),
            replace: replace.collect(),
            weight: weight.collect(),
            zone: zone.collect(),
            copies: self.copies.as_ref().map(|copies| copies.count),
            datacenter: self.copies.as_ref().and_then(|copies| copies.datacenter.clone()),
            fewer_zones: self.fewer_zones,
        }
    }
}

/// Copies of each key, such as `3`, or `west=3` for one datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Copies {
    datacenter: Option<String>,
    count: u8,
}

impl FromStr for Copies {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (datacenter, count) = match text.split_once('=') {
            None => (None, text),
            Some((name, count)) => (Some(name.to_owned()), count),
        };
        let count = count.parse().map_err(|_| "allowed: a number, or DATACENTER=NUMBER")?;
        Ok(Self { datacenter, count })
    }
}

/// A new value for one node, such as `n3=512`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Setting<T> {
    name: String,
    value: T,
}

impl<T: FromStr> FromStr for Setting<T> {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wrong = "allowed: NAME=VALUE, such as n3=512 for a weight";
        let (name, value) = text.split_once('=').ok_or(wrong)?;
        let value = value.parse().map_err(|_| wrong)?;
        Ok(Setting { name: name.to_owned(), value })
    }
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    block_on(async {
        match &args.command {
            Command::Plan(args) => show_plan(args).await,
            Command::Commit(args) => commit(args).await,
            Command::Watch(args) => watch::follow(&args.at.node, args.json).await,
            Command::Leave(args) => leave(args).await,
            Command::MayStop(args) => may_stop(args).await,
        }
    })
}

async fn show_plan(args: &PlanArgs) -> Result<Exit, Failure> {
    let node = &args.at.node;
    let asked = args.change.asked();
    let answer = ask_for_plan(node, &asked).await?;
    if args.json {
        print_answer(&answer)?;
        return check_planned(&answer).map(|()| Exit::Ok);
    }
    check_planned(&answer)?;
    let plan: Plan = read(node, &answer)?;
    print(&plan::page(&plan, &asked))?;
    print(&format!("to do it: {}\n", plan::command(&plan, &asked, node)))?;
    Ok(Exit::Ok)
}

async fn commit(args: &CommitArgs) -> Result<Exit, Failure> {
    let node = &args.at.node;
    let asked = args.change.asked();
    match (args.after, &args.digest) {
        (Some(after), Some(digest)) => commit_plan(node, &asked, after, digest).await?,
        _ => change(node, &asked).await?,
    }
    // `--without` moves no data, and an open change cannot end while its nodes are missing.
    if args.no_wait || !asked.without.is_empty() {
        return Ok(Exit::Ok);
    }
    watch::follow(node, false).await
}

/// Plans a change, prints the plan and commits it. Rebalancing goes on.
///
/// # Errors
/// The change is refused, or too few nodes answer.
pub(super) async fn change(node: &NodeUrl, asked: &Asked) -> Result<(), Failure> {
    let answer = ask_for_plan(node, asked).await?;
    check_planned(&answer)?;
    let plan: Plan = read(node, &answer)?;
    print(&plan::page(&plan, asked))?;
    commit_plan(node, asked, plan.after, &plan.digest).await
}

/// Waits until all data has moved, and shows the progress.
///
/// # Errors
/// The node does not answer for a while.
pub(super) async fn follow(node: &NodeUrl) -> Result<Exit, Failure> {
    watch::follow(node, false).await
}

async fn ask_for_plan(node: &NodeUrl, asked: &Asked) -> Result<Response, Failure> {
    ask(node, post("/v1/cluster/plan", &json!(asked)), TIMEOUT).await
}

fn check_planned(answer: &Response) -> Result<(), Failure> {
    if answer.status != 200 {
        return Err(refusal("cannot plan this change", answer));
    }
    Ok(())
}

async fn commit_plan(
    node: &NodeUrl,
    asked: &Asked,
    after: u64,
    digest: &str,
) -> Result<(), Failure> {
    let body = json!(Commit { after, digest: digest.to_owned(), change: asked });
    let answer = ask(node, post("/v1/cluster/commit", &body), TIMEOUT).await?;
    if answer.status != 200 {
        return Err(refusal("cannot make this change", &answer));
    }
    let Committed { ring } = read(node, &answer)?;
    print(&format!("committed: the cluster has ring {ring} now\n"))
}

async fn leave(args: &LeaveArgs) -> Result<Exit, Failure> {
    let node = &args.at.node;
    let members: Members = get(node, "/v1/cluster").await?;
    let name = args.name.clone().unwrap_or(members.node);
    give_away(node, &name).await?;
    if args.wait { watch::follow(node, false).await } else { Ok(Exit::Ok) }
}

/// Has the node called `name` leave, unless it does already or holds nothing. So a script may
/// repeat the command.
///
/// # Errors
/// There is no such node, or the change is refused.
pub(super) async fn give_away(node: &NodeUrl, name: &str) -> Result<(), Failure> {
    let members: Members = get(node, "/v1/cluster").await?;
    if members.node == name {
        // An older node has no such route.
        let answer = ask(node, Request::new(Method::POST, "/v1/cluster/stay-out"), TIMEOUT).await?;
        if ![204, 404].contains(&answer.status) {
            return Err(refusal("cannot leave", &answer));
        }
    }
    let now: watch::Change = get(node, "/v1/cluster/change").await?;
    let is_known = members.members.iter().any(|member| member.name == name);
    match now.nodes.iter().find(|moving| moving.name == name) {
        Some(moving) if moving.leaves => print(&format!("{name} is leaving already\n")),
        None if is_known => print(&format!("{name} holds no data\n")),
        _ => {
            let asked = Asked { leave: vec![name.to_owned()], ..Asked::default() };
            change(node, &asked).await
        }
    }
}

async fn may_stop(args: &MayStopArgs) -> Result<Exit, Failure> {
    let (node, name) = (&args.at.node, &args.name);
    let path = format!("/v1/cluster/may-stop/{name}");
    let answer = ask(node, Request::get(path), TIMEOUT).await?;
    if answer.status != 200 {
        let failed = failure("cannot say whether it may stop", &answer);
        // 1 would mean that it must not stop.
        let exit = if failed.exit == Exit::NotFound { Exit::Usage } else { failed.exit };
        return Err(Failure { exit, ..failed });
    }
    let verdict: MayStop = read(node, &answer)?;
    let exit = if verdict.may_stop { Exit::Ok } else { Exit::MUST_RUN };
    if args.json {
        print_answer(&answer)?;
    } else if verdict.may_stop {
        print(&format!("{name} may stop: the other nodes are enough for all requests\n"))?;
    } else {
        print(&format!("{name} must not stop now:\n{}", lines(&verdict.reasons)))?;
    }
    Ok(exit)
}

/// Answer to `GET /v1/cluster`, as far as it is needed here.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Members {
    node: String,
    members: Vec<Member>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Member {
    name: String,
}

/// Answer to `GET /v1/cluster/may-stop/{name}`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct MayStop {
    may_stop: bool,
    reasons: Vec<String>,
}

/// Problem of an answer that refuses a change.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Refused {
    #[serde(rename = "type")]
    kind: String,
    reasons: Vec<String>,
    /// One for each reason.
    codes: Vec<String>,
}

/// The failure of a change that was not made, with a line for each reason.
fn refusal(doing: &str, answer: &Response) -> Failure {
    let Refused { kind, mut reasons, codes } =
        serde_json::from_slice(&answer.body).unwrap_or_default();
    for (reason, code) in reasons.iter_mut().zip(codes) {
        *reason += &format!(" [{}]", Printable(&code));
    }
    if !reasons.is_empty() {
        return Failure::usage(format!("{doing}:\n{}", lines(&reasons).trim_end()));
    }
    let mut failed = failure(doing, answer);
    if !kind.is_empty() {
        let line_end = failed.message.find('\n').unwrap_or(failed.message.len());
        failed.message.insert_str(line_end, &format!(" [{}]", Printable(&kind)));
    }
    // A node without this path is too old.
    let exit = if failed.exit == Exit::NotFound { Exit::Usage } else { failed.exit };
    Failure { exit, ..failed }
}

fn lines(reasons: &[String]) -> String {
    reasons.iter().map(|reason| format!("  {reason}\n")).collect()
}

fn post(path: &str, body: &Value) -> Request {
    Request { body: body.to_string().into(), ..Request::new(Method::POST, path) }
}

async fn get<T: DeserializeOwned>(node: &NodeUrl, path: &str) -> Result<T, Failure> {
    let answer = ask(node, Request::get(path), TIMEOUT).await?;
    if answer.status != 200 {
        return Err(refusal(&format!("cannot ask {node}"), &answer));
    }
    read(node, &answer)
}

fn read<T: DeserializeOwned>(node: &NodeUrl, answer: &Response) -> Result<T, Failure> {
    serde_json::from_slice(&answer.body)
        .map_err(|error| Failure::unavailable(format!("unexpected answer of {node}: {error}")))
}

fn print_answer(answer: &Response) -> Result<Exit, Failure> {
    print_bytes(&[answer.body.trim_ascii_end(), b"\n"].concat())?;
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        change: ChangeArgs,
    }

    fn asked(line: &str) -> Asked {
        Line::try_parse_from(line.split(' ')).unwrap().change.asked()
    }

    #[test]
    fn names_are_repeated_or_separated_by_commas() {
        let both = asked("plan --join n4,n5 --leave n1 --weight n2=512,n3=1 --zone n3=b");
        assert_eq!(
            both,
            asked("plan --join n4 --join n5 --leave n1 --weight n2=512 --weight n3=1 --zone n3=b")
        );
        assert_eq!(both.join, ["n4", "n5"]);
        assert_eq!(both.weight, BTreeMap::from([("n2".to_owned(), 512), ("n3".to_owned(), 1)]));
        assert!("n3".parse::<Setting<u32>>().is_err());
        assert!("n3=b".parse::<Setting<u32>>().is_err());
    }

    #[test]
    fn refusal_has_a_line_for_each_reason() {
        let answer = |status, body: &'static str| Response {
            status,
            context: None,
            expires_at: None,
            retry_after: None,
            content_type: None,
            body: Bytes::from_static(body.as_bytes()),
        };
        let refused = refusal("cannot plan", &answer(409, r#"{"reasons":["one","two"]}"#));
        assert_eq!(refused, Failure::usage("cannot plan:\n  one\n  two"));
        let typed = refusal("no", &answer(409, r#"{"type":"plan-outdated","detail":"late"}"#));
        assert_eq!(typed.message, "no: late [plan-outdated]");
        let outdated = refusal("cannot plan", &answer(409, r#"{"detail":"plan again"}"#));
        let message = "cannot plan: plan again".to_owned();
        assert_eq!(outdated, Failure { exit: Exit::Conflict, message });
    }
}
