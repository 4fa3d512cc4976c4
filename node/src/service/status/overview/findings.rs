//! Finds out what is wrong with a cluster, and says it in words: the worst first.
//!
//! Each finding says what is wrong, for how long if that is known, and what to do. The first one is
//! the sentence that operators see before anything else. Without findings all is well.

use std::time::Duration;

use super::{Node, Quorums, State};
use crate::domain::membership::Health;
use crate::runtime::mutant;
use crate::service::base::worker::listed;
use crate::service::ring::condition::OVERDUE;

/// How long data of a changing ring may not move before that is a finding.
const STANDS_STILL: Duration = Duration::from_secs(60);

/// How old the hints for a whole datacenter may be. Their rate on the WAN is limited.
const REMOTE_HINTS_OLD: Duration = Duration::from_secs(60);

/// How long one node may not hear another one before that is a finding. Nodes hear of a restart one
/// after the other.
const UNHEARD_FOR: Duration = Duration::from_secs(10);

/// Something that is wrong, or that may become so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// What is wrong: a clause without a full stop.
    pub what: String,
    /// How long it has been so; `None`: unknown.
    pub since: Option<Duration>,
    /// What to do: sentences.
    pub todo: String,
}

/// All that is wrong in `state`, the worst first.
pub(super) fn findings(state: &State) -> Vec<Finding> {
    let mut all = Vec::new();
    all.extend(too_few_copies(state));
    all.extend(logs_that_take_no_writes(state));
    all.extend(away(state));
    all.extend(unheard(state));
    all.extend(standing_change(state));
    all.extend(old_hints(state));
    all.extend(unverified(state));
    all
}

/// The nodes that should hold data and do not answer.
fn away_owners(state: &State) -> Vec<&Node> {
    state.nodes.iter().filter(|node| node.holds_data && node.is_away()).collect()
}

fn names(nodes: &[&Node]) -> String {
    listed(&nodes.iter().map(|node| &*node.name).collect::<Vec<_>>())
}

fn longest(nodes: &[&Node]) -> Option<Duration> {
    nodes.iter().filter_map(|node| node.since).max()
}

fn too_few_copies(state: &State) -> Option<Finding> {
    let Quorums { partitions, short, .. } = state.quorums;
    let away = away_owners(state);
    let verb = if away.len() == 1 { "does" } else { "do" };
    (short > 0).then(|| Finding {
        what: format!("Some keys have lost their quorum, since {} {verb} not answer", names(&away)),
        since: longest(&away),
        todo: format!(
            "Start the nodes that are down. Until then reads in {short} of {partitions} partitions \
             may fail, or miss writes."
        ),
    })
}

fn logs_that_take_no_writes(state: &State) -> Vec<Finding> {
    let stalled = state.nodes.iter().filter_map(|node| {
        let reason = node.report()?.log_stalled.as_ref()?;
        Some(Finding {
            what: format!("{} takes no writes: {reason}", node.name),
            since: None,
            todo:
                "Make room on its disk, or repair or replace it. The node tries again by itself, and \
                   others keep its writes meanwhile."
                    .to_owned(),
        })
    });
    stalled.collect()
}

fn away(state: &State) -> Option<Finding> {
    let Quorums { short, at_limit, .. } = state.quorums;
    let away = away_owners(state);
    // Then the first finding names them.
    if short > 0 {
        return None;
    }
    let what = match away[..] {
        [] => return None,
        [one] => match one.health {
            Health::Down => format!("{} is down", one.name),
            Health::Stopped => format!("{} was stopped", one.name),
            Health::Unknown => format!("{} was never heard of", one.name),
            Health::Up | Health::Suspect | Health::Unreachable => {
                format!("{} does not answer", one.name)
            }
        },
        _ => format!("{} do not answer", names(&away)),
    };
    let risk = if at_limit > 0 { ", and some keys cannot lose another node" } else { "" };
    Some(Finding {
        what: what + risk,
        since: longest(&away),
        todo: format!(
            "Start {} again. The others keep what it misses. If its machine is dead for good, \
             `starling cluster plan --remove {}` shows how they take over.",
            if away.len() == 1 { "it" } else { "them" },
            away.iter().map(|node| &*node.name).collect::<Vec<_>>().join(","),
        ),
    })
}

/// Links that fail in one direction, or between two nodes only.
fn unheard(state: &State) -> Vec<Finding> {
    let there = state.nodes.iter().filter(|node| !node.is_away());
    let find = |node: &Node| {
        let doubting: Vec<(&Node, Duration)> = state
            .nodes
            .iter()
            .filter_map(|other| {
                let doubt = other.report()?.doubts.get(&*node.name)?;
                Some((other, Duration::from_millis(doubt.for_ms)))
            })
            .filter(|(_, length)| *length >= UNHEARD_FOR)
            .collect();
        let since = doubting.iter().map(|(_, length)| *length).max()?;
        let doubting: Vec<&Node> = doubting.into_iter().map(|(node, _)| node).collect();
        let verb = if doubting.len() == 1 { "does" } else { "do" };
        Some(Finding {
            what: format!("{} {verb} not hear {}, which is up", names(&doubting), node.name),
            since: Some(since),
            todo: "Look at the network between them, UDP included.".to_owned(),
        })
    };
    there.filter_map(find).collect()
}

fn standing_change(state: &State) -> Option<Finding> {
    (state.ring.is_open && state.ring.still_for >= STANDS_STILL).then(|| Finding {
        what: "Rebalancing has stalled".to_owned(),
        since: Some(state.ring.still_for),
        todo: "`starling cluster watch` shows which node it waits for.".to_owned(),
    })
}

fn old_hints(state: &State) -> Vec<Finding> {
    // The owner of a hint is a member, or a whole datacenter.
    let is_up = |owner: &str| {
        let is_owner = |node: &&Node| match owner.strip_prefix('@') {
            Some(datacenter) => node.holds_data && *node.datacenter == *datacenter,
            None => *node.name == *owner,
        };
        state.nodes.iter().filter(is_owner).any(|node| !node.is_away())
    };
    let mut found = Vec::new();
    for node in &state.nodes {
        for kept in node.report().map(|report| &report.hints[..]).unwrap_or_default() {
            let age = Duration::from_millis(kept.oldest_ms);
            let limit = if kept.owner.starts_with('@') { REMOTE_HINTS_OLD } else { OVERDUE };
            if age < limit || !is_up(&kept.owner) || mutant("status-ignores-backlogs") {
                continue;
            }
            let owner = kept.owner.trim_start_matches('@');
            found.push(Finding {
                what: format!("Writes for {owner} still wait on {}, though it is up", node.name),
                since: Some(age),
                todo: format!(
                    "After an outage this ends by itself. `starling status` with the address of {} \
                     shows the progress. If there is none, check the MTU between them.",
                    node.name
                ),
            });
        }
    }
    found
}

fn unverified(state: &State) -> Vec<Finding> {
    let comparing = state.nodes.iter().filter_map(|node| {
        let report = node.report().filter(|report| report.unverified > 0)?;
        // Nothing can be compared, so only damage keeps a partition unverified for long.
        if state.ring.copies == 1 {
            return Some(Finding {
                what: format!("{} has lost data, or has not verified it yet", node.name),
                since: None,
                todo: format!(
                    "Reads may fail in {} of {} partitions. If that lasts, a table is damaged: \
                     restore a snapshot, or accept the loss with `starling quarantine acknowledge` \
                     and the address of {}.",
                    report.unverified, report.held, node.name
                ),
            });
        }
        Some(Finding {
            what: format!("{} compares its data with the other copies", node.name),
            since: None,
            todo: format!(
                "{} of {} partitions are left, and count in no read until then. It ends by itself: \
                 stop no other node meanwhile.",
                report.unverified, report.held
            ),
        })
    });
    comparing.collect()
}

#[cfg(test)]
mod tests {
    use super::super::{Answer, RingState};
    use super::*;
    use crate::service::repair::hints::KeptHints;
    use crate::service::status::overview::report::{Doubt, Report};

    const HOUR: Duration = Duration::from_secs(3600);

    fn well() -> State {
        let node = |name: &str| Node {
            name: name.into(),
            holds_data: true,
            health: Health::Up,
            since: Some(HOUR),
            answer: Answer::Report(Box::default()),
            ..Node::default()
        };
        State {
            nodes: ["n1", "n2", "n3"].map(node).to_vec(),
            ring: RingState::default(),
            quorums: Quorums { partitions: 64, ..Quorums::default() },
        }
    }

    fn report(state: &mut State, at: usize) -> &mut Report {
        let Answer::Report(report) = &mut state.nodes[at].answer else { panic!("no report") };
        report
    }

    fn lose(state: &mut State, at: usize, health: Health) {
        let node = &mut state.nodes[at];
        (node.answer, node.health) = (Answer::None, health);
        node.since = Some(Duration::from_secs(12));
    }

    /// What is wrong, the worst first.
    fn told(state: &State) -> Vec<String> {
        findings(state).into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn all_is_well_without_findings() {
        let mut state = well();
        assert_eq!(told(&state), Vec::<String>::new());
        // These need no operator: data moves, hints are young, a node has just restarted.
        state.ring.is_open = true;
        let hints = KeptHints { owner: "n2".to_owned(), count: 1, oldest_ms: 1_000 };
        report(&mut state, 0).hints.push(hints);
        let doubt = Doubt { health: "down".to_owned(), for_ms: 900 };
        report(&mut state, 0).doubts.insert("n2".to_owned(), doubt);
        lose(&mut state, 2, Health::Stopped);
        state.nodes[2].holds_data = false;
        assert_eq!(told(&state), Vec::<String>::new());
    }

    #[test]
    fn node_that_is_away_is_named_with_the_risk() {
        for (health, expected) in [
            (Health::Up, "n3 does not answer"),
            (Health::Down, "n3 is down"),
            (Health::Stopped, "n3 was stopped"),
        ] {
            let mut state = well();
            lose(&mut state, 2, health);
            assert_eq!(told(&state), [expected]);
            state.quorums.at_limit = 64;
            let found = findings(&state).remove(0);
            assert_eq!(found.what, format!("{expected}, and some keys cannot lose another node"));
            assert_eq!(found.since, Some(Duration::from_secs(12)));
            assert!(found.todo.contains("--remove n3"), "{}", found.todo);
        }
    }

    #[test]
    fn worst_finding_comes_first() {
        let mut state = well();
        report(&mut state, 0).unverified = 3;
        let old = KeptHints { owner: "n2".to_owned(), count: 1, oldest_ms: 3_600_000 };
        report(&mut state, 0).hints.push(old);
        state.ring = RingState { is_open: true, still_for: HOUR, ..RingState::default() };
        let doubt = Doubt { health: "suspect".to_owned(), for_ms: 60_000 };
        report(&mut state, 0).doubts.insert("n2".to_owned(), doubt);
        lose(&mut state, 2, Health::Down);
        report(&mut state, 1).log_stalled = Some("No space left on device".to_owned());
        insta::assert_snapshot!(told(&state).join("\n"), @r"
        n2 takes no writes: No space left on device
        n3 is down
        n1 does not hear n2, which is up
        Rebalancing has stalled
        Writes for n2 still wait on n1, though it is up
        n1 compares its data with the other copies
        ");
        lose(&mut state, 1, Health::Suspect);
        state.quorums.short = 64;
        let expected = "Some keys have lost their quorum, since n2 and n3 do not answer";
        assert_eq!(told(&state)[0], expected);
        assert!(!told(&state).contains(&"n3 is down".to_owned()), "it is named already");
    }
}
