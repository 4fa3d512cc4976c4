//! Which replicas count for a request, and how many of them must answer.
//!
//! Each datacenter has replicas of its own. *Here* is the datacenter of the node that the client
//! asked, whichever node coordinates:
//!
//! | level | what must answer |
//! |---|---|
//! | `one`, `quorum`, `all`, a number | this many of the replicas here |
//! | `local` | the same as `quorum` |
//! | `each` | more than half of the replicas of each datacenter |
//! | `global` | more than half of all replicas |
//!
//! A datacenter may have nodes and no replicas that count: it has just been added, or has proxies
//! alone. Its requests count the first datacenter of the record that has some. All nodes choose the
//! same one, so that a read there sees the writes that were acked there.
//!
//! While N changes, in one datacenter at a time, reads count the replicas of before, and later
//! those of afterwards. Writes need both
//! ([record](crate::ring::record#another-number-of-copies)). A datacenter is added by a
//! change from 0, and removed by a change to 0.

use std::collections::BTreeMap;

use super::{Level, Need, Slots};
use crate::ring::record::Resize;
use crate::ring::{DatacenterId, ReplicaId, RingRecord};
use starling_runtime::mutant;

impl RingRecord {
    /// The datacenter called `name`; `None`: it never had replicas.
    pub fn datacenter(&self, name: &str) -> Option<DatacenterId> {
        let at = self.datacenters.iter().position(|known| known == name);
        at.map(|at| DatacenterId(at as u8))
    }

    /// All datacenters that ever had replicas.
    pub fn datacenter_ids(&self) -> impl Iterator<Item = DatacenterId> + use<> {
        (0..self.datacenters.len() as u8).map(DatacenterId)
    }

    /// The slots of the replicas in `datacenter`, ascending.
    pub fn slots_in(&self, datacenter: DatacenterId) -> impl Iterator<Item = usize> + '_ {
        let replicas = self.replicas.iter().enumerate();
        let inside = replicas.filter(move |(_, replica)| replica.datacenter == datacenter);
        inside.map(|(slot, _)| slot)
    }

    /// The replicas in `datacenter` that count before or after a change of N.
    pub fn counted(&self, datacenter: DatacenterId, is_after: bool) -> Slots {
        let most = match self.resize {
            Some(Resize { datacenter: changing, from, to, .. }) if changing == datacenter => {
                usize::from(if is_after { to } else { from })
            }
            Some(_) | None => usize::MAX,
        };
        self.slots_in(datacenter).take(most).collect()
    }

    /// True if `replica` counts only after a change of N that is under way.
    pub fn is_new(&self, replica: ReplicaId) -> bool {
        let slot = self.replicas.iter().position(|known| known.id == replica);
        let is_before =
            |slot| self.datacenter_ids().any(|at| self.counted(at, false).contains(slot));
        slot.is_some_and(|slot| !is_before(slot))
    }

    /// True if a change of N that is under way adds or removes `replica`. It is dropped without a
    /// hand-over if the change is cancelled, or when it ends.
    pub fn is_provisional(&self, replica: ReplicaId) -> bool {
        let Some(Resize { datacenter, from, to, .. }) = self.resize else { return false };
        let mut changing = self.slots_in(datacenter).skip(usize::from(from.min(to)));
        changing.any(|slot| self.replicas[slot].id == replica)
    }

    /// True while N changes and replicas may lack writes that were acked before.
    pub fn is_filling(&self) -> bool {
        self.resize.is_some_and(|resize| !resize.is_filled)
    }

    /// True if reads count the replicas of after the change of N.
    fn reads_after(&self) -> bool {
        self.resize.is_none_or(|resize| resize.is_filled || mutant("unfilled-copies-are-read"))
    }

    /// All replicas that reads may count.
    pub fn read_slots(&self) -> Slots {
        let counted = self.datacenter_ids().map(|at| self.counted(at, self.reads_after()));
        counted.fold(Slots::default(), Slots::or)
    }

    /// Copies of each key when N no longer changes, by datacenter.
    pub fn copies_after(&self) -> BTreeMap<String, u8> {
        let copies = self.datacenter_ids().map(|at| self.counted(at, true).len());
        let named = self.datacenters.iter().cloned().zip(copies);
        named.filter(|(_, copies)| *copies > 0).collect()
    }

    /// The datacenter whose replicas count for requests in `datacenter`.
    fn serving(&self, datacenter: Option<DatacenterId>, is_after: bool) -> DatacenterId {
        let counts = |at: &DatacenterId| !self.counted(*at, is_after).is_empty();
        let serving = datacenter.filter(counts).or_else(|| self.datacenter_ids().find(counts));
        serving.unwrap_or_default()
    }

    /// The datacenter whose replicas count for reads in `datacenter`.
    pub fn read_in(&self, datacenter: Option<DatacenterId>) -> DatacenterId {
        self.serving(datacenter, self.reads_after())
    }

    /// Number of replicas that count for reads in `datacenter`.
    pub fn copies_for(&self, datacenter: Option<DatacenterId>) -> u8 {
        self.counted(self.read_in(datacenter), self.reads_after()).len()
    }

    /// What a read in `datacenter` needs.
    pub fn read_needs(&self, level: Level, datacenter: Option<DatacenterId>) -> Vec<Need> {
        let is_local = level == Level::Global && mutant("global-counts-one-datacenter");
        self.needs(if is_local { Level::Quorum } else { level }, datacenter, self.reads_after())
    }

    /// What a write in `datacenter` needs.
    pub fn write_needs(&self, level: Level, datacenter: Option<DatacenterId>) -> Vec<Need> {
        let mut needs = self.needs(level, datacenter, true);
        if self.resize.is_some() && !mutant("resize-counts-only-the-new-copies") {
            for need in self.needs(level, datacenter, false) {
                if !needs.contains(&need) {
                    needs.push(need);
                }
            }
        }
        needs
    }

    fn needs(&self, level: Level, datacenter: Option<DatacenterId>, is_after: bool) -> Vec<Need> {
        let need = |of: Slots| Need { of, required: level.of(of.len()).unwrap_or(of.len()) };
        let all = self.datacenter_ids().map(|at| self.counted(at, is_after));
        match level {
            Level::Each => all.filter(|slots| !slots.is_empty()).map(need).collect(),
            Level::Global => vec![need(all.fold(Slots::default(), Slots::or))],
            Level::One | Level::Quorum | Level::All | Level::Count(_) => {
                vec![need(self.counted(self.serving(datacenter, is_after), is_after))]
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::planner::{self, Changes, Copies};
    use crate::ring::{Member, Ring};

    fn member(name: &str, datacenter: &str) -> Member {
        let (name, datacenter) = (name.into(), datacenter.into());
        Member { name, zone: String::new(), datacenter, vnodes: 16 }
    }

    /// The slots of each need, and how many must answer.
    fn shown(needs: Vec<Need>) -> String {
        let one =
            |need: Need| format!("{} of {:?}", need.required, need.of.iter().collect::<Vec<_>>());
        needs.into_iter().map(one).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn levels_count_replicas_of_some_datacenters() {
        let members = ["e1", "e2", "e3"].map(|name| member(name, "east"));
        let members = [&members[..], &[member("w1", "west")]].concat();
        let record = Ring::build(&members, 8, 3).unwrap().record().clone();
        let read = |level, at| shown(record.read_needs(level, record.datacenter(at)));
        assert_eq!(read(Level::Quorum, "east"), "2 of [0, 1, 2]");
        assert_eq!(read(Level::Quorum, "west"), "1 of [3]");
        assert_eq!(read(Level::All, "elsewhere"), "3 of [0, 1, 2]", "the first datacenter serves");
        assert_eq!(read(Level::Count(2), "west"), "1 of [3]", "there are no more");
        assert_eq!(read(Level::Each, "west"), "2 of [0, 1, 2], 1 of [3]");
        assert_eq!(read(Level::Global, "west"), "3 of [0, 1, 2, 3]");
    }

    #[test]
    fn only_the_copies_that_a_change_adds_or_removes_are_provisional() {
        let members = ["e1", "e2", "e3"].map(|name| member(name, "east"));
        let provisional = |record: &RingRecord| -> Vec<bool> {
            record.replicas.iter().map(|replica| record.is_provisional(replica.id)).collect()
        };
        for (from, count) in [(2, 3), (3, 2)] {
            let record = Ring::build(&members, 8, from).unwrap().record().clone();
            let copies = Some(Copies { datacenter: None, count });
            let open = planner::plan(&record, &Changes { copies, ..Changes::default() }).unwrap();
            assert_eq!(provisional(&open), [false, false, true]);
            assert!(!provisional(&planner::outcome(&open)).contains(&true));
        }
    }

    #[test]
    fn added_datacenter_counts_once_it_is_filled() {
        let record = Ring::build(&[member("e1", "east")], 8, 1).unwrap().record().clone();
        let copies = Some(Copies { datacenter: Some("west".into()), count: 2 });
        let join = vec![member("w1", "west"), member("w2", "west")];
        let filling =
            planner::plan(&record, &Changes { join, copies, ..Changes::default() }).unwrap();
        let needs = |record: &RingRecord, at: &str| {
            let at = record.datacenter(at);
            let read = shown(record.read_needs(Level::Quorum, at));
            format!("{read}; {}", shown(record.write_needs(Level::Quorum, at)))
        };
        assert_eq!(needs(&filling, "west"), "1 of [0]; 2 of [1, 2], 1 of [0]");
        assert_eq!(needs(&filling, "east"), "1 of [0]; 1 of [0]");
        let filled = planner::next_step(&filling, Vec::new());
        assert_eq!(needs(&filled, "west"), "2 of [1, 2]; 2 of [1, 2], 1 of [0]");
        let done = planner::outcome(&filled);
        assert_eq!(needs(&done, "west"), "2 of [1, 2]; 2 of [1, 2]");
        let copies = Some(Copies { datacenter: Some("west".into()), count: 0 });
        let leaving = planner::plan(&done, &Changes { copies, ..Changes::default() }).unwrap();
        assert_eq!(needs(&leaving, "west"), "2 of [1, 2]; 1 of [0], 2 of [1, 2]");
        let gone = planner::outcome(&leaving);
        assert_eq!(needs(&gone, "west"), "1 of [0]; 1 of [0]");
    }
}
