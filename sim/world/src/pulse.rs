//! Shows another process how far the run is, and what it is busy with. No run depends on it.

use std::cell::Cell;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::sync::lock;

/// The simulated time in nanoseconds, and the words of a [`Label`].
pub type Cells = (AtomicU64, [AtomicU64; 8]);

static ATTACHED: Mutex<Option<&Cells>> = Mutex::new(None);

thread_local! {
    static OF_RUN: Cell<Option<&'static Cells>> = const { Cell::new(None) };
}

/// The first 64 bytes of a text, with zeros after a shorter one.
#[derive(Clone, Copy, Debug)]
pub struct Label([u8; 64]);

impl Label {
    /// Cuts or pads `text`.
    pub fn new(text: &str) -> Self {
        Self(std::array::from_fn(|at| text.as_bytes().get(at).copied().unwrap_or(0)))
    }
}

/// Lets the later runs of this process write to `cells`.
pub fn attach(cells: &'static Cells) {
    *lock(&ATTACHED) = Some(cells);
}

/// Says what runs from now on.
pub fn show(label: &Label) {
    let Some((_, words)) = OF_RUN.get() else { return };
    for (word, bytes) in words.iter().zip(label.0.as_chunks().0) {
        word.store(u64::from_ne_bytes(*bytes), Relaxed);
    }
}

pub(crate) fn begin() {
    OF_RUN.set(*lock(&ATTACHED));
}

pub(crate) fn beat(now_ns: u64) {
    OF_RUN.get().inspect(|(time, _)| time.store(now_ns, Relaxed));
}
