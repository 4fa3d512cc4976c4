//! Tells a crash loop from a service that ends now and then, as `restart` allows.
//!
//! A start has *failed* if the program ends by itself with an error. After that, the service is up
//! again once a start has lasted for 10 s.

use std::time::Duration;

use starling_harness::internal::Attempted;
use starling_harness::report::Finding;

/// A start after a failed one must last this long.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// Any other start must last this long, or end with exit code 0.
const STARTED_AFTER: Duration = Duration::from_secs(1);
/// A program that has never ended by itself within this time is meant to keep running.
const DAEMON_AFTER: Duration = Duration::from_secs(5);

/// The starts of one replica. Times count from the start of the run.
#[derive(Debug, Default)]
pub(super) struct Restarts {
    first_start: Option<Duration>,
    /// When the running program started.
    running_since: Option<Duration>,
    /// `None` until it ends by itself. True: only faults had ended it for some time before that.
    is_daemon: Option<bool>,
    /// The last start that ended by itself did its work.
    has_succeeded: bool,
    failures_in_a_row: u32,
    /// How the last failed start ended, and its output.
    pub(super) last_failure: Finding,
}

impl Restarts {
    pub(super) fn start(&mut self, now: Duration) {
        self.first_start.get_or_insert(now);
        self.running_since = Some(now);
    }

    /// Notes that the program has ended by itself, as `how` says.
    pub(super) fn end(&mut self, now: Duration, how: Finding) {
        let is_success = how.exit_code == Some(0);
        let (Some(first), Some(since)) = (self.first_start, self.running_since.take()) else {
            return;
        };
        let is_daemon = *self.is_daemon.get_or_insert(since > first && now - first >= DAEMON_AFTER);
        // A daemon may find its stale lock file, say "already running", and exit with 0.
        self.has_succeeded = is_success && !(is_daemon && now - since < STARTED_AFTER);
        if self.has_succeeded || now - since >= STABLE_AFTER {
            self.failures_in_a_row = 0;
        }
        if !self.has_succeeded {
            self.failures_in_a_row += 1;
            self.last_failure = how;
        }
    }

    /// How the last start has ended, if it and the one before have both failed.
    pub(super) fn repeated_failure(&self) -> Option<String> {
        (self.failures_in_a_row >= 2).then(|| self.last_failure.to_string())
    }

    /// The error says why the replica does not count as up yet.
    pub(super) fn check(&self, now: Duration) -> Attempted {
        let uptime = self.running_since.map_or(Duration::ZERO, |since| now - since);
        match self.failures_in_a_row {
            0 if self.has_succeeded || uptime >= STARTED_AFTER => Ok(()),
            0 => Err("it does not run".to_owned().into()),
            _ if uptime >= STABLE_AFTER => Ok(()),
            count => {
                let words =
                    format!("{count} starts in a row have ended by themselves, the last with ");
                Err(self.last_failure.clone().after(&words).into())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A replica whose first start a fault ends, if `is_killed`. From 20 s on, it has five starts
    /// of this length. True if it is up during the sixth, at some time.
    fn comes_up(is_killed: bool, length_ms: u64, is_success: bool) -> bool {
        let (mut restarts, mut now) = (Restarts::default(), Duration::from_secs(20));
        if is_killed {
            restarts.start(Duration::ZERO);
        }
        for _ in 0..5 {
            restarts.start(now);
            now += Duration::from_millis(length_ms);
            let mut how = Finding::new("exit code");
            how.exit_code = Some(i32::from(!is_success));
            restarts.end(now, how);
            now += Duration::from_secs(1);
        }
        restarts.start(now);
        restarts.check(now + Duration::from_millis(length_ms)).is_ok()
    }

    #[test]
    fn after_an_error_a_start_must_last_ten_seconds() {
        assert_eq!([1, 9_999, 10_000].map(|ms| comes_up(true, ms, false)), [false, false, true]);
    }

    #[test]
    fn exit_code_0_is_a_failure_only_for_a_daemon_that_ends_at_once() {
        assert!(comes_up(false, 1, true), "a program that has always ended at once");
        assert_eq!([999, 1_000].map(|ms| comes_up(true, ms, true)), [false, true]);
    }
}
