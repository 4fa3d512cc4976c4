//! The command `twins`: runs seeds twice, in different surroundings, and compares. See
//! [`crate::twins`].

use std::process::Output;

use crate::output;
use crate::report::Verdict;
use crate::twins::ELSEWHERE;

use super::CommandError;
use super::arguments::TwinArguments;
use super::environment::CHECK_DETERMINISM;
use super::program::Program;

/// Lines of the trace that are shown before the first difference.
const BEFORE: usize = 5;

/// Runs the seeds that `arguments` name twice. Returns the exit code.
pub(super) fn twins(program: &Program, arguments: &TwinArguments) -> Result<u8, CommandError> {
    let seeds = &arguments.seeds;
    let (range, jobs) = (format!("{}..{}", seeds.start, seeds.end), super::jobs(arguments.jobs));
    let limits = format!("-j {jobs} --seed-limit {}ms", arguments.limit.seed_limit.as_millis());
    let twins = both(program, &format!("sweep --seeds {range} --keep-going --digests {limits}"))?;
    let mut differing = Vec::new();
    for seed in seeds.clone() {
        if digest(&twins[0], "first", seed)? != digest(&twins[1], "second", seed)? {
            differing.push(seed);
        }
    }
    let all = seeds.end - seeds.start;
    let Some(first) = differing.first() else {
        output::line(&format!("twins      {all} seeds: deterministic"));
        return Ok(0);
    };
    let [one, other] = both(program, &format!("replay {first} -vv --counts"))?;
    tell_difference(&String::from_utf8_lossy(&one.stdout), &String::from_utf8_lossy(&other.stdout));
    output::line(&format!(
        "twins      {} of {all} seeds differ, the first is {first}",
        differing.len()
    ));
    Ok(Verdict::Harness.exit_code())
}

/// What both twins print for one command line.
fn both(program: &Program, line: &str) -> Result<[Output; 2], CommandError> {
    let mut here = program.process(line).map_err(CommandError::System)?;
    let mut elsewhere = program.process(line).map_err(CommandError::System)?;
    elsewhere.env(ELSEWHERE, "1");
    // Their own sweeps would otherwise begin another check.
    here.env_remove(CHECK_DETERMINISM);
    elsewhere.env_remove(CHECK_DETERMINISM);
    // A file may name any variable, and its guests inherit no other.
    if !matches!(program, Program::File { .. }) {
        elsewhere.env("LANG", "tr_TR.UTF-8").env("TZ", "Pacific/Apia").env_remove("HOME");
    }
    let outputs = here.output().and_then(|here| Ok([here, elsewhere.output()?]));
    outputs.map_err(CommandError::System)
}

/// The digest of `seed` in the sweep of a twin. A run that did not begin or end has none.
fn digest(twin: &Output, which: &'static str, seed: u64) -> Result<String, CommandError> {
    let (text, start) = (String::from_utf8_lossy(&twin.stdout), format!("{seed} "));
    let found = text.lines().find_map(|line| line.strip_prefix(&start));
    found.filter(|digest| !digest.is_empty()).map(str::to_owned).ok_or_else(|| {
        let output = format!("{text}{}", String::from_utf8_lossy(&twin.stderr));
        CommandError::NoTwin { which, seed, output: output.trim().to_owned() }
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_without_a_digest_is_not_compared() {
        let (stdout, stderr) = (b"1 ab\n2 \n".to_vec(), b"no such file".to_vec());
        let twin = Output { status: std::process::ExitStatus::default(), stdout, stderr };
        assert_eq!(digest(&twin, "second", 1).unwrap(), "ab");
        for seed in [2, 3] {
            let error = digest(&twin, "second", seed).unwrap_err().to_string();
            assert!(error.starts_with("the second twin") && error.ends_with("no such file"));
        }
    }
}
