//! Which faults a simulation draws, and on which roles.

/// A kind of fault. `sim/docs/faults.md` describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// Some nodes are cut off from the others.
    Partition,
    /// Packets pass in one direction only.
    OneWay,
    /// One node is cut off, at times from clients too.
    Isolate,
    /// One zone is cut off.
    ZoneSplit,
    /// A link gets up to 6 s of delay.
    SlowLink,
    /// A link loses up to 80 % of its packets.
    LossyLink,
    /// A link is cut and whole by turns.
    FlappingLink,
    /// UDP datagrams are lost or doubled.
    LossyDatagrams,
    /// The nodes are stopped and started in turn.
    RollingRestart,
    /// All processes are killed, and start one after the other.
    FullRestart,
    /// A process is killed, and stays down for 10 s or more.
    Away,
    /// Fewer than half of the processes are killed.
    CrashMinority,
    /// Several processes are paused.
    PauseMany,
    /// A process is killed. What it wrote stays.
    Crash,
    /// Machines lose their power, and a part of what they have not synced.
    PowerLoss,
    /// A process is paused.
    Pause,
    /// A process is paused for 13 s or more.
    LongPause,
    /// A clock runs up to 10 % fast or slow.
    ClockDrift,
    /// A wall clock jumps, and jumps back.
    ClockStep,
    /// A disk is up to 1,000 times slower.
    SlowDisk,
    /// All wall clocks jump forward by hours.
    HoursPass,
    /// Fsyncs fail, and their data is lost.
    FailingFsync,
    /// A disk fills up.
    DiskFull,
    /// Reads of a disk fail.
    FailingReads,
    /// Writes to a disk fail.
    FailingWrites,
    /// A node comes back with an older copy of its disk.
    RolledBackDisk,
    /// A node comes back with an empty disk.
    WipedDisk,
}

/// The number of kinds at the start of [`Fault::ALL`] that any service should bear.
const USUAL: usize = 20;

impl Fault {
    /// All kinds, the [usual](Faults::usual) ones first.
    pub const ALL: &[Self] = &[
        Self::Partition,
        Self::OneWay,
        Self::Isolate,
        Self::ZoneSplit,
        Self::SlowLink,
        Self::LossyLink,
        Self::FlappingLink,
        Self::LossyDatagrams,
        Self::RollingRestart,
        Self::FullRestart,
        Self::Away,
        Self::CrashMinority,
        Self::PauseMany,
        Self::Crash,
        Self::PowerLoss,
        Self::Pause,
        Self::LongPause,
        Self::ClockDrift,
        Self::ClockStep,
        Self::SlowDisk,
        Self::HoursPass,
        Self::FailingFsync,
        Self::DiskFull,
        Self::FailingReads,
        Self::FailingWrites,
        Self::RolledBackDisk,
        Self::WipedDisk,
    ];

    /// The name in plans and reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Partition => "partition",
            Self::OneWay => "one_way",
            Self::Isolate => "isolate",
            Self::ZoneSplit => "zone_split",
            Self::SlowLink => "slow_link",
            Self::LossyLink => "lossy_link",
            Self::FlappingLink => "flapping_link",
            Self::LossyDatagrams => "lossy_datagrams",
            Self::RollingRestart => "rolling_restart",
            Self::FullRestart => "full_restart",
            Self::Away => "away",
            Self::CrashMinority => "crash_minority",
            Self::PauseMany => "pause_many",
            Self::Crash => "crash",
            Self::PowerLoss => "power_loss",
            Self::Pause => "pause",
            Self::LongPause => "long_pause",
            Self::ClockDrift => "clock_drift",
            Self::ClockStep => "clock_step",
            Self::SlowDisk => "slow_disk",
            Self::HoursPass => "hours_pass",
            Self::FailingFsync => "failing_fsync",
            Self::DiskFull => "disk_full",
            Self::FailingReads => "failing_reads",
            Self::FailingWrites => "failing_writes",
            Self::RolledBackDisk => "rolled_back_disk",
            Self::WipedDisk => "wiped_disk",
        }
    }
}

/// The faults from which seeds draw.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Faults(Vec<(Fault, Option<String>)>);

impl Faults {
    /// No faults. Packets are still delayed, and on some seeds lost or reordered.
    pub const fn none() -> Self {
        Self(Vec::new())
    }

    /// The faults that any service should bear: those of network and processes, power loss, clock
    /// drift and steps, and slow disks. No disk fails or forgets what was synced.
    pub fn usual() -> Self {
        Self(Fault::ALL[..USUAL].iter().map(|fault| (*fault, None)).collect())
    }

    /// Adds `fault` on all roles.
    pub fn with(mut self, fault: Fault) -> Self {
        self.0.push((fault, None));
        self
    }

    /// Adds `fault` on one role.
    pub fn on(mut self, role: &str, fault: Fault) -> Self {
        self.0.push((fault, Some(role.to_owned())));
        self
    }

    /// Removes `fault` from all roles.
    pub fn without(mut self, fault: Fault) -> Self {
        self.0.retain(|(kind, _)| *kind != fault);
        self
    }

    /// The name of each kind, with its role.
    pub(super) fn kinds(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        self.0.iter().map(|(fault, role)| (fault.name(), role.as_deref()))
    }

    pub(super) fn names(&self) -> Vec<&'static str> {
        self.kinds().map(|(name, _)| name).collect()
    }

    pub(super) fn roles(&self) -> impl Iterator<Item = &str> {
        self.kinds().filter_map(|(_, role)| role)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dice::Dice;
    use crate::machine::NodeNo;
    use crate::plan::draw;

    #[test]
    fn each_kind_is_drawn_under_its_name() {
        let (mut die, nodes) = (Dice::new(1).stream("test", 0, 0), [NodeNo(1), NodeNo(2)]);
        for fault in Fault::ALL {
            assert_eq!(
                draw::kind(&mut die, &nodes, 2, fault.name(), nodes[0]).name(),
                fault.name()
            );
        }
        assert_eq!(Faults::usual().names().last(), Some(&"slow_disk"));
    }
}
