//! Generates the tables of checks and exemptions from the doc comments of the oracle.
//!
//! A check's row is the first paragraph above its constant. An exemption's row is a paragraph that
//! begins with the word "Exemption" and its name. This reads source text, since the oracle is built
//! for the simulated world.

use std::collections::BTreeSet;

use super::{head, keep_current, path, read};

/// The files of the oracle below `folder`, without its tests.
fn files(folder: &str) -> Vec<String> {
    let entries = path("sim/store/model/src/oracle").join(folder).read_dir().unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let below = |name: String| match name.split_once('.') {
        Some((_, "rs")) => vec![format!("{folder}{name}")],
        None if name != "tests" => files(&format!("{folder}{name}/")),
        _ => Vec::new(),
    };
    names.flat_map(below).collect()
}

/// The paragraphs of the comment lines with this `mark`, each on one line.
fn paragraphs(lines: &[&str], mark: &str) -> Vec<String> {
    let lines = Vec::from_iter(lines.iter().filter_map(|line| line.strip_prefix(mark)));
    lines.split(|line| line.is_empty()).map(|lines| lines.concat().trim().to_owned()).collect()
}

/// The class, invariant and name of the check that `line` makes.
fn declared(line: &str) -> Option<(&str, &str, &str)> {
    let (class, rest) = line.split_once(" Check::")?.1.split_once("(Invariant::")?;
    Some((class, rest.split(',').next()?, rest.split('"').nth(1)?))
}

/// The number and name that the manual has for this `variant` of `Invariant`.
fn invariant_of(variant: &str) -> (u8, String) {
    for line in read("sim/docs/invariants.md").lines() {
        if let ["", number, name, ..] = Vec::from_iter(line.split('|').map(str::trim))[..]
            && name.replace(['`', '-'], "").eq_ignore_ascii_case(variant)
        {
            return (number.parse().unwrap(), name.replace('`', ""));
        }
    }
    panic!("sim/docs/invariants.md lacks {variant}");
}

/// What the check in the line `at` demands.
fn demand(lines: &[&str], at: usize) -> String {
    let comment = lines[..at].rsplit(|line| !line.starts_with("///")).next().unwrap();
    assert!(!comment.is_empty(), "say in a doc comment what this demands: {}", lines[at]);
    paragraphs(comment, "///").remove(0)
}

#[test]
fn reference_of_checks_is_current() {
    let (mut checks, mut exemptions) = (BTreeSet::new(), BTreeSet::new());
    for file in files("") {
        let (text, link) = (
            read(&format!("sim/store/model/src/oracle/{file}")),
            format!("../store/model/src/oracle/{file}"),
        );
        // rustfmt breaks a long declaration here.
        let text = text.replace("=\n    Check::", "= Check::");
        let lines = Vec::from_iter(text.lines());
        for (at, line) in lines.iter().enumerate() {
            // `self-check` stands for those of other programs. No run of the store has a case.
            if let Some((class, variant, name)) = declared(line)
                && name != "self-check"
            {
                let row = format!("| [`{name}`]({link}) | {class} | {} |\n", demand(&lines, at));
                checks.insert((invariant_of(variant), name.to_owned(), row));
            }
        }
        for paragraph in paragraphs(&lines, "//!") {
            if let Some(rest) = paragraph.strip_prefix("Exemption ") {
                let (name, when) = rest.split_once(": ").unwrap();
                exemptions.insert(format!("| {name} | [{file}]({link}) | {when} |\n"));
            }
        }
    }
    let (mut text, mut last) = (String::new(), 0);
    for ((number, invariant), _, row) in checks {
        if std::mem::replace(&mut last, number) != number {
            text += &format!("\n## {invariant}\n");
            text += &head(&["check", "class", "what it demands"]);
        }
        text += &row;
    }
    text += &format!("\n## Exemptions\n{}", head(&["exemption", "in", "when"]));
    keep_current("sim/docs/checks.md", &(text + &String::from_iter(exemptions)));
}
