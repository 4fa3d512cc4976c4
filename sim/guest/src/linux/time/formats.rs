//! The two structures in which calls pass a time.

use std::time::Duration;

use libc::EINVAL;
use linux_raw_sys::general::{timespec, timeval};

use crate::linux::memory::layouts::Plain;
use crate::linux::{Result, require};

/// Longer times would overflow the clock of the world.
const SECONDS_MAX: i64 = 1 << 32;

pub(crate) trait Time: Plain {
    fn of(time: Duration) -> Self;

    /// As a `timespec`, valid or not.
    fn exact(self) -> timespec;

    fn duration(self) -> Result<Duration> {
        let timespec { tv_sec, tv_nsec } = self.exact();
        require(tv_sec >= 0 && (0..1_000_000_000).contains(&tv_nsec), EINVAL)?;
        Ok(Duration::new(tv_sec.min(SECONDS_MAX) as u64, tv_nsec as u32))
    }
}

impl Time for timespec {
    fn of(time: Duration) -> Self {
        Self { tv_sec: time.as_secs() as i64, tv_nsec: time.subsec_nanos().into() }
    }

    fn exact(self) -> timespec {
        self
    }
}

impl Time for timeval {
    fn of(time: Duration) -> Self {
        Self { tv_sec: time.as_secs() as i64, tv_usec: time.subsec_micros().into() }
    }

    fn exact(self) -> timespec {
        timespec { tv_sec: self.tv_sec, tv_nsec: self.tv_usec.saturating_mul(1_000) }
    }
}
