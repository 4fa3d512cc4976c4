//! The calls that wait for signals, and signalfd.

use std::cell::Cell;
use std::time::Duration;

use libc::{EAGAIN, EINVAL};

use super::{Info, UNBLOCKABLE, pending, set_mask, take};
use crate::linux::fs::bell::Bell;
use crate::linux::fs::file::FileOps;
use crate::linux::memory::pointer::Ptr;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, require};

/// The size of a `signalfd_siginfo`.
const RECORD_BYTES: usize = 128;

/// Replaces the thread's mask by `mask`, if any, until the call returns.
pub(crate) fn mask_during_call(t: &Thread, mask: Option<u64>) {
    if let Some(mask) = mask {
        t.signals.saved_mask.set(Some(t.signals.mask.get()));
        set_mask(t, mask);
    }
}

/// `rt_sigsuspend`, and `pause` if there is no mask.
pub(crate) async fn suspend(t: &Thread, mask: Option<u64>) -> Result {
    mask_during_call(t, mask);
    t.wait(None, |_| None).await.map(|never| never.unwrap_or(0))
}

/// `rt_sigtimedwait`.
pub(crate) async fn wait(
    t: &Thread,
    set: u64,
    to: Ptr<'_, [u64; 16]>,
    limit: Option<Duration>,
) -> Result {
    let set = set & !UNBLOCKABLE;
    let info = t.wait(limit, |_| take(t, set)).await?;
    let info = info.ok_or(Error::Errno(EAGAIN))?;
    to.write_optional(&info.words()).map(|_| info.signal as u64)
}

/// A signalfd. It has the signals of the thread that uses it, also in a child process.
struct Signals {
    set: Cell<u64>,
    bell: Bell,
}

impl FileOps for Signals {
    fn mode(&self) -> u32 {
        0
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.bell)
    }

    fn events(&self) -> i32 {
        let Some(t) = Thread::current() else { return 0 };
        t.process.state.signals.bell.listen(self.bell.context().waker());
        if pending(&t) & self.set.get() == 0 { 0 } else { libc::EPOLLIN }
    }

    fn receive(&self, limit: usize, _: bool) -> Result<Vec<u8>> {
        require(limit >= RECORD_BYTES, EINVAL)?;
        let next = || take(&*Thread::current()?, self.set.get());
        let bytes: Vec<u8> =
            std::iter::from_fn(next).take(limit / RECORD_BYTES).flat_map(record).collect();
        require(!bytes.is_empty(), EAGAIN).map(|()| bytes)
    }
}

/// The `signalfd_siginfo`.
fn record(Info { signal, code, fields: [first, second] }: Info) -> Vec<u8> {
    let mut fields = [0u32; RECORD_BYTES / 4];
    (fields[0], fields[2]) = (signal as u32, code as u32);
    let (low, high) = (first as u32, (first >> 32) as u32);
    if code == libc::SI_TIMER {
        (fields[6], fields[8]) = (low, high);
    } else {
        (fields[3], fields[4]) = (low, high);
    }
    if code > 0 {
        fields[10] = second as u32;
    } else {
        fields[11..14].copy_from_slice(&[second as u32, second as u32, (second >> 32) as u32]);
    }
    fields.into_iter().flat_map(u32::to_ne_bytes).collect()
}

/// `signalfd4`.
pub(crate) fn descriptor(t: &Thread, number: u64, set: u64, flags: i32) -> Result {
    let set = set & !UNBLOCKABLE;
    if number as i32 == -1 {
        let signals = Signals { set: set.into(), bell: Bell::default() };
        return t.process.descriptors.open(signals, flags | libc::O_RDWR);
    }
    let open = t.process.descriptors.get(number)?;
    let signals: &Signals = open.expect(EINVAL)?;
    signals.set.set(set);
    signals.bell.ring();
    Ok(u64::from(number as u32))
}
