//! What wrong clocks, suspends and silences do to the time of a key.

use proptest::prelude::*;

use super::*;

const SLOW: u64 = 3_600_000;
const RIGHT: u64 = 2 * SLOW;
const FAST: u64 = 3 * SLOW;

fn local(monotonic_ms: u64, wall_ms: u64) -> LocalTime {
    LocalTime { monotonic: Instant::from_nanos(monotonic_ms * 1_000_000), wall_ms }
}

fn clocks(count: usize, now: LocalTime, readings: impl IntoIterator<Item = Reading>) -> Clocks {
    let majority = Need { of: (0..count).collect(), required: count as u8 / 2 + 1 };
    Clocks { now, replicas: readings.into_iter().enumerate().collect(), majorities: vec![majority] }
}

/// A reading of the right time that took `ms`, and the moment of its response.
fn late(ms: u64, own_ms: u64) -> (Reading, LocalTime) {
    let now = local(ms, own_ms);
    (Reading { wall_ms: RIGHT, sent: local(0, own_ms - ms), heard: now.monotonic }, now)
}

#[test]
fn without_a_majority_any_other_clock_keeps_a_value() {
    for (own_ms, expected) in [
        (SLOW, (SLOW, RIGHT)),
        (RIGHT - 1_999, (RIGHT - 1_999, RIGHT - 1_999)),
        (FAST, (RIGHT + 9_000, FAST)),
    ] {
        let (late, now) = late(9_000, own_ms);
        assert_eq!((late.at(now), late.roughly_at(local(13_001, own_ms + 4_001))), (None, None));
        let time = clocks(3, now, [late]).time(|| [late]);
        assert_eq!((time.now_ms, time.latest_ms), expected);
    }
}

#[test]
fn no_minority_ends_a_value_early_whatever_the_own_clock_shows() {
    for (known, expected) in [
        (&[RIGHT, RIGHT, FAST][..], Some((RIGHT, RIGHT))),
        (&[SLOW, RIGHT, RIGHT], Some((RIGHT, RIGHT))),
        (&[FAST, SLOW, RIGHT], Some((RIGHT, RIGHT))),
        (&[RIGHT, FAST], Some((RIGHT, FAST))),
        (&[SLOW, RIGHT], Some((SLOW, RIGHT))),
        (&[FAST], None),
    ] {
        for own_ms in [SLOW, RIGHT, FAST] {
            let expected = expected.map(|(now_ms, latest_ms)| {
                let stamp_ms = own_ms.clamp(now_ms, latest_ms);
                MajorityTime { certain_ms: now_ms, now_ms, latest_ms, stamp_ms }
            });
            let now = local(0, own_ms);
            let readings = known.iter().map(|&wall_ms| Reading { wall_ms, ..Reading::own(now) });
            assert_eq!(clocks(3, now, readings).majority(), expected, "{known:?} at {own_ms}");
        }
    }
}

#[test]
fn a_late_response_neither_shortens_a_ttl_nor_outvotes_a_right_clock() {
    let time = |own_ms| {
        let (late, now) = late(3_000, own_ms);
        clocks(3, now, [late; 2]).majority().unwrap()
    };
    let now_ms = RIGHT + 3_000;
    assert_eq!(time(now_ms), MajorityTime { certain_ms: RIGHT, ..MajorityTime::of_one(now_ms) });
    assert_eq!((time(SLOW).latest_ms, time(FAST).certain_ms), (now_ms, RIGHT));
    for (ms, counts) in [(4_000, true), (4_001, false)] {
        let (late, now) = late(ms, RIGHT);
        assert_eq!(late.at(now).is_some(), counts);
    }
}

#[test]
fn a_node_that_hears_nobody_remembers_that_its_clock_is_wrong_until_that_is_set() {
    for (was_ms, is_ms, expected) in [
        (SLOW, SLOW, [SLOW, RIGHT, RIGHT]),
        (FAST, FAST, [RIGHT, RIGHT, FAST]),
        (SLOW, RIGHT, [RIGHT; 3]),
        (RIGHT, FAST, [FAST; 3]),
    ] {
        let (old, now) = (late(0, was_ms).0, local(60_000, is_ms + 60_000));
        let time = clocks(3, now, [Reading::own(now), old, old]).time(|| [old]);
        assert_eq!([time.now_ms, time.stamp_ms, time.latest_ms].map(|ms| ms - 60_000), expected);
    }
}

#[derive(Clone, Copy, Debug)]
enum Event {
    /// Time passes, and nobody is heard.
    Silence(u64),
    /// The machine that asks is suspended.
    Suspend(u64),
    /// One of the wrong clocks gets this offset.
    Step(usize, i64),
    /// The ping of a peer makes its next move: it is sent, is answered, or comes back.
    Ping(usize),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    // A step back by the very length of a suspend would hide both. So steps are whole seconds, and
    // suspends never add up to that.
    let offset_s = prop_oneof![Just(0), -9..9_i64, -200_000..200_000_i64];
    let event = prop_oneof![
        3 => prop_oneof![4 => 0..50_u64, 1 => 0..6_000_u64].prop_map(Event::Silence),
        1 => (0..30_u64).prop_map(|s| Event::Suspend(s * 1_000 + PARTED_MS + 1)),
        1 => (0..7_usize, offset_s).prop_map(|(at, s)| Event::Step(at, s * 1_000)),
        30 => (0..7_usize).prop_map(Event::Ping),
    ];
    prop::collection::vec(event, 0..300)
}

proptest! {
    /// Replica 0 asks. The wrong clocks are a minority, from `first` on.
    #[test]
    fn no_steps_suspends_or_silences_let_a_minority_shift_the_time(
        count in 3..8_usize, first in 0..2_usize, events in events(),
    ) {
        let wrong = first..first + (count - 1) / 2;
        let (mut true_ms, mut monotonic_ms, mut offsets) = (1_u64 << 40, 0, vec![0; count]);
        let (mut pings, mut readings) = (vec![None; count], vec![None; count]);
        for event in events {
            match event {
                Event::Silence(ms) => (true_ms, monotonic_ms) = (true_ms + ms, monotonic_ms + ms),
                Event::Suspend(ms) => true_ms += ms,
                Event::Step(at, ms) => offsets[first + at % wrong.len()] = ms,
                Event::Ping(_) => {}
            }
            let wall_ms = |at: usize| true_ms.saturating_add_signed(offsets[at]);
            let now = local(monotonic_ms, wall_ms(0));
            if let Event::Ping(at) = event {
                let at = at % count;
                match pings[at].take() {
                    None => pings[at] = Some((now, None)),
                    Some((sent, None)) => pings[at] = Some((sent, Some(wall_ms(at)))),
                    Some((sent, Some(wall_ms))) => {
                        readings[at] = Some(Reading { wall_ms, sent, heard: now.monotonic });
                    }
                }
            }
            readings[0] = Some(Reading::own(now));
            let known = || readings.iter().flatten().copied();
            let clocks = clocks(count, now, known());
            let (majority, time) = (clocks.majority(), clocks.time(known));
            prop_assert!(majority.is_none_or(|time| time.certain_ms <= true_ms));

            // How far the slowest round trip of the right clocks leaves the time open.
            let right = (0..count).filter(|at| !wrong.contains(at));
            let right: Vec<_> = right.filter_map(|at| readings[at]?.at(now)).collect();
            let trip_ms = right.iter().map(|clock| clock.max_ms - clock.min_ms).max().unwrap_or(0);
            let error_ms = if first == 0 { trip_ms + TOLERANCE_MS } else { 0 };
            if majority.is_some() || first > 0 {
                prop_assert!(time.latest_ms + error_ms >= true_ms, "a TTL starts early");
                prop_assert!(time.now_ms <= true_ms + error_ms, "values expire early");
            }
            if right.len() > count / 2 {
                for ms in [time.now_ms, time.stamp_ms, time.latest_ms] {
                    prop_assert!(ms.abs_diff(true_ms) <= error_ms, "{time:?} at {true_ms}");
                }
            }
            prop_assert!(first == 0 || time.stamp_ms == true_ms, "a right clock is overruled");
        }
    }
}

#[test]
fn only_a_clock_that_half_of_all_contradict_is_off() {
    for (all, expected) in [
        (&[RIGHT, RIGHT, RIGHT + 2_000][..], &[None, None, Some(2_000)][..]),
        (&[RIGHT, RIGHT, RIGHT + 1_999], &[None; 3]),
        (&[RIGHT - 5_000, RIGHT, RIGHT, RIGHT], &[Some(-5_000), None, None, None]),
        (&[RIGHT, RIGHT + 5_000], &[Some(-5_000), Some(5_000)]),
    ] {
        let all: Vec<_> = all.iter().copied().map(Interval::exactly).collect();
        assert_eq!(all.iter().map(|one| offset_ms(*one, &all)).collect::<Vec<_>>(), expected);
    }
}
