//! The rate stays within its limits, falls while clients wait, and never reaches zero.

use std::time::Duration;

use super::{Limits, Throttle};
use starling_runtime::time::Instant;

const LIMITS: Limits = Limits { min: 1_000, max: 64_000 };

/// Asks questions of 500 bytes one after the other for `seconds`. Returns the bytes that they
/// moved.
fn ask(throttle: &mut Throttle, start: Instant, seconds: u64, clients_wait: bool) -> u64 {
    let end = start + Duration::from_secs(seconds);
    let mut now = start;
    let mut bytes = 0;
    loop {
        let turn = throttle.turn(now);
        now = turn.at.max(now) + Duration::from_millis(1);
        if now > end {
            return bytes;
        }
        bytes += 500;
        throttle.spent(now, turn, 500, clients_wait);
    }
}

#[test]
fn rate_rises_to_the_ceiling_and_no_more_is_moved() {
    let start = Instant::from_nanos(1);
    let mut throttle = Throttle::new(LIMITS, start);
    ask(&mut throttle, start, 10, false);
    assert!((throttle.rate() - 64_000.0).abs() < 1.0, "{}", throttle.rate());
    let later = start + Duration::from_secs(10);
    let bytes = ask(&mut throttle, later, 10, false);
    assert!((600_000..=650_000).contains(&bytes), "{bytes}");
}

#[test]
fn waiting_clients_slow_it_down_to_the_floor() {
    let start = Instant::from_nanos(1);
    let mut throttle = Throttle::new(LIMITS, start);
    assert!(!throttle.is_slowed());
    ask(&mut throttle, start, 20, true);
    assert!(throttle.is_slowed());
    assert!((throttle.rate() - 1_000.0).abs() < 1.0, "{}", throttle.rate());
    let bytes = ask(&mut throttle, start + Duration::from_secs(20), 10, true);
    assert!((9_000..=11_000).contains(&bytes), "{bytes}");
    ask(&mut throttle, start + Duration::from_secs(30), 2, false);
    assert!(!throttle.is_slowed());
}

#[test]
fn rate_is_halved_once_a_second() {
    let start = Instant::from_nanos(1);
    let mut throttle = Throttle::new(LIMITS, start);
    ask(&mut throttle, start, 10, false);
    let bad = start + Duration::from_secs(10);
    ask(&mut throttle, bad, 1, true);
    assert!((throttle.rate() - 32_000.0).abs() < 1.0, "{}", throttle.rate());
    ask(&mut throttle, bad + Duration::from_secs(1), 1, true);
    assert!((throttle.rate() - 16_000.0).abs() < 1.0, "{}", throttle.rate());
}

#[test]
fn large_message_is_paid_for_before_the_next() {
    let start = Instant::from_nanos(1);
    let mut throttle = Throttle::new(Limits { min: 1_000, max: 1_000 }, start);
    let turn = throttle.turn(start);
    assert_eq!(turn.at, start);
    throttle.spent(start, turn, 5_000, false);
    let wait = throttle.turn(start).at.since(start);
    assert!((4.9..=5.1).contains(&wait.as_secs_f64()), "{wait:?}");
}

#[test]
fn questions_that_wait_for_one_debt_take_turns() {
    let start = Instant::from_nanos(1);
    let rate = 64 << 20;
    let mut throttle = Throttle::new(Limits { min: rate, max: rate }, start);
    let turns: Vec<_> = (0..8).map(|_| throttle.turn(start)).collect();
    for (at, turn) in turns.iter().enumerate() {
        // 64 KiB each, at 64 MiB a second.
        let wait = turn.at.since(start).as_secs_f64() * 1_024.0;
        assert!((wait - at as f64).abs() < 0.01, "turn {at} after {wait} / 1,024 s");
    }
    // Small messages give the rest back: as if only 8 KiB had been reserved.
    for turn in turns {
        throttle.spent(start, turn, 1 << 10, false);
    }
    let wait = throttle.turn(start).at.since(start).as_secs_f64() * 1_024.0;
    assert!((wait - 0.125).abs() < 0.01, "{wait} / 1,024 s");
}

#[test]
fn questions_make_way_for_hints_down_to_the_floor() {
    let bytes_beside = |hint_bytes: usize| {
        let start = Instant::from_nanos(1);
        let mut throttle = Throttle::new(LIMITS, start);
        ask(&mut throttle, start, 10, false);
        let mut now = start + Duration::from_secs(10);
        let mut bytes = 0;
        while now < start + Duration::from_secs(20) {
            throttle.hint_sent(now, hint_bytes);
            let turn = throttle.turn(now);
            now = turn.at + Duration::from_millis(1);
            throttle.spent(now, turn, 500, false);
            bytes += 500;
        }
        bytes
    };
    let beside_few = bytes_beside(500);
    assert!((290_000..=350_000).contains(&beside_few), "{beside_few}");
    let beside_many = bytes_beside(1_000_000);
    assert!((9_000..=12_000).contains(&beside_many), "{beside_many}");
}
