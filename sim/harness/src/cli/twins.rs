//! The command `twins`: runs seeds twice, in different surroundings, and compares. See
//! [`crate::twins`].

use std::io;
use std::process::Command;

use crate::output;
use crate::report::Verdict;
use crate::twins::ELSEWHERE;

use super::CommandError;
use super::arguments::TwinArguments;
use super::program::Program;

/// Lines of the trace that are shown before the first difference.
const BEFORE: usize = 5;

/// Runs the seeds that `arguments` name twice. Returns the exit code.
pub(super) fn twins(program: &Program, arguments: &TwinArguments) -> Result<u8, CommandError> {
    let seeds = &arguments.seeds;
    let sweep = format!("sweep --seeds {}..{} --keep-going --digests", seeds.start, seeds.end);
    let (one, other) = both(program, &sweep)?;
    let digest = |text: &str, seed: u64| {
        let line = text.lines().find(|line| line.starts_with(&format!("{seed} ")));
        line.map(str::to_owned)
    };
    let differing: Vec<u64> =
        seeds.clone().filter(|seed| digest(&one, *seed) != digest(&other, *seed)).collect();
    let all = seeds.end - seeds.start;
    let Some(first) = differing.first() else {
        output::line(&format!("twins      {all} seeds: deterministic"));
        return Ok(0);
    };
    let (one, other) = both(program, &format!("replay {first} -v"))?;
    tell_difference(&one, &other);
    output::line(&format!(
        "twins      {} of {all} seeds differ, the first is {first}",
        differing.len()
    ));
    Ok(Verdict::Harness.exit_code())
}

/// What both twins print for one command line.
fn both(program: &Program, line: &str) -> Result<(String, String), CommandError> {
    let mut here = program.process(line).map_err(CommandError::System)?;
    let mut elsewhere = program.process(line).map_err(CommandError::System)?;
    elsewhere.current_dir(std::env::temp_dir()).env(ELSEWHERE, "1").env("LANG", "tr_TR.UTF-8");
    elsewhere.env("TZ", "Pacific/Apia").env_remove("HOME");
    let run = |command: &mut Command| -> io::Result<String> {
        let output = command.output()?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let texts = run(&mut here).and_then(|here| Ok((here, run(&mut elsewhere)?)));
    texts.map_err(CommandError::System)
}

/// Prints where two traces part, and what came before.
fn tell_difference(one: &str, other: &str) {
    let same = one.lines().zip(other.lines()).take_while(|(one, other)| one == other).count();
    // The events come first, and the counters after them.
    if one.lines().take(same).any(|line| line.starts_with("events ")) {
        return output::line("all events are equal, but the bytes that were sent or stored differ");
    }
    one.lines().take(same).skip(same.saturating_sub(BEFORE)).for_each(output::line);
    output::line(&format!("one        {}", one.lines().nth(same).unwrap_or("ends")));
    output::line(&format!("the other  {}", other.lines().nth(same).unwrap_or("ends")));
}
