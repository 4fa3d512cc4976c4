//! The CPU time of the commands that this program has run. Machines differ less in it than in real
//! time, since waiting and the number of cores do not count.

use std::io;
use std::process::{Child, ExitStatus};
use std::sync::{Mutex, PoisonError};

/// The unit of times in `/proc`.
const TICKS_PER_SECOND: u64 = 100;

/// The ticks of the builds in the background that have ended.
static BACKGROUND_TICKS: Mutex<u64> = Mutex::new(0);

/// CPU seconds of all children that have ended, with their descendants.
#[derive(Clone, Copy)]
pub(crate) struct Used {
    pub(crate) by_steps_s: u64,
    pub(crate) in_background_s: u64,
}

/// What was used so far. `None`: this system has no `/proc`.
pub(crate) fn used() -> Option<Used> {
    let background = BACKGROUND_TICKS.lock().unwrap_or_else(PoisonError::into_inner);
    Some(Used {
        by_steps_s: (ticks()? - *background) / TICKS_PER_SECOND,
        in_background_s: *background / TICKS_PER_SECOND,
    })
}

/// [`Child::try_wait`] for a build in the background, whose time belongs to no step.
pub(crate) fn try_wait_in_background(child: &mut Child) -> io::Result<Option<ExitStatus>> {
    let mut background = BACKGROUND_TICKS.lock().unwrap_or_else(PoisonError::into_inner);
    let before = ticks();
    let status = child.try_wait()?;
    if let (Some(_), Some(before), Some(after)) = (status, before, ticks()) {
        *background += after - before;
    }
    Ok(status)
}

fn ticks() -> Option<u64> {
    ticks_of_children(&std::fs::read_to_string("/proc/self/stat").ok()?)
}

/// The sum of `cutime` and `cstime`. The program's name before them may have any characters.
fn ticks_of_children(stat: &str) -> Option<u64> {
    let fields = stat.rsplit_once(')')?.1.split_whitespace();
    fields.skip(13).take(2).map(|field| field.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_of_children_counts() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 90 80 0 0 1 20 300 4000 20 0 1 0";
        assert_eq!(ticks_of_children(stat), Some(4_300));
    }
}
