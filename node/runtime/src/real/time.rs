//! Clocks and timers of the operating system.

use std::future::Future;
use std::sync::OnceLock;
use std::time::Duration;

/// A time of the monotonic clock. It never goes back, and only this process can use it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(u64);

impl Instant {
    /// Reads the monotonic clock.
    pub fn now() -> Self {
        now()
    }

    /// Returns the time from `self` until now; zero if `self` is later.
    pub fn elapsed(&self) -> Duration {
        now().since(*self)
    }

    /// The same as [`since`](Self::since).
    pub const fn duration_since(&self, earlier: Instant) -> Duration {
        self.since(earlier)
    }

    /// The same as [`since`](Self::since).
    pub const fn saturating_duration_since(&self, earlier: Instant) -> Duration {
        self.since(earlier)
    }

    /// Returns the time from `earlier` to `self`; `None` if `earlier` is later.
    pub fn checked_duration_since(&self, earlier: Instant) -> Option<Duration> {
        self.0.checked_sub(earlier.0).map(Duration::from_nanos)
    }

    /// Returns a later time; `None` beyond the clock's range.
    pub fn checked_add(&self, duration: Duration) -> Option<Instant> {
        self.0.checked_add(duration.as_nanos().try_into().ok()?).map(Self)
    }

    /// Returns an earlier time; `None` before the clock's origin, which may be only a second ago.
    pub fn checked_sub(&self, duration: Duration) -> Option<Instant> {
        self.0.checked_sub(duration.as_nanos().try_into().ok()?).map(Self)
    }

    /// Returns the time `ns` nanoseconds after the clock's origin. For tests, and for code that
    /// gets the time as data.
    pub const fn from_nanos(ns: u64) -> Self {
        Self(ns)
    }

    /// Returns the nanoseconds since the clock's origin.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns the time from `earlier` to `self`; zero if `earlier` is later.
    pub const fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl std::ops::Add<Duration> for Instant {
    type Output = Instant;
    fn add(self, rhs: Duration) -> Instant {
        Instant(self.0.saturating_add(u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl std::ops::AddAssign<Duration> for Instant {
    fn add_assign(&mut self, rhs: Duration) {
        *self = *self + rhs;
    }
}

impl std::ops::Sub for Instant {
    type Output = Duration;
    fn sub(self, rhs: Instant) -> Duration {
        self.since(rhs)
    }
}

/// Panics where [`Instant::checked_sub`] returns `None`.
impl std::ops::Sub<Duration> for Instant {
    type Output = Instant;
    #[track_caller]
    fn sub(self, rhs: Duration) -> Instant {
        self.checked_sub(rhs).expect("this is before the start of the process: use `checked_sub`")
    }
}

/// The time limit of [`timeout`] or [`timeout_at`] has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("deadline passed")]
pub struct Elapsed;

impl From<Elapsed> for std::io::Error {
    fn from(_: Elapsed) -> Self {
        std::io::ErrorKind::TimedOut.into()
    }
}

fn origin() -> tokio::time::Instant {
    static ORIGIN: OnceLock<tokio::time::Instant> = OnceLock::new();
    *ORIGIN.get_or_init(tokio::time::Instant::now)
}

/// Reads the monotonic clock.
pub fn now() -> Instant {
    let elapsed = tokio::time::Instant::now().duration_since(origin());
    // Start at one second, so that `Instant::from_nanos(0)` is before every reading.
    Instant(1_000_000_000 + u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX / 2))
}

/// Returns the wall clock in milliseconds since the Unix epoch. It may jump either way.
pub fn wall_clock_ms() -> u64 {
    let since_epoch = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since_epoch.map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX))
}

fn to_tokio(at: Instant) -> tokio::time::Instant {
    origin() + Duration::from_nanos(at.0.saturating_sub(1_000_000_000))
}

/// Waits for `duration`. The real world rounds to milliseconds.
pub async fn sleep(duration: Duration) {
    tokio::time::sleep(duration).await;
}

/// Waits until the monotonic clock reads `deadline`.
pub async fn sleep_until(deadline: Instant) {
    tokio::time::sleep_until(to_tokio(deadline)).await;
}

/// Runs `future` for at most `duration`, and drops it then.
///
/// # Errors
/// [`Elapsed`] if the time passed first.
pub async fn timeout<F: Future>(duration: Duration, future: F) -> Result<F::Output, Elapsed> {
    tokio::time::timeout(duration, future).await.map_err(|_| Elapsed)
}

/// Runs `future` until `deadline` at most, and drops it then.
///
/// # Errors
/// [`Elapsed`] if the time passed first.
pub async fn timeout_at<F: Future>(deadline: Instant, future: F) -> Result<F::Output, Elapsed> {
    tokio::time::timeout_at(to_tokio(deadline), future).await.map_err(|_| Elapsed)
}
