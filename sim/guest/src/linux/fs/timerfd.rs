//! A timer as a file.

use std::rc::Rc;

use libc::EINVAL;

use super::bell::Bell;
use super::file::FileOps;
use crate::linux::time::timer::Timer;
use crate::linux::{Result, require};

pub(crate) struct TimerFile {
    pub(crate) timer: Rc<Timer>,
    bell: Bell,
}

impl TimerFile {
    pub(crate) fn new(clock: i32) -> Self {
        let bell = Bell::default();
        let rung = bell.clone();
        Self { timer: Timer::new(clock, move |_| rung.ring()), bell }
    }
}

impl FileOps for TimerFile {
    fn mode(&self) -> u32 {
        0
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.bell)
    }

    fn events(&self) -> i32 {
        let is_due = self.timer.next.get().is_some_and(|next| next.left().is_zero());
        if is_due { libc::EPOLLIN } else { 0 }
    }

    fn receive(&self, limit: usize, _: bool) -> Result<Vec<u8>> {
        require(limit >= 8, EINVAL)?;
        let count = self.timer.take();
        require(count > 0, libc::EAGAIN)?;
        self.timer.waker.borrow().wake_by_ref();
        Ok(count.to_ne_bytes().to_vec())
    }
}
