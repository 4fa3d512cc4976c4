//! The assertions that programs write to a file, a line of JSON each: in our short form, or as the
//! SDKs of Antithesis do (<https://antithesis.com/docs/using_antithesis/sdk/fallback/>).

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;
use starling_guest::Program;
use starling_guest::internal::{Extras, Tap};
use starling_harness::internal::{Demand, Stated, pause_faults};
use starling_world::{event, machine, process, system};

use crate::file::program::ASSERTIONS;
use crate::file::text::shown;

/// The most different results in a run. A name with a counter in it would have no end.
const RESULTS_MAX: usize = 10_000;

/// The most exemptions in one line.
const REASONS_MAX: usize = 100;

/// `program`, with its assertions going to the run.
pub(super) fn tapped(program: &Program) -> Program {
    let mut program = program.clone();
    Extras::of(&mut program).tap = Some((ASSERTIONS.into(), Tap::new(receive, is_whole)));
    program
}

/// Adds a result to the run, unless it has the same one. One that counts its cases is always new.
pub(super) fn state_once(stated: Stated) {
    type Seen = BTreeSet<(String, Demand, Option<bool>, usize)>;
    thread_local! {
        static SEEN: RefCell<Seen> = RefCell::default();
    }
    let number = if stated.cases.is_empty() { 0 } else { SEEN.with_borrow(BTreeSet::len) + 1 };
    let result = (stated.name.clone(), stated.demand, stated.holds, number);
    match SEEN.with_borrow_mut(|seen| seen.insert(result).then_some(seen.len())) {
        Some(RESULTS_MAX..) if number > 0 => {
            fail(&format!("states {RESULTS_MAX} assertions: sum up their `cases` in fewer lines."))
        }
        Some(RESULTS_MAX..) => fail(&format!(
            "states {RESULTS_MAX} different assertions: put what varies in `details`."
        )),
        Some(_) => event::observe(|| stated),
        None => {}
    }
}

/// True if a line needs no more bytes to be read, or to be refused.
fn is_whole(line: &[u8]) -> bool {
    line.trim_ascii_end().ends_with(b"}") && !messages(line).is_err_and(|error| error.is_eof())
}

/// Some libraries begin a file with a byte order mark.
fn messages(line: &[u8]) -> serde_json::Result<Vec<Value>> {
    serde_json::Deserializer::from_slice(line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line))
        .into_iter()
        .collect()
}

fn receive(line: Vec<u8>) {
    let is_setup = |message: &Value| message["antithesis_setup"]["status"] == "complete";
    let may_be_setup = memchr::memmem::find(&line, b"antithesis_setup").is_some();
    if may_be_setup && messages(&line).is_ok_and(|all| all.iter().any(is_setup)) {
        super::setup::complete();
    }
    if let Some(length) = quiet_period(&line) {
        pause_faults(length);
    }
    match parse(&line) {
        Ok(stated) => stated.into_iter().for_each(state_once),
        Err(why) => fail(&format!(
            "writes a line that is no assertion: {why}.\n    {}",
            shown(&String::from_utf8_lossy(&line))
        )),
    }
}

/// The time without faults that the program of `ANTITHESIS_STOP_FAULTS` asks for with `line`.
fn quiet_period(line: &[u8]) -> Option<Duration> {
    const KEY: &str = "starling_stop_faults";
    memchr::memmem::find(line, KEY.as_bytes())?;
    let seconds = messages(line).ok()?.first()?[KEY].as_str()?.parse().ok()?;
    Some(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX))
}

fn fail(what: &str) -> ! {
    system::fail(format!("{} {what}", machine::name(process::current().machine)))
}

fn parse(line: &[u8]) -> Result<Vec<Stated>, String> {
    messages(line)
        .map_err(|error| error.to_string())?
        .iter()
        .filter_map(|one| meaning(one).transpose())
        .collect()
}

/// True for the other messages of an SDK, such as its version or an event. Each has one key.
fn is_other(message: &Value) -> bool {
    let is_ours = |key: &str| {
        ["always", "sometimes", "condition"].iter().any(|word| key.eq_ignore_ascii_case(word))
    };
    let is_assertion = |value: &Value| value.get("assert_type").is_some();
    message.as_object().is_some_and(|all| {
        all.len() == 1 && all.iter().all(|(key, value)| !is_ours(key) && !is_assertion(value))
    })
}

/// `None`: the line says something else.
fn meaning(line: &Value) -> Result<Option<Stated>, String> {
    let (body, theirs) = line.get("antithesis_assert").map_or((line, false), |body| (body, true));
    let flag =
        |name: &str| body[name].as_bool().ok_or_else(|| format!("`{name}` must be true or false"));
    let (name, demand, holds) = if theirs {
        let (demand, holds) = match (body["assert_type"].as_str(), flag("must_hit")?) {
            (Some("always"), true) => (Demand::Always, flag("condition")),
            (Some("always"), false) => (Demand::NeverFalse, flag("condition")),
            (Some("sometimes"), _) => (Demand::Sometimes, flag("condition")),
            (Some("reachability"), true) => (Demand::Sometimes, Ok(true)),
            (Some("reachability"), false) => (Demand::NeverFalse, Ok(false)),
            _ => return Err("`assert_type` must be always, sometimes or reachability".to_owned()),
        };
        (
            body.get("message").unwrap_or(&body["id"]),
            demand,
            flag("hit")?.then_some(holds).transpose()?,
        )
    } else if let Some(name) = body.get("always") {
        (name, Demand::Always, Some(flag("condition")?))
    } else if let Some(name) = body.get("sometimes") {
        (name, Demand::Sometimes, Some(flag("condition")?))
    } else if !is_other(body) {
        return Err("it needs `always` or `sometimes`".to_owned());
    } else {
        return Ok(None);
    };
    let name = shown(name.as_str().ok_or("its name must be a text")?);
    let place = body["location"]["file"]
        .as_str()
        .map(|file| format!("at {file}:{}", body["location"]["begin_line"]));
    let details = body.get("details").filter(|details| !details.is_null()).map(Value::to_string);
    let lines: Vec<String> = place.iter().chain(&details).map(|line| shown(line)).collect();
    let mut stated = Stated::new(&name, demand, holds, lines.join("\n"));
    stated.cases = cases(body)?;
    Ok(Some(stated))
}

/// The counts in `cases` and `exempt`.
fn cases(body: &Value) -> Result<Vec<(Option<String>, u32)>, &'static str> {
    const WRONG: &str = r#"write counts as in "cases": 9, "exempt": {"a-reason": 1}"#;
    let count = |value: &Value| value.as_u64().and_then(|n| u32::try_from(n).ok()).ok_or(WRONG);
    if body["cases"].is_null() && body["exempt"].is_null() {
        return Ok(Vec::new());
    }
    let mut all = vec![(None, count(&body["cases"])?)];
    if !body["exempt"].is_null() {
        let reasons = body["exempt"].as_object().filter(|all| all.len() <= REASONS_MAX);
        for (reason, cases) in reasons.ok_or(WRONG)? {
            all.push((Some(shown(reason).replace(':', " ")), count(cases)?));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_kind_of_antithesis_keeps_its_meaning() {
        let meaning = |kind: &str, must_hit: bool, hit: bool| {
            let line = json!({ "antithesis_assert": {
                "assert_type": kind, "must_hit": must_hit, "hit": hit, "condition": true,
                "message": "a\nb", "location": { "file": "a.go", "begin_line": 7 }, "details": [1],
            }});
            let stated = parse(line.to_string().as_bytes()).unwrap().remove(0);
            assert_eq!((&*stated.name, &*stated.details.text), ("a\\nb", "at a.go:7\n[1]"));
            (stated.demand, stated.holds)
        };
        assert_eq!(meaning("always", true, true), (Demand::Always, Some(true)));
        assert_eq!(meaning("always", false, false), (Demand::NeverFalse, None));
        assert_eq!(meaning("sometimes", true, false), (Demand::Sometimes, None));
        assert_eq!(meaning("reachability", true, true), (Demand::Sometimes, Some(true)));
        assert_eq!(meaning("reachability", false, true), (Demand::NeverFalse, Some(false)));
    }

    #[test]
    fn other_messages_pass_and_broken_assertions_do_not() {
        assert_eq!(parse(br#"{"antithesis_setup": {"status": "complete"}}"#), Ok(vec![]));
        for line in [
            "always",
            r#"{"allways": "a", "holds": false}"#,
            r#"{"Always": "a"}"#,
            r#"{"always": "a"}"#,
            r#"{"allways": "a", "condition": false}"#,
        ] {
            assert!(parse(line.as_bytes()).is_err(), "{line}");
        }
    }
}
