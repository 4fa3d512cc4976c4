//! The environment variables that users of madsim and of `tracing` know.

use std::env::VarError;
use std::ops::Range;

/// Variables of madsim that have no meaning here, each with what takes its place.
const UNSUPPORTED: [(&str, &str); 2] = [
    ("MADSIM_TEST_CONFIG", "the plan of each seed has the network's settings"),
    ("MADSIM_TEST_TIME_LIMIT", "the plan has the run's length, and --seed-limit its real time"),
];

/// What madsim's variables ask of a sweep. Flags take precedence.
#[derive(Debug)]
pub(crate) struct MadsimVariables {
    /// `MADSIM_TEST_SEED`: the first seed.
    pub(crate) base: Option<u64>,
    /// `MADSIM_TEST_NUM`: the number of seeds. As in madsim, a seed alone means one run.
    pub(crate) count: Option<u64>,
    /// `MADSIM_TEST_JOBS`: the number of parallel runs.
    pub(crate) jobs: Option<usize>,
    /// `MADSIM_TEST_CHECK_DETERMINISM`, with any value.
    pub(crate) checks_determinism: bool,
}

impl MadsimVariables {
    /// Reads them. An error is a sentence for the user.
    pub(crate) fn read() -> Result<Self, String> {
        for (name, instead) in UNSUPPORTED {
            if text(name)?.is_some() {
                return Err(format!("{name} has no effect here, so unset it: {instead}"));
            }
        }
        let base = number("MADSIM_TEST_SEED")?;
        let count = number("MADSIM_TEST_NUM")?.or(base.and(Some(1)));
        let jobs = number("MADSIM_TEST_JOBS")?;
        let checks_determinism = text(CHECK_DETERMINISM)?.is_some();
        Ok(Self { base, count, jobs, checks_determinism })
    }
}

/// The variable that lets a sweep also compare two runs of each seed.
pub(super) const CHECK_DETERMINISM: &str = "MADSIM_TEST_CHECK_DETERMINISM";

/// `count` seeds from `base` on.
pub(super) fn seeds(base: u64, count: u64) -> Result<Range<u64>, String> {
    if base == u64::MAX {
        return Err(format!("the seed {base} is one too large"));
    }
    Ok(base..base.saturating_add(count))
}

/// Lets later runs show the log lines that `RUST_LOG` selects. An error is a sentence for the user.
pub(super) fn follow_rust_log() -> Result<(), String> {
    #[cfg(madsim)]
    if let Some(directives) = text("RUST_LOG")? {
        crate::run::logs::want(&directives).map_err(|error| {
            format!("cannot read RUST_LOG={directives:?}: {error}. Use info or my_crate=debug")
        })?;
    }
    Ok(())
}

/// The value of a variable. An empty one counts as not set, since CI files often leave those.
fn text(name: &str) -> Result<Option<String>, String> {
    match std::env::var(name) {
        Ok(value) if value.trim().is_empty() => Ok(None),
        Ok(value) => Ok(Some(value.trim().to_owned())),
        Err(VarError::NotPresent) => Ok(None),
        Err(error @ VarError::NotUnicode(_)) => Err(format!("{name}: {error}")),
    }
}

fn number<T: std::str::FromStr>(name: &str) -> Result<Option<T>, String> {
    let Some(value) = text(name)? else { return Ok(None) };
    let number =
        value.parse().map_err(|_| format!("{name} must be a whole number, not {value:?}"))?;
    Ok(Some(number))
}
