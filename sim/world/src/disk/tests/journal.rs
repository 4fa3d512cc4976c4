//! What each file system keeps. The cases with a rename or a truncation were measured on Linux.

use std::collections::BTreeSet;

use rand::RngExt as _;

use super::{ChaCha8Rng, Disk, OpenMode, SeedableRng as _};
use super::{content, durable_file, every_crash, path};
use crate::disk::FileSystem::{self, Ext4, Lossless, Posix, Xfs};

/// A disk with the files `a`, `b` and `d/c`, each with its name in it, after these `steps`.
fn after(file_system: FileSystem, steps: &str) -> Disk {
    let mut disk = Disk::new(1);
    disk.format(file_system);
    (disk.syncs_new_paths, disk.orders_appends) = (true, true);
    disk.create_dir(path("d")).unwrap();
    for name in ["a", "b", "d/c"] {
        durable_file(&mut disk, name, name.as_bytes());
    }
    disk.sync_everything();
    steps.split(", ").for_each(|step| take(&mut disk, step).unwrap());
    disk
}

fn take(disk: &mut Disk, step: &str) -> std::io::Result<()> {
    match step.split(' ').collect::<Vec<_>>()[..] {
        ["mv", from, to] => disk.rename(path(from), path(to))?,
        ["rm", name] => disk.remove_file(path(name))?,
        ["sync", name] => drop(disk.sync_dir(path(name))?),
        ["wait", seconds] => {
            disk.advance(disk.now_ns + seconds.parse::<u64>().unwrap() * 1_000_000_000)
        }
        [how, name] => {
            let file = disk
                .open(path(name), OpenMode::ReadWrite)
                .or_else(|_| disk.open(path(name), OpenMode::CreateNew))?;
            let len = disk.len(file)?;
            disk.resize(
                file,
                match how {
                    "rewrite" => 0,
                    "halve" => len / 2,
                    "double" => len * 2,
                    _ => len,
                },
            )?;
            disk.write_some(file, if how == "append" { len } else { 0 }, b"x")?;
            disk.close(file);
        }
        _ => unreachable!(),
    }
    Ok(())
}

/// All that the files `names` can hold after a power loss. A dash is a missing file.
fn outcomes(disk: &Disk, names: &str) -> String {
    let text = |disk: &Disk, name| {
        content(disk, name)
            .map_or("-".to_owned(), |bytes| String::from_utf8(bytes).unwrap().replace('\0', "0"))
    };
    let all =
        every_crash(disk, |disk| names.split(' ').map(|name| text(disk, name)).collect::<String>());
    Vec::from_iter(all).join("|")
}

#[test]
fn each_file_system_keeps_what_it_should() {
    for (steps, names, expected) in [
        ("mv a n", "n", ["-|a", "-|a", "-|a"]),
        ("mv a n, sync n", "n", ["a", "a", "-|a"]),
        ("mv a n, append b, sync b", "n", ["a", "a", "-|a"]),
        ("mv a n, write b, sync b", "n", ["-|a", "-|a", "-|a"]),
        ("mv a n, rm d/c, sync d", "n", ["a", "a", "-|a"]),
        ("mv a n, wait 4", "n", ["-|a", "-|a", "-|a"]),
        ("mv a n, wait 6", "n", ["a", "-|a", "-|a"]),
        ("mv a n, wait 31", "n", ["a", "a", "-|a"]),
        ("rm a, rm b", "a b", ["--|-b|ab", "--|-b|ab", "--|-b|a-|ab"]),
        ("write n, sync n", "n", ["x", "x", "-|x"]),
        ("write n, mv n a", "a", ["|a|x", "|a|x", "|0|a|x"]),
        ("write n, mv n a, wait 8", "a", ["x", "|a|x", "|0|a|x"]),
        ("write n, mv n a, sync /", "a", ["x", "|x", "|0|x"]),
        ("write n, mv n m, sync /", "m", ["|x", "|x", "|0|x"]),
        ("rewrite a, wait 8", "a", ["x", "|a|x", "|0|a|x"]),
        ("rewrite a, wait 31", "a", ["x", "|x", "|0|a|x"]),
        ("append a, wait 34", "a", ["a|ax", "a|ax", "a|a0|ax"]),
        ("append a, wait 36", "a", ["ax", "ax", "a|a0|ax"]),
    ] {
        assert_eq!(
            [Ext4, Xfs, Posix].map(|kind| outcomes(&after(kind, steps), names)),
            expected,
            "{steps}"
        );
    }
}

#[test]
fn after_any_calls_age_makes_all_durable() {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let verbs =
        ["mv a", "mv n", "rm", "sync", "write", "append", "append", "rewrite", "halve", "double"];
    for (kind, wait) in [(Ext4, "wait 36"), (Xfs, "wait 36"), (Lossless, "wait 0")].repeat(100) {
        let mut disk = after(kind, "wait 0");
        for _ in 0..60 {
            let (verb, name) =
                (verbs[rng.random_range(0..10)], ["a", "b", "n"][rng.random_range(0..3)]);
            take(&mut disk, &format!("{verb} {name}")).ok();
            take(&mut disk, &format!("wait {}", rng.random_range(0..4))).unwrap();
            if rng.random_ratio(1, 30) {
                disk.power_loss();
            }
        }
        take(&mut disk, wait).unwrap();
        let all = |disk: &Disk| {
            BTreeSet::from_iter(disk.dump(path("/")).into_iter().map(|one| (one.path, one.content)))
        };
        let before = all(&disk);
        disk.power_loss();
        assert_eq!(all(&disk), before);
    }
}
