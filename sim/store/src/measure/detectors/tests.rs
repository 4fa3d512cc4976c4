//! Tests the simulation and the judge with detectors whose quality is known.

use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use starling::runtime::time::Instant;

use super::experiment::{self, CrashRow, JoinRow, Plan, Tables};
use super::judge;
use super::network::Network;
use super::schedule::{BEGIN, Incident, Schedule};
use super::simulation::{self, Change, Outcome};
use super::{Belief, Detector, Factory, MemberIndex, Outbox, StartInfo, table};

/// Sends "alive" to all members every 100 ms. Believes a member down if it is silent for `timeout`.
struct FixedTimeout {
    timeout: Duration,
}

/// Sends as [`FixedTimeout`] does, and believes no member down.
struct NeverDown;

struct Heartbeats {
    info: StartInfo,
    timeout: Option<Duration>,
    heard: Vec<Option<Instant>>,
    next: Instant,
}

const INTERVAL: Duration = Duration::from_millis(100);

/// Largest difference between a measured time and the timeout: delays, and one interval.
const TOLERANCE: Duration = Duration::from_millis(120);

impl Factory for FixedTimeout {
    fn name(&self) -> &'static str {
        "fixed timeout"
    }

    fn settings(&self) -> String {
        format!("timeout {:?}", self.timeout)
    }

    fn start(&self, info: StartInfo) -> Box<dyn Detector> {
        heartbeats(info, Some(self.timeout))
    }
}

impl Factory for NeverDown {
    fn name(&self) -> &'static str {
        "never down"
    }

    fn settings(&self) -> String {
        "none".to_owned()
    }

    fn limit(&self) -> Option<(usize, &'static str)> {
        Some((3, "it trusts three at the most"))
    }

    fn start(&self, info: StartInfo) -> Box<dyn Detector> {
        heartbeats(info, None)
    }
}

fn heartbeats(info: StartInfo, timeout: Option<Duration>) -> Box<dyn Detector> {
    let next = info.now;
    Box::new(Heartbeats { heard: vec![None; info.members], info, timeout, next })
}

impl Detector for Heartbeats {
    fn next_tick(&self) -> Instant {
        self.next
    }

    fn tick(&mut self, now: Instant, _rng: &mut ChaCha8Rng, out: &mut Outbox) {
        // After a pause, the silence of the others means nothing: the detector did not listen.
        let late = now.since(self.next) > INTERVAL;
        self.next = now + INTERVAL;
        for other in (0..self.info.members).filter(|other| *other != self.info.index) {
            out.send(other, b"alive".to_vec());
            let Some(heard) = &mut self.heard[other] else { continue };
            if late {
                *heard = now;
            }
            if self.timeout.is_some_and(|timeout| now.since(*heard) >= timeout) {
                out.believe(other, Belief::Down);
            }
        }
    }

    fn receive(
        &mut self,
        now: Instant,
        from: MemberIndex,
        content: &[u8],
        _rng: &mut ChaCha8Rng,
        out: &mut Outbox,
    ) {
        assert_eq!(content, b"alive");
        self.heard[from] = Some(now);
        out.believe(from, Belief::Up);
    }
}

const THREE_SECONDS: FixedTimeout = FixedTimeout { timeout: Duration::from_secs(3) };

fn short(seed: u64, members: usize, seconds: u64) -> Schedule {
    let warm_up = Duration::from_secs(5);
    let length = warm_up + Duration::from_secs(seconds);
    Schedule { warm_up, length, ..Schedule::quiet(seed, members, Duration::ZERO) }
}

fn near(times: &[Duration], wanted: Duration) -> bool {
    times.iter().all(|time| *time + TOLERANCE >= wanted && *time <= wanted + TOLERANCE)
}

#[test]
fn detection_time_is_the_timeout() {
    for seed in 0..5 {
        let schedule = short(seed, 4, 50).with_crash(Duration::from_secs(20));
        let found = judge::detections(&schedule, &simulation::run(&THREE_SECONDS, &schedule));
        assert_eq!((found.times.len(), found.missed, found.never_back), (3, 0, 0), "seed {seed}");
        assert!(near(&found.times, THREE_SECONDS.timeout), "{:?}", found.times);
        assert_eq!(found.agreements, vec![*found.times.iter().max().unwrap()]);
        assert_eq!(found.back.len(), 3);
        assert!(near(&found.back, Duration::ZERO), "{:?}", found.back);
    }
}

#[test]
fn undetected_crash_is_missed() {
    let schedule = short(1, 3, 50).with_crash(Duration::from_secs(20));
    let found = judge::detections(&schedule, &simulation::run(&NeverDown, &schedule));
    assert_eq!((found.missed, found.times.len(), found.agreements.len()), (2, 0, 0));
    // No observer had the member down, so none can have it back.
    assert_eq!((found.back.len(), found.never_back), (0, 0));
}

#[test]
fn long_pause_is_a_mistake_of_each_observer() {
    let mut schedule = short(1, 4, 60);
    let paused_at = schedule.measured_from() + Duration::from_secs(10);
    schedule.incidents = vec![
        (paused_at, Incident::Pause(2)),
        (paused_at + Duration::from_secs(5), Incident::Resume(2)),
    ];
    let found = judge::mistakes(&schedule, &simulation::run(&THREE_SECONDS, &schedule));
    assert_eq!(found.durations.len(), 3);
    assert!(near(&found.durations, Duration::from_secs(2)), "{:?}", found.durations);
    assert!((found.node_hours - 4.0 / 60.0).abs() < 1e-9, "{}", found.node_hours);
}

#[test]
fn one_way_cut_misleads_one_observer() {
    let schedule = short(3, 5, 30).with_bad_link();
    let (_, Incident::Cut(from, to)) = schedule.incidents[0] else { panic!("a cut") };
    let outcome = simulation::run(&THREE_SECONDS, &schedule);
    let downs: Vec<&Change> = outcome.changes.iter().filter(|c| c.after == Belief::Down).collect();
    assert_eq!(downs.len(), 1);
    assert_eq!((downs[0].observer, downs[0].subject), (to, from));
    // The mistake lasts until the end: 30 s less the timeout.
    let found = judge::mistakes(&schedule, &outcome);
    assert!(near(&found.durations, Duration::from_secs(27)), "{:?}", found.durations);
}

#[test]
fn each_cut_of_a_flapping_link_makes_two_mistakes() {
    let schedule = short(3, 5, 40).with_flapping_link(Duration::from_secs(10));
    let found = judge::mistakes(&schedule, &simulation::run(&THREE_SECONDS, &schedule));
    assert_eq!(found.durations.len(), 4);
    assert!(near(&found.durations, Duration::from_secs(7)), "{:?}", found.durations);
}

#[test]
fn crash_ends_earlier_mistakes() {
    let mut schedule = short(1, 3, 100);
    let at = |seconds| schedule.measured_from() + Duration::from_secs(seconds);
    // Paused at 10 s, believed down by both others at 13 s, dead at 20 s.
    schedule.incidents = vec![(at(10), Incident::Pause(1)), (at(20), Incident::Crash(1))];
    let outcome = simulation::run(&THREE_SECONDS, &schedule);
    let found = judge::mistakes(&schedule, &outcome);
    assert_eq!(found.durations.len(), 2);
    assert!(near(&found.durations, Duration::from_secs(7)), "{:?}", found.durations);
    let died = judge::detections(&schedule, &outcome);
    assert_eq!((died.times, died.missed), (vec![Duration::ZERO; 2], 0));
}

#[test]
fn withdrawn_belief_is_no_detection() {
    let schedule = Schedule {
        incidents: vec![(BEGIN + Duration::from_secs(10), Incident::Crash(1))],
        ..short(1, 2, 100)
    };
    let change = |seconds, before, after| Change {
        at: BEGIN + Duration::from_secs(seconds),
        observer: 0,
        subject: 1,
        before,
        after,
    };
    let mut outcome = Outcome { ended: schedule.end(), ..Outcome::default() };
    outcome.changes.push(change(12, Belief::Up, Belief::Down));
    outcome.changes.push(change(14, Belief::Down, Belief::Up));
    assert_eq!(judge::detections(&schedule, &outcome).missed, 1);
    outcome.changes.push(change(17, Belief::Up, Belief::Down));
    assert_eq!(judge::detections(&schedule, &outcome).times, [Duration::from_secs(7)]);
}

#[test]
fn network_loses_and_copies_as_configured() {
    let seconds = 1_000;
    let network = Network { lost_per_mille: 50, twice_per_mille: 0, ..Network::default() };
    let count = |network| {
        let schedule = Schedule { network, ..short(1, 2, seconds) };
        let received = std::rc::Rc::new(std::cell::Cell::new(0u64));
        let outcome = simulation::run(&Counting(std::rc::Rc::clone(&received)), &schedule);
        (received.get(), outcome)
    };
    let (all, outcome) = count(Network::default());
    // Each member sends ten datagrams of five bytes a second. The warm-up is not counted.
    let sent: Vec<u64> = outcome.traffic.iter().map(|t| t.bytes).collect();
    assert!(sent.iter().all(|bytes| bytes.abs_diff(seconds * 50) <= 5), "{sent:?}");
    assert!(outcome.traffic.iter().all(|t| t.busiest <= 55 && t.largest == 5));
    let (some, _) = count(network);
    let lost = 1.0 - some as f64 / all as f64;
    assert!((0.045..0.055).contains(&lost), "{lost}");
    let (more, _) =
        count(Network { lost_per_mille: 0, twice_per_mille: 100, ..Network::default() });
    let twice = more as f64 / all as f64 - 1.0;
    assert!((0.09..0.11).contains(&twice), "{twice}");
}

/// A [`FixedTimeout`] that counts the datagrams that it receives.
struct Counting(std::rc::Rc<std::cell::Cell<u64>>);

struct CountingDetector(Box<dyn Detector>, std::rc::Rc<std::cell::Cell<u64>>);

impl Factory for Counting {
    fn name(&self) -> &'static str {
        "counting"
    }

    fn settings(&self) -> String {
        String::new()
    }

    fn start(&self, info: StartInfo) -> Box<dyn Detector> {
        Box::new(CountingDetector(THREE_SECONDS.start(info), std::rc::Rc::clone(&self.0)))
    }
}

impl Detector for CountingDetector {
    fn next_tick(&self) -> Instant {
        self.0.next_tick()
    }

    fn tick(&mut self, now: Instant, rng: &mut ChaCha8Rng, out: &mut Outbox) {
        self.0.tick(now, rng, out);
    }

    fn receive(
        &mut self,
        now: Instant,
        from: MemberIndex,
        content: &[u8],
        rng: &mut ChaCha8Rng,
        out: &mut Outbox,
    ) {
        self.1.set(self.1.get() + 1);
        self.0.receive(now, from, content, rng, out);
    }
}

#[test]
fn same_seed_gives_same_run() {
    let schedule = |seed| {
        let network = Network { lost_per_mille: 300, twice_per_mille: 10, ..Network::default() };
        Schedule { network, ..short(seed, 4, 130) }.with_pauses(Duration::from_secs(4))
    };
    let impatient = FixedTimeout { timeout: Duration::from_millis(180) };
    let first = simulation::run(&impatient, &schedule(5));
    assert!(first.changes.len() > 20, "something happens");
    assert_eq!(first, simulation::run(&impatient, &schedule(5)));
    assert_ne!(first, simulation::run(&impatient, &schedule(6)));
}

#[test]
fn plan_decides_the_rows() {
    let plan = Plan { sizes: vec![3], joins: vec![3, 4], ..Plan::quick(1) };
    let plan = Plan { crash_observers: 6, node_hours: 1, ..plan };
    let tables = experiment::run(&[&THREE_SECONDS, &NeverDown], &plan, &mut |_| {});
    let [ours, theirs] = &tables.crashes[..] else { panic!("one size, two detectors") };
    assert_eq!((ours.runs, ours.missed, ours.not_back), (2, 0, 0));
    assert!(ours.p50_ms.is_some_and(|ms| (2_880..3_120).contains(&ms)), "{ours:?}");
    assert_eq!((theirs.missed, theirs.p50_ms, theirs.agreed_p50_ms), (4, None, None));
    assert_eq!(tables.mistakes.len(), 14);
    let flapping = tables.mistakes.iter().find(|r| r.scenario == "flapping link").unwrap();
    // Both members make a mistake at each cut, three times a minute for 20 minutes.
    assert_eq!((flapping.mistakes, flapping.per_node_hour), (120, 120.0));
    assert_eq!(flapping.bytes_per_s, 100);
    let complete: Vec<bool> = tables.joins.iter().map(|row| row.complete_ms.is_some()).collect();
    assert_eq!(complete, [true, true, true, false]);
    assert!(tables.joins[3].skipped.is_some());
}

#[test]
fn table_is_aligned() {
    let crash = |members, subject, p50_ms| CrashRow {
        members,
        subject,
        runs: 100,
        p50_ms,
        p99_ms: p50_ms.map(|ms| ms + 1_111),
        max_ms: p50_ms.map(|ms| ms * 3),
        agreed_p50_ms: p50_ms,
        agreed_p99_ms: None,
        missed: 7,
        back_p50_ms: None,
        back_p99_ms: Some(59),
        not_back: 0,
    };
    let join = |members, skipped, complete_ms| JoinRow {
        members,
        subject: "late",
        skipped,
        complete_ms,
        up_percent: 99.96,
        bytes_per_s: 1_234,
        busiest_second_bytes: 9_876,
        wall_ms: 1_230,
    };
    let tables = Tables {
        seed: 1,
        subjects: vec![("late", "always 3 s".to_owned())],
        crashes: vec![
            crash(3, "late", Some(3_000)),
            crash(3, "never", None),
            crash(100, "late", Some(12_340)),
        ],
        mistakes: Vec::new(),
        joins: vec![
            join(3, None, Some(2_000)),
            join(3, Some("no room"), None),
            join(9, None, None),
        ],
    };
    let text = table::render(&tables);
    let shown: Vec<&str> = text.lines().take(20).collect();
    insta::assert_snapshot!(shown.join("\n"), @"
    Failure detectors, seed 1

    Crashes: seconds until the others know, and until they know it is back

    members  subject  runs    p50    p99    max  all p50  all p99  missed  back p50  back p99  not back
    ---------------------------------------------------------------------------------------------------
    3        late      100   3.00   4.11   9.00     3.00        -       7         -      0.05         0
             never     100      -      -      -        -        -       7         -      0.05         0
    100      late      100  12.34  13.45  37.02    12.34        -       7         -      0.05         0

    Start of all at once: seconds until everybody has everybody up, of 60 s

    members  subject          complete  up at end   B/s  max B/s  real time
    -----------------------------------------------------------------------
    3        late                 2.00     99.9 %  1234     9876     1.23 s
             late     not run: no room
    9        late          not in time     99.9 %  1234     9876     1.23 s

    late: always 3 s.
    Simulated time; one-way delays of 0.25 to 16 ms, each order of magnitude as likely.
    ");
}
