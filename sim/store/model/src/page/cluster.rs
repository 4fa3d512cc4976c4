//! What nodes did around a failure, beside the life of its writes. Its [`Concern`] selects that.

use starling_domain::key::Token;
use starling_domain::ring::partition_of;
use starling_events::Meaning;

use super::Event;
use super::focus::Focus;
use super::kinds::{field, is_among, is_bookkeeping, partition};
use super::names::Names;
use crate::events::{node, world};
use crate::evidence::Concern;
use crate::machine::NodeNo;

/// The number of a node's last steps that lead to a wrong one.
const LAST_STEPS: usize = 12;

/// The reports of other nodes about a member matter for so long: twice the detection bound.
const REPORTS_NS: u64 = 30_000_000_000;

/// The starts and ends of processes.
const PROCESSES: [&str; 8] = [
    world::Panic::NAME,
    world::PowerLoss::NAME,
    world::ProcessExit::NAME,
    world::ProcessKill::NAME,
    world::ProcessPause::NAME,
    world::ProcessResume::NAME,
    world::ProcessStart::NAME,
    world::ProcessStopAsked::NAME,
];

/// What a node believes of a member.
const BELIEFS: [&str; 7] = [
    node::MemberDown::NAME,
    node::MemberForgotten::NAME,
    node::MemberRestarted::NAME,
    node::MemberStopped::NAME,
    node::MemberSuspect::NAME,
    node::MemberUnreachable::NAME,
    node::MemberUp::NAME,
];

/// The decisions on rings.
const RINGS: [&str; 9] = [
    node::EraBegun::NAME,
    node::FolderUnverified::NAME,
    node::GivenUp::NAME,
    node::IdentityRenewed::NAME,
    node::RemovedFromRing::NAME,
    node::RingAdopted::NAME,
    node::RingClosed::NAME,
    node::RingDecided::NAME,
    node::RingForked::NAME,
];

/// What keeps a node from its work.
const TROUBLES: [&str; 8] = [
    node::LogStalled::NAME,
    node::MemberDown::NAME,
    node::MemberUp::NAME,
    node::NameContested::NAME,
    node::NameWanted::NAME,
    node::OldHintsDropped::NAME,
    node::ReserveMissing::NAME,
    node::TableLost::NAME,
];

/// The repair of one key, as far as its life does not tell it.
const REPAIRS: [&str; 6] = [
    node::CopyBehind::NAME,
    node::ObjectLetGo::NAME,
    node::ObjectNotTakenBack::NAME,
    node::ReadRepair::NAME,
    node::TombstoneConfirmed::NAME,
    node::VectorPruned::NAME,
];

/// The events of a key that its life tells.
const TOLD_IN_LIFE: [&str; 10] = [
    node::HintDelivered::NAME,
    node::HintFailed::NAME,
    node::HintGrown::NAME,
    node::HintSent::NAME,
    node::HintSentAround::NAME,
    node::HintStored::NAME,
    node::SiblingDropped::NAME,
    node::SiblingHeld::NAME,
    node::SiblingHinted::NAME,
    node::WriteMinted::NAME,
];

/// The events that belong to the story of `focus`. Its key's life begins at `from_ns`.
pub(super) fn events<'a>(names: &Names<'a>, focus: &Focus, from_ns: u64) -> Vec<&'a Event> {
    let before = focus.events_before(names);
    let mut chosen = match focus.concern {
        Concern::General if focus.key.is_some() => Vec::new(),
        Concern::General => of_cluster(names),
        Concern::Node(node) => last_steps(names, focus, node),
        Concern::Hints { holder, owner } => of_hints(names, before, holder, owner, from_ns),
        Concern::Member { observer, member } => of_member(names, focus, observer, member),
        Concern::Tree { node, partition } => of_tree(names, node, partition),
        Concern::Ring { partition } => of_rings(names, before, partition),
    };
    if focus.is_about_repair && focus.key.is_some() {
        chosen.extend(of_repair(names, focus, from_ns));
    }
    // Several of them may have chosen one event.
    chosen.sort_by_key(|event| std::ptr::from_ref(*event));
    chosen.dedup_by_key(|event| std::ptr::from_ref(*event));
    chosen
}

fn is(event: &Event, kinds: &[&str]) -> bool {
    kinds.contains(&&*event.kind)
}

fn names_member(names: &Names<'_>, event: &Event, member: NodeNo) -> bool {
    field(event, Meaning::Member).and_then(|word| names.words.nodes.get(&word)) == Some(&member)
}

/// When the first fault or request began. The cluster's start before that is alike in all runs.
fn ready_ns(names: &Names<'_>) -> u64 {
    let request_ns = names.record.evidence.history.ops.first().map(|op| op.start_ns);
    let fault = names.record.events.iter().find(|event| event.kind == world::FaultBegins::NAME);
    request_ns.into_iter().chain(fault.map(|event| event.at_ns)).min().unwrap_or(0)
}

/// The changes of nodes and rings.
fn of_cluster<'a>(names: &Names<'a>) -> Vec<&'a Event> {
    let from_ns = ready_ns(names);
    let is_told = |event: &&Event| {
        event.at_ns >= from_ns
            && names.is_node(event.machine)
            && (is(event, &PROCESSES) || is(event, &RINGS) || is(event, &TROUBLES))
    };
    names.record.events.iter().filter(is_told).collect()
}

/// What `node` did last, with the key if the failure has one.
fn last_steps<'a>(names: &Names<'a>, focus: &Focus, node: NodeNo) -> Vec<&'a Event> {
    let is_told = |event: &&Event| {
        if event.machine != node.0 || is_bookkeeping(event) {
            false
        } else if focus.key.is_some() {
            focus.is_about(names, event) && !is(event, &TOLD_IN_LIFE)
        } else {
            !is_among(event, world::network::ALL) && !is_among(event, world::disk::ALL)
        }
    };
    focus.events_before(names).iter().rev().filter(is_told).take(LAST_STEPS).collect()
}

/// What decides whether hints can go to `owner`: its processes, and what holders know of it.
fn of_hints<'a>(
    names: &Names<'_>,
    events: &'a [Event],
    holder: Option<NodeNo>,
    owner: NodeNo,
    from_ns: u64,
) -> Vec<&'a Event> {
    let is_belief = |event: &Event| is(event, &BELIEFS) && names_member(names, event, owner);
    let is_holder = |event: &Event| holder.is_some_and(|holder| holder.0 == event.machine);
    let (earlier, later) = events.split_at(events.partition_point(|event| event.at_ns < from_ns));
    let is_told = |event: &&Event| {
        let is_connection =
            is_among(event, node::connections::ALL) && names_member(names, event, owner);
        event.machine == owner.0 && is(event, &PROCESSES)
            || is_holder(event) && is_connection
            || (is_holder(event) || holder.is_none()) && is_belief(event)
    };
    let last_belief = earlier.iter().rfind(|event| is_holder(event) && is_belief(event));
    last_belief.into_iter().chain(later.iter().filter(is_told)).collect()
}

/// How `observer` came to its belief: its probes, the reports of others, and the truth.
fn of_member<'a>(
    names: &Names<'a>,
    focus: &Focus,
    observer: NodeNo,
    member: NodeNo,
) -> Vec<&'a Event> {
    let before = focus.events_before(names);
    let reports_ns = before.last().map_or(0, |event| event.at_ns).saturating_sub(REPORTS_NS);
    let is_own_belief = |event: &Event| {
        event.machine == observer.0 && is(event, &BELIEFS) && names_member(names, event, member)
    };
    // All was well when the observer last took the member for up.
    let last_up =
        before.iter().rposition(|one| is_own_belief(one) && one.kind == node::MemberUp::NAME);
    let from_ns = ready_ns(names);
    let is_told = |event: &&Event| {
        let is_late = event.at_ns >= from_ns;
        let is_of_pair = [observer.0, member.0].contains(&event.machine);
        if is(event, &PROCESSES) || event.kind == node::PauseNoticed::NAME {
            is_late && is_of_pair
        } else if !is_among(event, node::members::ALL) || !names_member(names, event, member) {
            false
        } else if event.machine == observer.0 {
            !is_bookkeeping(event)
        } else {
            is_late && event.at_ns >= reports_ns && is(event, &BELIEFS)
        }
    };
    // The next belief shows by how much a right one was late.
    let next = names.record.events[before.len()..].iter().find(|event| is_own_belief(event));
    before[last_up.unwrap_or(0)..].iter().filter(is_told).chain(next).collect()
}

/// The partition of the key of `event`.
fn partition_of_key(names: &Names<'_>, event: &Event) -> Option<u32> {
    let key = *names.keys_of(event).first()?;
    let (token, _) = names.words.sharing.iter().find(|(_, keys)| keys.contains(&key))?;
    Some(partition_of(Token(*token), names.plan.settings.partitions).0)
}

/// The last changes of one tree.
fn of_tree<'a>(names: &Names<'a>, node: NodeNo, wanted: u32) -> Vec<&'a Event> {
    let changes = [node::SiblingHeld::NAME, node::SiblingDropped::NAME];
    let is_told = |event: &&Event| {
        if event.machine != node.0 {
            false
        } else if is(event, &changes) {
            partition_of_key(names, event) == Some(wanted)
        } else {
            is(event, &PROCESSES)
                || event.kind == node::TreeBuilt::NAME && partition(event) == Some(wanted)
        }
    };
    names.record.events.iter().rev().filter(is_told).take(LAST_STEPS).collect()
}

/// The rings, and the moves of one partition.
fn of_rings<'a>(names: &Names<'_>, events: &'a [Event], wanted: Option<u32>) -> Vec<&'a Event> {
    let is_told = |event: &&Event| {
        let is_move =
            wanted.is_some() && partition(event) == wanted && is_among(event, node::ring::ALL);
        names.is_node(event.machine) && (is(event, &PROCESSES) || is(event, &RINGS) || is_move)
    };
    events.iter().filter(is_told).collect()
}

/// The read repairs of the key, and the exchanges of its partition.
fn of_repair<'a>(names: &Names<'a>, focus: &Focus, from_ns: u64) -> Vec<&'a Event> {
    let exchanges =
        [node::ExchangeDone::NAME, node::ExchangeFailed::NAME, node::PartitionCompared::NAME];
    let partitions = names.plan.settings.partitions;
    let wanted = focus.token.map(|token| partition_of(Token(token), partitions).0);
    let is_told = |event: &&Event| {
        let is_repair = is(event, &REPAIRS) && focus.is_about(names, event);
        event.at_ns >= from_ns && (is_repair || is(event, &exchanges) && partition(event) == wanted)
    };
    focus.events_before(names).iter().filter(is_told).collect()
}
