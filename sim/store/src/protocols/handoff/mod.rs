//! The delivery of hints alone.

mod cluster;
mod driver;

use std::collections::BTreeMap;
use std::time::Duration;

use starling::domain::handoff::Holder as _;
use starling::domain::key::Key;

use self::cluster::{Cluster, HOLDER, State, WAN_BYTES_PER_S};
use self::driver::Driver;
use super::Episode;
use super::journal::{Journal, Topic};
use crate::dice::Die;
use crate::oracle::{Check, Invariant};
use crate::plan::protocol::ProtocolPlan;

/// The first hint goes to an owner within 1.25 s of its return, or 5 s later if it has failed.
const HINT_TIME: Check = Check::liveness(Invariant::HintedHandoff, "hint-time");

/// Each hint whose recipients are up is delivered in time, whatever happens to the others.
const DRAINED: Check = Check::liveness(Invariant::HintedHandoff, "hints-drained");

/// A backlog is spread over 30 % of its age, unless it takes less at 200 hints a second. Few hints
/// are in flight while the owner or the clients are slow, and retries get rarer.
const PACE: Check = Check::safety(Invariant::HintedHandoff, "hint-pace");

/// Owners take turns: few get hints at once, and none waits for ever while others get new ones.
const TURNS: Check = Check::liveness(Invariant::HintedHandoff, "hint-turns");

/// Without hints, nothing counts as in flight.
const AT_REST: Check = Check::safety(Invariant::Bounds, "at-rest");

const LOOK: Duration = Duration::from_millis(1_250);
const ACK_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The time from one hint to the next at the slowest pace.
const GAP_MAX: Duration = Duration::from_millis(5);

const EPISODES: &[Episode<Driver>] = &[
    (5, ("storm", storm)),
    (2, ("backlog", backlog)),
    (1, ("failing_owner", failing_owner)),
    (2, ("busy_owners", busy_owners)),
];

pub(super) fn run(plan: &ProtocolPlan) -> Journal {
    let mut driver = Driver::new(Cluster::new(plan));
    super::play(plan, &mut driver, EPISODES);
    driver.cluster.journal
}

/// Writes, faults and ring changes in any order. Then some members stay down.
fn storm(driver: &mut Driver, die: &mut Die) {
    let (count, keys) = (driver.cluster.members.len(), die.magnitude(1, 100));
    let longest_ms = die.pick(&[20, 2_000, 2_000, 60_000]);
    for _ in 0..die.magnitude(4, 80) {
        let cluster = &mut driver.cluster;
        let other = 1 + die.index(count - 1);
        match die.index(16) {
            0..4 => {
                let states = [State::Up, State::Up, State::Down, State::Hung, State::Refusing];
                driver.set_state(other, die.pick(&states), die);
            }
            4 => {
                let member = &mut cluster.members[other];
                member.is_in_ring = !member.is_in_ring;
                let verb = if member.is_in_ring { "joins" } else { "leaves" };
                cluster.journal.say(format!("{} {verb}", member.name));
            }
            5 => {
                cluster.is_resizing = !cluster.is_resizing;
                let state = if cluster.is_resizing { "changes" } else { "is constant" };
                cluster.journal.say(format!("N {state}"));
            }
            6 => (cluster.is_disk_full, cluster.clients_wait) = (die.chance(30), die.chance(30)),
            7 => cluster.discard(other, &key(die.within(1, keys))),
            _ => {
                for _ in 0..die.magnitude(1, keys) {
                    let key = key(die.within(1, keys));
                    cluster.store(die.pick(&cluster.homes(&key)), key);
                }
            }
        }
        driver.run_for(Duration::from_millis(die.magnitude(1, longest_ms)));
    }
    (driver.cluster.is_disk_full, driver.cluster.clients_wait) = (false, false);
    for member in 1..count {
        let is_well = driver.cluster.members[member].state == State::Up || die.chance(30);
        driver.set_state(member, if is_well { State::Up } else { State::Down }, die);
    }
    expect_deliveries(driver, false);
    if die.chance(50) {
        driver.run_for(driver.cluster.options.max_age * 17 / 16);
        expect_deliveries(driver, true);
    }
    heal(driver, die);
}

/// An owner returns to many hints. It may be slow, or the holder's clients may be.
fn backlog(driver: &mut Driver, die: &mut Die) {
    let count = die.magnitude(1, 1_500) as u32;
    let Some(owner) = miss_writes(driver, count, die) else { return };
    let options = driver.cluster.options;
    let away = Duration::from_millis(die.magnitude(100, options.max_age.as_millis() as u64 / 2));
    driver.run_for(away);

    let round_trip = driver.cluster.members[owner].round_trip;
    let work = if die.chance(25) { round_trip.max(2 * GAP_MAX) } else { Duration::ZERO };
    driver.cluster.members[owner].work = work;
    driver.cluster.clients_wait = die.chance(15);
    let is_slowed = driver.cluster.clients_wait || !work.is_zero();
    if die.chance(30) {
        driver.set_state(owner, State::Refusing, die);
        driver.run_until(LOOK, |cluster| cluster.members[owner].sent > 0);
    }
    expect_first_hint(driver, owner, LOOK, die);

    // The window grows by one in each round trip.
    let room = options.in_flight_bytes_max / driver.cluster.hint_bytes();
    let window = if is_slowed { 1 } else { (room as u32).clamp(1, options.pace.window_max) };
    let rounds = 2 + count / window + 2 * count.isqrt();
    let spread = |age: Duration| (age * 3 / 10).min(GAP_MAX * count);
    let mut bound = spread(away + LOOK) + (round_trip + work) * rounds;
    if driver.cluster.members[owner].is_far {
        bound += wan_time(&driver.cluster) * count;
    }
    let began = driver.cluster.journal.now();
    let is_done = driver.run_until(bound * 5 / 4, |all| all.members[owner].hints.is_empty());

    let Cluster { journal, members, .. } = &mut driver.cluster;
    let (topic, member, took) = (Topic::Owner(owner), &members[owner], journal.now().since(began));
    journal.check(DRAINED, topic, is_done, || {
        format!("{} of {count} hints are left after {took:.1?}", member.hints.len())
    });
    journal.check(PACE, topic, took + 8 * GAP_MAX >= spread(away), || {
        format!("{count} hints from {away:.1?} ago take only {took:.1?}")
    });
    journal.check(PACE, topic, !is_slowed || member.widest <= 8, || {
        format!("{} hints are in flight though the owner or the clients are slow", member.widest)
    });
    heal(driver, die);
}

/// An owner seems to be up, and takes no hint for a while.
fn failing_owner(driver: &mut Driver, die: &mut Die) {
    let Some(owner) = miss_writes(driver, die.magnitude(1, 50) as u32, die) else { return };
    let (state, seconds) = (die.pick(&[State::Hung, State::Refusing]), die.magnitude(1, 3_600));
    driver.set_state(owner, state, die);
    driver.run_for(Duration::from_secs(seconds));
    let member = &driver.cluster.members[owner];
    driver.cluster.journal.check(PACE, Topic::Owner(owner), member.sent <= 8 + seconds / 5, || {
        format!("{} fails, and gets {} hints in {seconds} s", member.name, member.sent)
    });
    let under_way = if state == State::Hung { ACK_TIMEOUT } else { member.round_trip };
    expect_first_hint(driver, owner, under_way + PAUSE_MAX + LOOK, die);
    heal(driver, die);
}

/// Owners get new hints all the time.
fn busy_owners(driver: &mut Driver, die: &mut Die) {
    let cluster = &mut driver.cluster;
    let mut hints = BTreeMap::new();
    for key in (0..8).map(key) {
        hints.extend(cluster.homes(&key).into_iter().map(|owner| (owner, key.clone())));
    }
    let turn = |owner: &usize| cluster.members[*owner].round_trip + wan_time(cluster) + GAP_MAX;
    let (began, bound) =
        (cluster.journal.now(), LOOK + 2 * hints.keys().map(turn).sum::<Duration>());
    cluster.members.iter_mut().for_each(|member| member.sent = 0);
    while let Some(&waiting) = hints.keys().find(|owner| driver.cluster.members[**owner].sent == 0)
    {
        let Cluster { journal, members, options, .. } = &mut driver.cluster;
        let served = members.iter().filter(|member| !member.in_flight.is_empty()).count();
        let waited = journal.now().since(began);
        let is_fair = served <= options.owners_max && waited <= bound;
        journal.check(TURNS, Topic::Owner(waiting), is_fair, || {
            format!(
                "the holder has had hints for {} for {waited:.1?}, and has sent none. That was due \
                 within {bound:.1?}. It now sends to {served} owners, and may send to {} at once",
                members[waiting].name, options.owners_max
            )
        });
        if journal.has_failed() {
            return;
        }
        hints.iter().for_each(|(owner, key)| driver.cluster.store(*owner, key.clone()));
        driver.run_for(2 * GAP_MAX);
    }
    heal(driver, die);
}

/// Takes an owner down, and stores `count` hints for it. `None`: the holder has all replicas.
fn miss_writes(driver: &mut Driver, count: u32, die: &mut Die) -> Option<usize> {
    let mut homes = driver.cluster.homes(&key(die.within(1, 100)));
    homes.retain(|home| *home != HOLDER);
    let owner = (!homes.is_empty()).then(|| die.pick(&homes))?;
    driver.set_state(owner, State::Down, die);
    let cluster = &mut driver.cluster;
    let its_keys = (0..).map(key).filter(|key| cluster.homes(key).contains(&owner));
    for key in its_keys.take(count as usize).collect::<Vec<_>>() {
        cluster.store(owner, key);
    }
    let member = &mut cluster.members[owner];
    (member.sent, member.widest) = (0, 0);
    cluster.journal.say(format!("{} misses {count} writes", member.name));
    Some(owner)
}

/// Brings `owner` back, and waits until a hint is sent to it.
fn expect_first_hint(driver: &mut Driver, owner: usize, bound: Duration, die: &mut Die) {
    driver.set_state(owner, State::Up, die);
    let before = driver.cluster.members[owner].sent;
    let is_sent = driver.run_until(bound, |cluster| cluster.members[owner].sent > before);
    driver.cluster.journal.check(HINT_TIME, Topic::Owner(owner), is_sent, || {
        format!("{} is up for {bound:.2?}, and gets no hint", driver.cluster.members[owner].name)
    });
}

/// Waits until only those hints are left that need a member which is down.
fn expect_deliveries(driver: &mut Driver, are_old: bool) {
    let cluster = &driver.cluster;
    let slowest = cluster.members.iter().map(|member| member.round_trip).max().unwrap_or_default();
    let (mut due, mut bound) = (Vec::new(), ACK_TIMEOUT + PAUSE_MAX + 2 * LOOK);
    for (owner, member) in cluster.members.iter().enumerate() {
        for key in member.hints.keys() {
            bound += 2 * (slowest + GAP_MAX + wan_time(cluster));
            if can_arrive(cluster, owner, key, are_old) {
                due.push((owner, key.clone()));
            } else if member.state == State::Up || !member.is_in_ring {
                // It is tried, and its owner's other hints wait for the pause after the failure.
                bound += PAUSE_MAX;
            }
        }
    }
    driver.run_until(bound, |cluster| {
        while due.pop_if(|(owner, key)| !cluster.members[*owner].hints.contains_key(key)).is_some()
        {
        }
        due.is_empty()
    });
    let Cluster { journal, members, .. } = &mut driver.cluster;
    let topic = due.last().map_or(Topic::General, |(owner, _)| Topic::Owner(*owner));
    journal.check(DRAINED, topic, due.is_empty(), || {
        let (owner, key) = &due[due.len() - 1];
        let owner = &members[*owner].name;
        format!("the hint of {key} for {owner} is left, with its recipients up for {bound:.1?}")
    });
}

/// True if all are up to whom the manual sends this hint.
fn can_arrive(cluster: &Cluster, owner: usize, key: &Key, is_old: bool) -> bool {
    let (member, mut recipients) = (&cluster.members[owner], cluster.homes(key));
    if member.is_in_ring && member.state == State::Down {
        recipients.retain(|home| *home != owner && is_old && !cluster.is_resizing);
    } else if recipients.contains(&owner) && !cluster.is_provisional(&member.name, key) {
        recipients = vec![owner];
    }
    !recipients.is_empty() && recipients.iter().all(|home| cluster.reaches(home))
}

/// Ends all faults. All hints must then be delivered.
fn heal(driver: &mut Driver, die: &mut Die) {
    (driver.cluster.is_resizing, driver.cluster.clients_wait) = (false, false);
    for member in 0..driver.cluster.members.len() {
        driver.cluster.members[member].work = Duration::ZERO;
        driver.set_state(member, State::Up, die);
    }
    expect_deliveries(driver, false);
    driver.run_for(ACK_TIMEOUT + LOOK);
    driver.cluster.journal.check(AT_REST, Topic::General, driver.machine.is_idle(), || {
        "no hint is left, and an owner or some bytes in flight still count".to_owned()
    });
    driver.cluster.members.iter_mut().for_each(|member| member.is_in_ring = true);
}

/// The time that one hint takes of the WAN's budget.
fn wan_time(cluster: &Cluster) -> Duration {
    Duration::from_secs(cluster.hint_bytes() as u64) / WAN_BYTES_PER_S as u32
}

fn key(number: u64) -> Key {
    Key::new("b", &format!("k{number}")).expect("such a key is valid")
}
