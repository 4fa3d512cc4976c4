//! How the window and the pace follow the owner's answers.

use super::*;
use proptest::prelude::*;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn at(ms: u64) -> Instant {
    Instant::from_nanos(ms * 1_000_000)
}

/// A simulated owner and the pacer that sends to it.
struct Owner {
    now: Instant,
    pacer: Pacer,
    delivered: u64,
}

impl Owner {
    fn new() -> Self {
        let pacer = Pacer::new(Limits::default());
        Self { now: at(1000), pacer, delivered: 0 }
    }

    /// Sends full windows for `span`. The owner answers each window after `took` ms, which depends
    /// on the number of hints in it.
    fn run(&mut self, span: Duration, took: impl Fn(u32) -> u64, clients_slow: bool) {
        let until = self.now + span;
        while self.now < until {
            let mut sent = Vec::new();
            while self.pacer.may_send(self.now) {
                sent.push(self.pacer.sent(self.now));
            }
            assert!(!sent.is_empty(), "stuck: {:?}", self.pacer);
            self.now += ms(took(sent.len() as u32));
            self.delivered += sent.len() as u64;
            for sent in sent {
                self.pacer.delivered(self.now, sent, clients_slow);
            }
        }
    }
}

#[test]
fn window_grows_by_one_for_each_answered_window() {
    let mut owner = Owner::new();
    let mut windows = Vec::new();
    for _ in 0..5 {
        owner.run(ms(10), |_| 10, false);
        windows.push(owner.pacer.window());
    }
    assert_eq!(windows, [2, 2, 3, 4, 5]);
    owner.run(ms(2000), |_| 10, false);
    assert_eq!(owner.pacer.window(), 64);
}

#[test]
fn hints_are_spread_over_a_part_of_the_absence() {
    // Hints, seconds away, and the least and most seconds until the last hint is sent.
    for (count, away, least, most) in [(30_000, 100, 29, 31), (1000, 100, 4, 6), (10, 1, 0, 1)] {
        let mut pacer = Pacer::new(Limits::default());
        pacer.spread(count, Duration::from_secs(away));
        let mut now = at(1000);
        let mut left = count;
        while left > 0 {
            while left > 0 && pacer.may_send(now) {
                let sent = pacer.sent(now);
                pacer.delivered(now, sent, false);
                left -= 1;
            }
            let due = pacer.paced_until(now);
            now = due.filter(|_| left > 0).unwrap_or(now);
        }
        let took = now.since(at(1000)).as_secs();
        assert!((least..=most).contains(&took), "{count} hints of {away} s took {took} s");
    }
}

#[test]
fn few_hints_are_sent_at_once_after_a_long_wait() {
    let mut owner = Owner::new();
    owner.run(ms(2000), |_| 10, false);
    assert_eq!(owner.pacer.window(), 64, "the window leaves room");
    owner.pacer.spread(1000, Duration::from_secs(1));
    owner.now += ms(60_000);
    let mut sent = 0;
    while owner.pacer.may_send(owner.now) {
        let _in_flight = owner.pacer.sent(owner.now);
        sent += 1;
    }
    assert_eq!(sent, BURST + 1);
}

#[test]
fn window_shrinks_when_answers_get_slower() {
    // Answer times in ms before and after, and the least and largest window in the end.
    for (before, after, low, high) in [
        (10, 10, 64, 64),
        (10, 14, 64, 64),
        // Three times the best, but within the noise.
        (1, 4, 64, 64),
        (10, 40, 1, 2),
        (1, 6, 1, 2),
        (10, 1000, 1, 2),
    ] {
        let mut owner = Owner::new();
        owner.run(ms(3000), |_| before, false);
        assert_eq!(owner.pacer.window(), 64, "{before} ms");
        owner.run(ms(after * 9), |_| after, false);
        let window = owner.pacer.window();
        assert!((low..=high).contains(&window), "{before} ms, {after} ms: {window}");
    }
}

#[test]
fn window_stays_near_the_number_that_the_owner_handles_at_once() {
    // The owner handles 20 hints at once in 10 ms, and queues the rest.
    let mut owner = Owner::new();
    let took = |sent: u32| 10 + 10 * u64::from(sent.saturating_sub(20)) / 10;
    owner.run(ms(3000), took, false);
    for _ in 0..50 {
        owner.run(ms(20), took, false);
        let window = owner.pacer.window();
        assert!((10..=40).contains(&window), "{window}");
    }
}

#[test]
fn a_queue_at_the_owner_does_not_grow_over_minutes() {
    let mut owner = Owner::new();
    for _ in 0..300 {
        owner.run(ms(1_000), |sent| 10 * u64::from(sent.max(4)), false);
        assert!(owner.pacer.window() <= 12, "{}", owner.pacer.window());
    }
}

#[test]
fn window_recovers_if_the_owner_stays_slower() {
    let mut owner = Owner::new();
    owner.run(ms(3000), |_| 10, false);
    owner.run(ms(1000), |_| 50, false);
    assert_eq!(owner.pacer.window(), 1);
    owner.run(ms(60_000), |_| 50, false);
    assert_eq!(owner.pacer.window(), 64);
}

#[test]
fn one_window_of_failures_halves_and_pauses_once() {
    let mut owner = Owner::new();
    owner.run(ms(3000), |_| 10, false);
    let now = owner.now;
    let pacer = &mut owner.pacer;
    let sent: Vec<_> = (0..40).map(|_| pacer.sent(now)).collect();
    for sent in sent {
        pacer.failed(now + ms(1), sent);
    }
    assert_eq!((pacer.window(), pacer.in_flight()), (32, 0));
    assert_eq!(pacer.paused_until(now), Some(now + ms(101)));
    assert!(!pacer.may_send(now + ms(100)));
    assert!(pacer.may_send(now + ms(101)));
}

#[test]
fn pauses_double_up_to_a_limit_until_a_delivery() {
    let mut pacer = Pacer::new(Limits::default());
    let mut now = at(0);
    let mut pauses = Vec::new();
    for _ in 0..8 {
        let sent = pacer.sent(now);
        pacer.failed(now, sent);
        let until = pacer.paused_until(now).unwrap();
        pauses.push(until.since(now).as_millis());
        now = until;
    }
    assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 5000, 5000]);
    assert_eq!(pacer.window(), 1);
    let sent = pacer.sent(now);
    pacer.delivered(now + ms(1), sent, false);
    let sent = pacer.sent(now + ms(1));
    pacer.failed(now + ms(1), sent);
    assert_eq!(pacer.paused_until(now + ms(1)), Some(now + ms(101)));
}

#[test]
fn forgotten_failures_end_the_pause_and_shorten_the_next() {
    let mut pacer = Pacer::new(Limits::default());
    for now in [at(0), at(100), at(300)] {
        let sent = pacer.sent(now);
        pacer.failed(now, sent);
    }
    let now = at(301);
    assert!(!pacer.may_send(now));
    pacer.forget_failures();
    let sent = pacer.sent(now);
    pacer.failed(now, sent);
    assert_eq!(pacer.paused_until(now), Some(now + ms(100)));
}

#[test]
fn pauses_begin_anew_after_a_long_break() {
    let mut pacer = Pacer::new(Limits::default());
    let mut now = at(0);
    for (break_ms, pause_ms) in [(0, 100), (0, 200), (4_999, 400), (5_000, 100), (0, 200)] {
        now += ms(break_ms);
        let sent = pacer.sent(now);
        pacer.failed(now, sent);
        assert_eq!(pacer.paused_until(now), Some(now + ms(pause_ms)));
        now += ms(pause_ms);
    }
}

#[test]
fn late_answer_from_before_a_failure_does_not_end_the_pause() {
    let mut owner = Owner::new();
    owner.run(ms(100), |_| 10, false);
    let now = owner.now;
    let pacer = &mut owner.pacer;
    let first = pacer.sent(now);
    let second = pacer.sent(now);
    pacer.failed(now, second);
    pacer.delivered(now + ms(1), first, false);
    assert!(!pacer.may_send(now + ms(2)));
}

#[test]
fn slow_clients_shrink_the_window_but_not_to_one() {
    let mut owner = Owner::new();
    owner.run(ms(3000), |_| 10, false);
    owner.run(ms(100), |_| 10, true);
    assert_eq!(owner.pacer.window(), 4);
    // A smaller window is not raised to 4.
    let mut owner = Owner::new();
    owner.run(ms(100), |_| 10, true);
    assert_eq!(owner.pacer.window(), 1);
}

#[test]
fn rate_tells_how_long_the_rest_takes() {
    let mut owner = Owner::new();
    assert_eq!(owner.pacer.drain(owner.now, 10), None);
    // One hint at a time, 100 a second.
    owner.pacer.limits.window_max = 1;
    for seconds in [1, 10] {
        owner.run(ms(seconds * 1000), |_| 10, false);
        let rate = owner.pacer.rate_per_s(owner.now);
        assert!((99.0..=105.0).contains(&rate), "{rate} after {seconds} s");
    }
    let drain = owner.pacer.drain(owner.now, 6000).unwrap();
    assert!((57..=61).contains(&drain.as_secs()), "{drain:?}");
    let later = owner.pacer.rate_per_s(owner.now + ms(5000));
    assert!((33.0..=38.0).contains(&later), "{later}");
    assert_eq!(owner.pacer.drain(owner.now + ms(120_000), 10), None);
}

proptest! {
    /// Answers come in any order, and some are failures. Afterwards another hint may be sent.
    #[test]
    fn window_stays_within_its_limits(
        answers in prop::collection::vec((0..3u8, 0..500u64, any::<bool>(), 0..64usize), 1..300),
    ) {
        let limits = Limits { window_max: 9, ..Limits::default() };
        let mut pacer = Pacer::new(limits);
        let mut now = at(0);
        let mut in_flight = Vec::new();
        for (kind, wait_ms, clients_slow, which) in answers {
            while pacer.may_send(now) {
                in_flight.push(pacer.sent(now));
                prop_assert!(in_flight.len() <= 9);
            }
            now += ms(wait_ms);
            if !in_flight.is_empty() {
                let sent = in_flight.swap_remove(which % in_flight.len());
                match kind {
                    0 => pacer.failed(now, sent),
                    _ => pacer.delivered(now, sent, clients_slow),
                }
            }
            prop_assert!((1..=9).contains(&pacer.window()));
            prop_assert_eq!(pacer.in_flight() as usize, in_flight.len());
            let resumed = pacer.paused_until(now).unwrap_or(now);
            prop_assert!(resumed.since(now) <= limits.pause_max);
            prop_assert!(!in_flight.is_empty() || pacer.may_send(resumed));
        }
    }
}
