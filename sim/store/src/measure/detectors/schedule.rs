//! The faults and settings of a run: plain data, drawn from a seed before the run.

use std::time::Duration;

use starling::runtime::time::Instant;

use crate::dice::Dice;

use super::MemberIndex;
use super::network::Network;

/// Start of every run. It is not 0, so that a detector can subtract from it.
pub const BEGIN: Instant = Instant::from_nanos(1_000_000_000_000);

/// A change to a member or a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Incident {
    /// The member dies without a message to the others.
    Crash(MemberIndex),
    /// The dead member starts again, and remembers nothing.
    Restart(MemberIndex),
    /// The process of the member stops. Datagrams to it wait.
    Pause(MemberIndex),
    /// The stopped process continues.
    Resume(MemberIndex),
    /// The link from the first member to the second drops all datagrams.
    Cut(MemberIndex, MemberIndex),
    /// The cut link works again.
    Heal(MemberIndex, MemberIndex),
}

/// The settings and incidents of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// Seed of all random draws.
    pub seed: u64,
    /// Number of members.
    pub members: usize,
    /// Number of seeds. These are the first members.
    pub seeds: usize,
    /// Longest time from [`BEGIN`] to the start of a member.
    pub spread: Duration,
    /// Time before the measurement, in which members find each other and learn heartbeat intervals.
    pub warm_up: Duration,
    /// Length of the run, with the warm-up.
    pub length: Duration,
    /// Loss and copies on all links.
    pub network: Network,
    /// Incidents, ordered by time.
    pub incidents: Vec<(Instant, Incident)>,
}

impl Schedule {
    /// A run without incidents: two seeds, starts within a second, two minutes of warm-up, then
    /// `measured`.
    pub fn quiet(seed: u64, members: usize, measured: Duration) -> Self {
        let warm_up = Duration::from_secs(120);
        Self {
            seed,
            members,
            seeds: 2.min(members),
            spread: Duration::from_secs(1),
            warm_up,
            length: warm_up + measured,
            network: Network::default(),
            incidents: Vec::new(),
        }
    }

    /// The end of the warm-up.
    pub(crate) fn measured_from(&self) -> Instant {
        BEGIN + self.warm_up
    }

    /// The end of the run.
    pub fn end(&self) -> Instant {
        BEGIN + self.length
    }

    /// Crashes a random member in the first ten seconds, and restarts it after `away`.
    pub(crate) fn with_crash(mut self, away: Duration) -> Self {
        let mut die = Dice::new(self.seed).stream("lab crash", 0, 0);
        let victim = die.index(self.members);
        let at = self.measured_from() + Duration::from_millis(die.within(0, 9_999));
        self.incidents.push((at, Incident::Crash(victim)));
        self.incidents.push((at + away, Incident::Restart(victim)));
        self
    }

    /// Pauses a random member for `pause` in each minute.
    pub(crate) fn with_pauses(mut self, pause: Duration) -> Self {
        let mut die = Dice::new(self.seed).stream("lab pauses", 0, 0);
        let minute = Duration::from_secs(60);
        assert!(pause < minute / 2, "a pause of {pause:?} may not end before the next");
        let room_ms = u64::try_from((minute - pause).as_millis()).expect("a minute is short");
        let mut from = self.measured_from();
        while from + minute <= self.end() {
            let at = from + Duration::from_millis(die.within(0, room_ms - 1));
            let index = die.index(self.members);
            self.incidents.push((at, Incident::Pause(index)));
            self.incidents.push((at + pause, Incident::Resume(index)));
            from += minute;
        }
        self
    }

    /// Cuts the link from one random member to another, in this direction only, until the end.
    pub(crate) fn with_bad_link(mut self) -> Self {
        let (from, to) = self.two_members();
        self.incidents.push((self.measured_from(), Incident::Cut(from, to)));
        self
    }

    /// Cuts the link between two random members for `half`, heals it for `half`, and repeats this.
    pub(crate) fn with_flapping_link(mut self, half: Duration) -> Self {
        let (one, other) = self.two_members();
        let mut at = self.measured_from();
        let mut cut = true;
        while at < self.end() {
            for (from, to) in [(one, other), (other, one)] {
                let incident = if cut { Incident::Cut(from, to) } else { Incident::Heal(from, to) };
                self.incidents.push((at, incident));
            }
            cut = !cut;
            at += half;
        }
        self
    }

    fn two_members(&self) -> (MemberIndex, MemberIndex) {
        let mut die = Dice::new(self.seed).stream("lab link", 0, 0);
        let one = die.index(self.members);
        let other = (one + 1 + die.index(self.members - 1)) % self.members;
        (one, other)
    }
}
