//! Plans and commits changes of the ring, and closes it when all replicas have moved.
//!
//! Any node may be asked. It plans from the ring that it has, and asks the voters. If a later ring
//! is there already, the operator gets to see that and plans again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rand::{Rng as _, RngExt as _};

pub use starling_api::change::Asked;

use super::objection::{Code, Objection, Remedy};
use super::{ANSWER_WITHIN, RingKeeper};
use crate::domain::catalog::Catalog;
use crate::domain::event;
use crate::domain::membership::{Health, MemberInfo, View};
use crate::domain::ring::admission;
use crate::domain::ring::planner::{self, Changes, Copies, Reason, Share};
use crate::domain::ring::proposal::{Proposal, Turn};
use crate::domain::ring::record::{TABLES_MAX, Voter};
use crate::domain::ring::vote::{Answer, Question};
use crate::domain::ring::{Member, NodeIndex, RingNumber, RingRecord};
use crate::rpc::message::catalog::AskVote;
use crate::rpc::message::ring::{GetMoves, Moves};
use crate::runtime::time::{self, Instant};
use crate::runtime::{mutant, rng};
use crate::service::cluster::calls;

/// Ballots that one commit tries.
const BALLOTS_MAX: u32 = 8;
/// Longest pause between two ballots.
const BALLOT_PAUSE_MS: u64 = 100;
/// The same while rivals propose over slow links. Several such pauses may follow each other.
const RIVAL_PAUSE_MAX_MS: u64 = 8_000;
/// Time for voters to get the ring that this node has. Ballots that they miss do not count.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);
/// Time between two looks whether all replicas have moved.
const CLOSE_EVERY: Duration = Duration::from_secs(1);
/// A record that a voter accepted this long ago is decided by the voter itself.
const UNDECIDED_MAX: Duration = Duration::from_secs(5);
/// Members that hold data and are called by all changes that name "all".
pub const ALL: &str = "all";

/// Why a change was not made. Unless the variant says otherwise, nothing changed.
#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    /// The plan is refused.
    #[error("{}", .0.iter().map(|one| one.text.as_str()).collect::<Vec<_>>().join("; "))]
    Refused(Vec<Objection>),
    /// Another change came first.
    #[error("the ring is number {0} by now: plan again")]
    Outdated(RingNumber),
    /// Too few voters answered. A voter may have accepted the change: then it is made later.
    #[error(
        "{reached} of {needed} required voters agreed: {}look at the ring before you try again",
        if missing.is_empty() { String::new() } else { format!("bring {} back, and ", missing.join(", ")) }
    )]
    NoMajority {
        /// Voters that must agree.
        needed: usize,
        /// Voters that answered.
        reached: usize,
        /// Names of the others.
        missing: Vec<String>,
    },
    /// This node's disk failed.
    #[error("the change is decided, and this node cannot write it down: {0}")]
    Disk(#[from] std::io::Error),
}

/// A planned change.
#[derive(Debug)]
pub struct Plan {
    /// Number of the ring that it changes.
    pub after: RingNumber,
    /// The next ring.
    pub record: RingRecord,
    /// What each node holds before and after it.
    pub shares: Vec<Share>,
    /// Copies of each key after it, by datacenter.
    pub copies: BTreeMap<String, u8>,
    /// Partitions of which all copies are given up.
    pub partitions_lost: u32,
    /// The nodes without which it is decided.
    absent: Vec<NodeIndex>,
}

impl RingKeeper {
    /// Plans a change of the present ring.
    ///
    /// # Errors
    /// [`CommitError::Refused`], with all reasons.
    pub fn plan(&self, asked: &Asked) -> Result<Plan, CommitError> {
        let view = self.view();
        let asked = &with_replacements(&view, asked);
        let present = view.ring().record();
        if !asked.without.is_empty() {
            return self.plan_era(asked);
        }
        let mut refused = Vec::new();
        let changes = self.changes(asked, present, &mut refused);
        let planned = planner::plan(present, &changes);
        let reasons = planned.as_ref().err().map(Vec::as_slice).unwrap_or_default();
        // A node that was never heard of is missing in the plan, which may be empty then.
        let is_all = refused.is_empty();
        let is_other = |reason: &&Reason| is_all || **reason != Reason::Nothing;
        for reason in reasons.iter().filter(is_other) {
            refused.push(objection(&view, asked, reason));
        }
        match planned {
            Ok(record) if refused.is_empty() => {
                let outcome = planner::outcome(&record);
                let shares = planner::shares(present, &outcome);
                let lost: Vec<&str> = asked.lost.iter().map(String::as_str).collect();
                Ok(Plan {
                    after: present.number,
                    record,
                    shares,
                    copies: outcome.copies_after(),
                    partitions_lost: planner::only_at(present, &lost)
                        * u32::from(!mutant("plan-hides-lost-partitions")),
                    absent: Vec::new(),
                })
            }
            Ok(_) | Err(_) => Err(CommitError::Refused(refused)),
        }
    }

    /// Plans a new era that admits the nodes which are there, and changes nothing else.
    fn plan_era(&self, asked: &Asked) -> Result<Plan, CommitError> {
        let view = self.view();
        let present = view.ring().record();
        let mut refused = Vec::new();
        if *asked != (Asked { without: asked.without.clone(), ..Asked::default() }) {
            let text = "--without goes alone: commit the other changes after it";
            refused.push(Code::WITHOUT_ALONE.because(text.to_owned()));
        }
        let awaited = self.awaited_members();
        if awaited.is_empty() {
            let text = "no node is missing, so admissions need no command: leave out --without";
            refused.push(Code::NODE_UP.because(text.to_owned()));
        }
        let is_there = |name: &&String| !awaited.contains(name) && self.gossip.live(name).is_some();
        for name in asked.without.iter().filter(is_there) {
            refused.push(Code::NODE_UP.because(format!("{name} is up: leave it out of --without")));
        }
        for name in awaited.iter().filter(|name| !asked.without.contains(name)) {
            let text = format!("{name} is unavailable: start it, or add it to --without");
            refused.push(Code::OTHER_NODE_DOWN.because(text));
        }
        let absent: Vec<NodeIndex> =
            asked.without.iter().filter_map(|name| view.ring().index_of(name)).collect();
        if present.storage_nodes().iter().all(|node| absent.contains(node)) {
            refused.push(objection(&view, asked, &Reason::NoVoter));
        }
        if !refused.is_empty() {
            return Err(CommitError::Refused(refused));
        }
        let mut record = admission::renewal(present, |name| self.directory_of(name));
        record.number.era += 1;
        let outcome = planner::outcome(&record);
        Ok(Plan {
            after: present.number,
            shares: planner::shares(present, &outcome),
            copies: outcome.copies_after(),
            record,
            partitions_lost: 0,
            absent,
        })
    }

    fn changes(
        &self,
        asked: &Asked,
        present: &RingRecord,
        refused: &mut Vec<Objection>,
    ) -> Changes {
        let heard = self.gossip.members_and_placeholders();
        let is_owner = |name: &str| present.owners().any(|owner| owner == name);
        let mut join = Vec::new();
        for name in &asked.join {
            if name == ALL {
                let spare = |info: &MemberInfo| info.vnodes > 0 && !is_owner(&info.name);
                let live = heard.iter().filter(|view| view.health == Health::Up);
                join.extend(live.filter(|view| spare(&view.info)).map(|view| member(&view.info)));
                continue;
            }
            match heard.iter().find(|view| *view.info.name == **name) {
                Some(view) if view.health == Health::Up => join.push(member(&view.info)),
                Some(view) => {
                    refused.push(
                        Code::NODE_DOWN
                            .because(format!("{name} is {}: start it first", view.health.word())),
                    );
                }
                None => refused.push(
                    Code::NODE_UNKNOWN
                        .because(format!("{name} was never heard of: start it with `seeds`")),
                ),
            }
        }
        // A node that holds nothing yet may leave while it is down: its data is still elsewhere.
        for name in asked.leave.iter().filter(|name| present.is_closed() && is_owner(name)) {
            let is_away = |view: &&View| {
                *view.info.name == **name
                    && matches!(view.health, Health::Down | Health::Stopped | Health::Unreachable)
            };
            if let Some(away) = heard.iter().find(is_away) {
                let word = if away.health == Health::Unreachable { "unreachable" } else { "down" };
                refused.push(Code::NODE_DOWN.because(format!(
                    "{name} is {word}, and cannot give its data away: start it, or start a new \
                     machine of this name"
                )));
            }
        }
        if !asked.remove.is_empty() {
            self.check_removal(&asked.remove, refused);
        }
        if !asked.lost.is_empty() {
            self.check_lost(&asked.lost, refused);
        }
        Changes {
            join,
            leave: asked.leave.clone(),
            remove: asked.remove.clone(),
            lost: asked.lost.clone(),
            weight: asked.weight.clone().into_iter().collect(),
            zone: asked.zone.clone().into_iter().collect(),
            copies: asked
                .copies
                .map(|count| Copies { datacenter: asked.datacenter.clone(), count }),
            fewer_zones: asked.fewer_zones,
        }
    }

    /// Removed nodes must be down, and all others must be there: what two nodes acked is lost if
    /// both are gone.
    fn check_removal(&self, removed: &[String], refused: &mut Vec<Objection>) {
        let view = self.view();
        for node in view.owners() {
            let name = view.name(node);
            let is_removed = removed.iter().any(|removed| removed == name);
            if is_removed && (view.peer(node).is_none() || view.is_up_or_suspect(node)) {
                refused.push(Code::NODE_UP.because(format!(
                    "{name} is up: use --leave. --remove is for machines that never come back"
                )));
            } else if !is_removed && !view.is_live(node) {
                refused.push(Code::OTHER_NODE_DOWN.because(format!(
                    "{name} is unavailable, and may have writes that only it and {} have: start it",
                    removed.join(", ")
                )));
            }
        }
    }

    /// Lost nodes must be down, and all other voters must be there: all of them have to agree.
    fn check_lost(&self, lost: &[String], refused: &mut Vec<Objection>) {
        let view = self.view();
        for voter in &view.ring().record().voters {
            let name = view.name(voter.node);
            let is_lost = lost.iter().any(|lost| lost == name);
            if is_lost && view.is_up_or_suspect(voter.node) && !view.is_up(voter.node) {
                event::SuspectNamedLost { at: voter.node }.note();
            }
            // A node that is left alone can only suspect the others: "down" takes two reporters.
            if is_lost && (view.is_live(voter.node) || view.is_up(voter.node)) {
                refused.push(
                    Code::NODE_UP.because(format!(
                        "{name} is up: --lost is for machines that never come back"
                    )),
                );
            } else if !is_lost && !view.is_live(voter.node) {
                refused.push(
                    Code::OTHER_NODE_DOWN
                        .because(format!("{name} is unavailable: start it, or add it to --lost")),
                );
            }
        }
    }

    /// Makes a planned change. Returns when a majority of the voters has agreed; data moves later.
    ///
    /// # Errors
    /// [`CommitError`].
    pub async fn commit(&self, plan: Plan) -> Result<(), CommitError> {
        match self.decide_without(plan.record, &plan.absent).await? {
            (_, true) => Ok(()),
            (other, false) => Err(CommitError::Outdated(other.number)),
        }
    }

    /// Has the voters decide the successor of the present ring, and takes it. Returns the record
    /// that was decided, and whether it is this one: another one may have come first.
    pub(super) async fn decide(
        &self,
        record: RingRecord,
    ) -> Result<(RingRecord, bool), CommitError> {
        self.decide_without(record, &[]).await
    }

    /// [`decide`](Self::decide) for a record that may begin an era without the `absent` nodes.
    async fn decide_without(
        &self,
        mut record: RingRecord,
        absent: &[NodeIndex],
    ) -> Result<(RingRecord, bool), CommitError> {
        let view = self.view();
        let present = view.ring().record();
        if record.catalog == present.catalog && mutant("ring-change-drops-the-catalog") {
            record.catalog = Catalog::default();
        }
        let after = present.number;
        if record.number.number != after.number + 1 || record.number.era < after.era {
            return Err(CommitError::Outdated(after));
        }
        let mut proposal = Proposal::new(present, record, absent);
        let era_voters = || {
            let directory = |name: &str| self.directory_of(name);
            self.may_begin_era().then(|| admission::present_voters(present, directory))
        };
        let mut dice = rng::fork("ballots");
        let began = time::now();
        let mut ballots = 0;
        while ballots < BALLOTS_MAX {
            let ballot_began = time::now();
            let mut longest_ms = BALLOT_PAUSE_MS;
            let mut turn = Turn::Ask(proposal.begin(dice.next_u64()));
            while let Turn::Ask(question) = turn {
                let answers = self.ask(&view, proposal.voters(), question).await;
                turn = proposal.take(answers, era_voters);
            }
            match turn {
                Turn::Decided(decided) => {
                    let round = u64::from(proposal.round());
                    event::RingDecided { ring: decided.number, round }.note();
                    event::VotesCounted { after, voters: proposal.voters().len() }.note();
                    let is_own = decided == *proposal.record();
                    self.adopt_as(decided.clone(), is_own).await?;
                    return Ok((decided, is_own));
                }
                Turn::Outdated(number) => return Err(CommitError::Outdated(number)),
                Turn::NoMajority => break,
                Turn::BeginsEra => {
                    tracing::warn!(
                        "most voters have new or old data directories: a new era begins"
                    );
                    event::EraBegun.note();
                    continue;
                }
                Turn::VoterIsBehind if time::now().since(began) < CATCH_UP_MAX => {}
                Turn::VoterIsBehind | Turn::Ask(_) => ballots += 1,
                Turn::Failed => {
                    ballots += 1;
                    // On slow links a ballot wins only if each rival pauses for longer than it
                    // takes. Each further failure suggests more rivals.
                    let took_ms = time::now().since(ballot_began).as_millis() as u64;
                    let room_ms = took_ms.saturating_mul(1 << ballots);
                    longest_ms = room_ms.clamp(BALLOT_PAUSE_MS, RIVAL_PAUSE_MAX_MS);
                }
            }
            // Two proposers that go on at once could stop each other for ever.
            let pause = Duration::from_millis(dice.random_range(1..=longest_ms));
            time::sleep(pause).await;
        }
        let missing = proposal.missing().iter().map(|node| view.name(*node).to_owned()).collect();
        let needed = proposal.needed();
        Err(CommitError::NoMajority { needed, reached: proposal.reached(), missing })
    }

    /// Asks all `voters` of the ring of `view`. Those that do not answer are missing in the result.
    pub(super) async fn ask(
        &self,
        view: &crate::service::cluster::View,
        voters: &[NodeIndex],
        question: Question,
    ) -> Vec<(NodeIndex, Answer)> {
        let request = &AskVote(question);
        let ask = |node| async move {
            if view.peer(node).is_none() {
                return self.vote(request.0.clone()).await.ok();
            }
            calls::call_member(view, node, 0, ANSWER_WITHIN, request).await.ok()
        };
        let responses = calls::all(voters.iter().map(|node| ask(*node)).collect()).await;
        let mut answers = Vec::new();
        for (node, response) in voters.iter().zip(responses) {
            if response == Some(Answer::NoVoter) {
                event::VoterLost.note();
            }
            answers.extend(response.map(|answer| (*node, answer)));
        }
        answers
    }

    /// Ends votes whose proposer went away, and closes the ring when all replicas have moved. The
    /// first live voter closes it for all. Never returns.
    pub(super) async fn close_rings(self: Arc<Self>) {
        let mut undecided: Option<(RingRecord, Instant)> = None;
        loop {
            time::sleep(CLOSE_EVERY).await;
            self.make_room_for_leaving().await;
            let accepted = self.accepted().await;
            undecided = match (accepted, undecided) {
                (Some(now), Some((before, since))) if now == before => Some((now, since)),
                (Some(now), _) => Some((now, time::now())),
                (None, _) => None,
            };
            if let Some((record, since)) = &undecided
                && time::now().since(*since) >= UNDECIDED_MAX
            {
                let ended = self.decide(record.clone()).await;
                tracing::debug!(is_decided = ended.is_ok(), "ended the vote of another node");
                continue;
            }
            if self.is_first_voter()
                && let Some(next) = self.next_step().await
            {
                match self.decide(next).await {
                    Ok((record, _)) if !record.is_closed() => {
                        event::ResizeStep {
                            ring: record.number,
                            slots: u64::from(record.read_slots().len()),
                        }
                        .note();
                        tracing::info!(number = %record.number, "the number of copies changes");
                    }
                    Ok((record, _)) => {
                        event::RingClosed { ring: record.number }.note();
                        tracing::info!(number = %record.number, "all data has moved");
                    }
                    Err(error) => tracing::debug!(%error, "cannot close the ring: trying again"),
                }
            }
        }
    }

    /// True if a proposal may begin a new era by itself. That outranks all rings that the voters
    /// have forgotten, so no member may have one: none is heard to, and none is away that could.
    /// An old directory does not know the nodes that joined later, so they get time to call.
    fn may_begin_era(&self) -> bool {
        let own = self.view().ring().number();
        let newest = self.gossip.newest_ring().filter(|(_, at)| self.gossip.live(at).is_some());
        self.gossip.has_listened()
            && self.awaited_members().is_empty()
            && newest.is_none_or(|(newest, _)| newest <= own)
            && !mutant("restored-voters-never-close-the-ring")
    }

    pub(crate) fn is_first_voter(&self) -> bool {
        let view = self.view();
        let voters = &view.ring().record().voters;
        let first = voters.iter().map(|voter| voter.node).find(|node| view.is_live(*node));
        first.is_some() && first == view.me()
    }

    /// The next record, if all replicas of the open ring are where they should be, and have what
    /// they should have.
    async fn next_step(&self) -> Option<RingRecord> {
        let view = self.view();
        let present = view.ring().record();
        if present.is_closed() {
            return None;
        }
        let owners: Vec<&str> = present.owners().collect();
        for (name, moves) in self.all_moves().await {
            let moves = moves?;
            let is_leaving = !owners.contains(&&*name);
            let has_hints = is_leaving && moves.hints > 0;
            // The last step to another N gives copies up. Those that stay must have every write.
            let is_missing = present.resize.is_some() && moves.unverified > 0;
            if is_missing && !present.is_filling() {
                event::LastResizeStepWaits.note();
            }
            if moves.ring != present.number
                || moves.to_receive + moves.to_give > 0
                || has_hints
                || is_missing
            {
                return None;
            }
        }
        let voters = owners.iter().map(|name| {
            Some(Voter {
                node: view.ring().index_of(name)?,
                folder: Some(self.directory_of(name)?),
            })
        });
        Some(planner::next_step(present, voters.collect::<Option<_>>()?))
    }

    /// What moves at each storage node, by name. `None`: it does not answer.
    pub(crate) async fn all_moves(&self) -> Vec<(String, Option<Moves>)> {
        let view = &self.view();
        let ask = |node| async move {
            let moves = match view.peer(node) {
                None => Some(self.moves()),
                Some(_) => calls::call_member(view, node, 0, ANSWER_WITHIN, &GetMoves).await.ok(),
            };
            (view.name(node).to_owned(), moves)
        };
        if mutant("owners-share-one-deadline") {
            let (deadline, mut all) = (time::now() + ANSWER_WITHIN, Vec::new());
            for node in view.owners() {
                let (name, moves) = ask(node).await;
                all.push((name, moves.filter(|_| time::now() < deadline)));
            }
            return all;
        }
        calls::all(view.owners().into_iter().map(ask).collect()).await
    }
}

/// The objection for `reason`. It advises nothing that needs a node which is away.
fn objection(view: &crate::service::cluster::View, asked: &Asked, reason: &Reason) -> Objection {
    let is_gone = |name: &&str| asked.remove.iter().chain(&asked.lost).any(|gone| gone == name);
    let away = view.owners().into_iter().filter(|node| !view.is_live(*node));
    let away: Vec<&str> = away.map(|node| view.name(node)).filter(|name| !is_gone(name)).collect();
    let has_gone = !(asked.remove.is_empty() && asked.lost.is_empty());
    let is_moving = *reason == Reason::Moving;
    let present = view.ring().record();
    let has_room = present.resize.is_none() && present.tables.len() < TABLES_MAX;
    let lacks_a_node = is_moving && has_room && !asked.leave.is_empty() && asked.copies.is_none();
    let code = Code::of(reason);
    if let (Reason::TooFewOwners { owners, copies }, true) = (reason, has_gone) {
        code.because(format!(
            "{owners} nodes would be left for {copies} copies: start {} more, on any machine, and \
             add --join. You can ask for fewer --copies afterwards",
            copies - owners
        ))
    } else if is_moving && !away.is_empty() && !mutant("advice-is-to-wait-for-the-dead") {
        let text = format!(
            "data of earlier changes cannot move without {0}: start it, or commit --remove {0}",
            away.join(",")
        );
        let nodes = away.into_iter().map(str::to_owned).collect();
        code.because(text).with(Remedy::Remove { nodes })
    } else if is_moving && has_gone && asked.copies.is_none() {
        let text = "data of earlier changes still moves, and no node is free to take over: start a \
                    new node and add --join, and leave other changes for later";
        code.because(text.to_owned()).with(Remedy::Join)
    } else if lacks_a_node && !mutant("advice-is-to-wait-for-a-full-disk") {
        let text = "data of earlier changes still moves, and no node is free to take over: wait \
                    until `starling cluster watch` ends. If a full disk holds it up, make room, or \
                    start a new node and add --join";
        code.because(text.to_owned()).with(Remedy::Join)
    } else {
        code.because(reason.to_string())
    }
}

/// Lets new nodes join in place of old ones, which leave if they can.
fn with_replacements(view: &crate::service::cluster::View, asked: &Asked) -> Asked {
    let mut asked = asked.clone();
    for (old, new) in std::mem::take(&mut asked.replace) {
        let is_away = view.ring().index_of(&old).is_some_and(|node| !view.is_live(node));
        let gone = if is_away { &mut asked.remove } else { &mut asked.leave };
        if !mutant("replace-keeps-the-old-node") {
            gone.push(old);
        }
        asked.join.push(new);
    }
    asked
}

fn member(info: &MemberInfo) -> Member {
    Member {
        name: info.name.to_string(),
        zone: info.zone.to_string(),
        datacenter: info.datacenter.to_string(),
        vnodes: info.vnodes,
    }
}
