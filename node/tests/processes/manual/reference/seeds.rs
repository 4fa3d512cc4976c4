//! Generates the index of the regression plans. The words of a plan's name decide its subject, and
//! else those of what it guards.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{code, keep_current, path, read};

/// Each subject with the beginnings of its words. The first subject that fits counts.
const SUBJECTS: [(&str, &str); 11] = [
    (
        "Backups, images and restores",
        "restor image snapshot backup rolled older-disk import export",
    ),
    ("Disasters", "disaster wipe orphan era lost-node emptied empty-node empty-spare recovery"),
    ("Hinted handoff", "hint fallback sloppy"),
    ("Tombstones and expiry", "tombstone collect expir renew ttl delete"),
    ("Registers and buckets", "register bucket ballot propos promise etag catalog"),
    ("Ring changes", "ring remov voter join retired holder resize spare leav n-falls n-grows"),
    ("Addresses and connections", "dns address lookup moves-while connection cluster-id tls mtu"),
    (
        "Gossip and failure detection",
        "gossip member heartbeat goodbye suspe detector pong ping probe rumor",
    ),
    ("Anti-entropy and read repair", "anti-entropy tree exchange repair verif merkle"),
    (
        "Storage and damaged data",
        "storage disk log table damage rot- sync flush compaction power memtable batch",
    ),
    ("Reads, writes and the rest", ""),
];

/// The place of the first subject that has one of the words of `text`.
fn subject(text: &str) -> Option<usize> {
    let text = format!("-{}-", text.replace(|letter: char| !letter.is_alphanumeric(), "-"));
    let has = |word: &str| text.contains(&format!("-{word}"));
    SUBJECTS.iter().position(|(_, words)| words.split_whitespace().any(has))
}

/// The names of the plans in `folder`, without their extension.
fn plans(folder: &str) -> Vec<String> {
    let mut names = Vec::new();
    // Git keeps no empty folder.
    for entry in path(folder).read_dir().into_iter().flatten() {
        let file = entry.unwrap().file_name().into_string().unwrap();
        names.extend(file.strip_suffix(".json").map(str::to_owned));
    }
    names.sort();
    names
}

#[test]
fn index_of_regression_plans_is_current() {
    let mut sections: BTreeMap<usize, String> = BTreeMap::new();
    for name in plans("seeds") {
        let plan: Value = serde_json::from_str(&read(&format!("seeds/{name}.json"))).unwrap();
        let events = plan["guards"]["events"].as_array().into_iter().flatten();
        let guards = match plan["guards"]["mutant"].as_str() {
            Some(mutant) => format!("fails with `{mutant}`"),
            None => format!("reaches {}", code(events.filter_map(Value::as_str).take(3))),
        };
        let place = subject(&name).or_else(|| subject(&guards)).unwrap_or(SUBJECTS.len() - 1);
        *sections.entry(place).or_default() += &format!("| [{name}]({name}.json) | {guards} |\n");
    }
    let mut text = String::new();
    for (place, list) in sections {
        text +=
            &format!("\n## {}\n\n| plan | what it guards |\n|---|---|\n{list}", SUBJECTS[place].0);
    }
    let open = plans("seeds/open");
    if !open.is_empty() {
        text += "\n## Known failures\n\n| plan |\n|---|\n";
    }
    for name in open {
        text += &format!("| [{name}](open/{name}.json) |\n");
    }
    keep_current("seeds/README.md", &text);
}
