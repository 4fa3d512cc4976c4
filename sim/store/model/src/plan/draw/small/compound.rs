//! Draws small clusters with several states, commands and kinds of request at once.
//!
//! Most hard bugs need two or three things to meet, such as a full disk, a new bucket and a cut
//! link. A run with three of each has dozens of such combinations, for little more than the cost of
//! its cluster.

use super::super::triggers;
use super::Case;
use super::commands::COMMANDS;
use super::requests::REQUESTS;
use super::states::STATES;
use crate::plan::ClusterPlan;

/// The kinds of request in one plan.
const REQUEST_KINDS: usize = 5;

impl ClusterPlan {
    /// The plan of a small cluster in which many things meet.
    pub fn draw_compound(seed: u64) -> Self {
        let mut case = Case::new(seed);
        case.add(STATES[(seed % STATES.len() as u64) as usize]);
        for _ in 0..case.die.within(1, 2) {
            case.add_other_state();
        }
        add_commands(&mut case);
        for request in case.die.sample(REQUESTS, REQUEST_KINDS) {
            case.add(request);
        }
        if case.die.chance(25) {
            triggers::second_strikes(&mut case.plan, &mut case.die);
        }
        case.finish()
    }
}

/// Gives a few commands in any order, each at a time of its own.
fn add_commands(case: &mut Case) {
    let (_restore, commands) = COMMANDS.split_last().expect("there are commands");
    let count = case.die.within(2, 3) as usize;
    let mut timed = Vec::new();
    for command in case.die.sample(commands, count) {
        timed.push((case.draw_command_ms(), command));
    }
    timed.sort_by_key(|(at_ms, _)| *at_ms);
    for (at_ms, command) in timed {
        case.command_ms = at_ms;
        case.add(command);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_join_many_rows_and_are_read_as_written() {
        let mut rows = 0;
        for seed in (0..100).chain([u64::MAX]) {
            let plan = ClusterPlan::draw_compound(seed);
            assert_eq!(ClusterPlan::from_json(&plan.to_json()).unwrap(), plan, "seed {seed}");
            rows += plan.about.split("; ").count();
        }
        assert!(rows > 900, "only {rows} rows in 101 plans");
    }
}
