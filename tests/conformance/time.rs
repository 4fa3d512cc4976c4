//! Rows: clocks and timers.

use std::sync::Arc;
use std::time::Duration;

use starling::runtime::time::{self, Instant};
use starling::runtime::{event, rng, task};
use tokio::sync::Notify;

use crate::{Notes, row};

/// Notes a step when it is dropped.
pub(crate) struct NoteOnDrop(pub(crate) Notes, pub(crate) &'static str);

impl Drop for NoteOnDrop {
    fn drop(&mut self) {
        self.0.add(self.1);
    }
}

#[test]
fn timers_fire_in_order_of_their_deadlines() {
    row(&["10", "30", "50"], async |_world, notes| {
        loop {
            let (began, woken) = (time::now(), Notes::default());
            let sleepers = [50, 10, 30].map(|ms| {
                let woken = woken.clone();
                task::spawn(async move {
                    let is_early = time::now().since(began) < Duration::from_millis(5);
                    time::sleep_until(began + Duration::from_millis(ms)).await;
                    woken.add(ms.to_string());
                    is_early
                })
            });
            let mut all_were_early = true;
            for sleeper in sleepers {
                all_were_early &= sleeper.await.unwrap();
            }
            // On a busy machine, a deadline may pass before its timer is set.
            if all_were_early {
                return woken.steps().into_iter().for_each(|step| notes.add(step));
            }
        }
    });
}

#[test]
fn a_sleep_lasts_at_least_as_long_as_asked() {
    row(&["monotonic: true", "wall: true"], async |_world, notes| {
        let (before, wall_before) = (time::now(), time::wall_clock_ms());
        time::sleep(Duration::from_millis(25)).await;
        let slept = time::now().since(before);
        notes.add(format!("monotonic: {}", slept >= Duration::from_millis(25)));
        notes.add(format!("wall: {}", time::wall_clock_ms() - wall_before >= 24));
    });
}

#[test]
fn zero_sleep_yields_once() {
    row(&["other first", "slept"], async |_world, notes| {
        let mut turn = 0;
        let mut sleep = std::pin::pin!(time::sleep(Duration::ZERO));
        std::future::poll_fn(|cx| {
            turn += 1;
            let slept = sleep.as_mut().poll(cx);
            if turn == 1 {
                notes.add(if slept.is_pending() { "other first" } else { "at once" });
            }
            slept
        })
        .await;
        notes.add("slept");
    });
}

#[test]
fn past_deadlines_end_at_once() {
    row(&["slept", "pending: deadline passed", "ready: value"], async |_world, notes| {
        let past = Instant::from_nanos(0);
        time::sleep_until(past).await;
        notes.add("slept");
        let never = time::timeout_at(past, std::future::pending::<()>()).await;
        notes.add(format!("pending: {}", never.unwrap_err()));
        let ready = time::timeout_at(past, std::future::ready("value")).await;
        notes.add(format!("ready: {}", ready.unwrap()));
    });
}

#[test]
fn timeout_drops_its_future() {
    row(&["dropped", "deadline passed"], async |_world, notes| {
        let note = NoteOnDrop(notes.clone(), "dropped");
        let limited = time::timeout(Duration::from_millis(10), async move {
            let _note = note;
            std::future::pending::<()>().await;
        });
        notes.add(limited.await.unwrap_err().to_string());
    });
}

#[test]
fn dropped_sleep_does_not_wake_its_task() {
    row(&["woken by: notify"], async |_world, notes| {
        let notify = Arc::new(Notify::new());
        let waker = notify.clone();
        let notifier = task::spawn(async move {
            time::sleep(Duration::from_millis(10)).await;
            waker.notify_one();
        });
        let woken_by = tokio::select! {
            biased;
            () = notify.notified() => "notify",
            () = time::sleep(Duration::from_secs(600)) => "sleep",
        };
        notes.add(format!("woken by: {woken_by}"));
        notifier.await.unwrap();
    });
}

#[test]
fn monotonic_clock_never_goes_back() {
    row(&["after the origin: true", "sorted: true"], async |_world, notes| {
        let mut readings = vec![time::now()];
        notes.add(format!("after the origin: {}", readings[0] > Instant::from_nanos(0)));
        for _ in 0..100 {
            task::yield_now().await;
            readings.push(time::now());
        }
        notes.add(format!("sorted: {}", readings.is_sorted()));
    });
}

/// Both worlds promise different numbers. In simulation they also depend on the seed, which other
/// tests check. `event::note` has an effect in simulation only.
#[test]
fn generators_of_one_purpose_differ() {
    use rand::Rng as _;
    row(&["different: true"], async |_world, notes| {
        let draws = [rng::fork("row").next_u64(), rng::fork("row").next_u64()];
        event::note("row_ran", 0, 0);
        notes.add(format!("different: {}", draws[0] != draws[1]));
    });
}

#[test]
fn instants_have_the_arithmetic_of_tokio() {
    row(
        &["elapsed: true", "2s 1s 0ns 0ns", "None None None", "TimedOut"],
        async |_world, notes| {
            let (start, second) = (Instant::now(), Duration::from_secs(1));
            let late = time::timeout(second / 100, std::future::pending::<()>()).await.unwrap_err();
            notes.add(format!("elapsed: {}", start.elapsed() >= second / 100));
            let mut end = start.checked_add(second).unwrap();
            end += second;
            notes.add(format!(
                "{:?} {:?} {:?} {:?}",
                end - start,
                (end - second).duration_since(start),
                start - end,
                start.saturating_duration_since(end)
            ));
            notes.add(format!(
                "{:?} {:?} {:?}",
                start.checked_duration_since(end),
                start.checked_add(Duration::MAX),
                start.checked_sub(Duration::MAX)
            ));
            notes.add(format!("{:?}", std::io::Error::from(late).kind()));
        },
    );
}

#[test]
fn an_interval_ticks_at_once_and_then_in_its_period() {
    row(&["waits: true", "10ms true", "20ms true"], async |_world, notes| {
        let mut slow = time::interval(Duration::from_secs(3_600));
        slow.tick().await;
        slow.reset_immediately();
        slow.tick().await;
        slow.reset_immediately();
        slow.reset();
        let early = time::timeout(Duration::from_millis(10), slow.tick()).await;
        notes.add(format!("waits: {}", early.is_err()));
        let mut quick = time::interval(Duration::from_millis(10));
        let first = quick.tick().await;
        for _ in 0..2 {
            let due = quick.tick().await;
            notes.add(format!("{:?} {}", due - first, Instant::now() >= due));
        }
    });
}

#[test]
fn missed_ticks_come_in_a_burst_or_later_or_never() {
    use time::MissedTickBehavior::{Burst, Delay, Skip};
    row(
        &[
            "Burst: next true, on schedule true",
            "Delay: next false, on schedule false",
            "Skip: next false, on schedule true",
        ],
        async |_world, notes| {
            let period = Duration::from_nanos(20_000_003);
            for behavior in [Burst, Delay, Skip] {
                let mut ticks = time::interval_at(Instant::now() - period * 7 / 2, period);
                ticks.set_missed_tick_behavior(behavior);
                let first = ticks.tick().await;
                let gap = ticks.tick().await - first;
                let is_on_schedule = gap.as_nanos().is_multiple_of(period.as_nanos());
                notes.add(format!(
                    "{behavior:?}: next {}, on schedule {is_on_schedule}",
                    gap == period
                ));
            }
        },
    );
}
