//! `explore -- COMMAND`, and the key `task` for which it stands.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use starling_tests::needs::{SQLITE, STRACE, SYSTEM_PYTHON};

/// A current directory with the files `f` and `g`, and a home beside it.
struct Directory(tempfile::TempDir);

impl Directory {
    fn new() -> Self {
        let directory = Self(tempfile::tempdir().unwrap());
        fs::create_dir(directory.0.path().join("home")).unwrap();
        directory.write("f", "old one\nold two\n");
        directory.write("g", "other\n");
        directory
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("it's $my {{app}}").join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    /// The exit code and the output of a line for Bash, which must leave the directory as it is.
    fn shell(&self, line: &str) -> (Option<i32>, String) {
        let (before, home) = (contents(&self.path("")), self.0.path().join("home"));
        let mut command = Command::new("bash");
        command.env_clear().env("PATH", "/usr/bin").env("HOME", &home).env("TMPDIR", &home);
        command.env("PROGRAM", env!("CARGO_BIN_EXE_starling-test")).current_dir(self.path(""));
        let output = command.args(["-c", &format!("exec 2>&1; {line}")]).output().unwrap();
        assert_eq!(contents(&self.path("")), before, "{line}");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Asserts the exit code of `starling-test` with these `arguments`, and parts of its output.
    #[track_caller]
    fn expect(&self, arguments: &str, code: i32, parts: &[&str]) -> String {
        let (own, text) = self.shell(&format!("\"$PROGRAM\" {arguments}"));
        assert_eq!(own, Some(code), "{arguments}:\n{text}");
        for part in parts {
            assert!(text.contains(part), "{arguments} lacks {part:?}:\n{text}");
        }
        text
    }

    /// The same for a search of a `script` for sh, with these `faults`.
    #[track_caller]
    fn explore(&self, faults: &str, script: &str, code: i32, parts: &[&str]) -> String {
        let script = shlex::try_quote(script).unwrap();
        self.expect(&format!("explore --faults {faults} -- sh -c {script}"), code, parts)
    }
}

fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(contents(&path));
        }
        all.insert(path.clone(), fs::read(&path).unwrap_or_default());
    }
    all
}

/// What follows `label` in the first line of `text` that begins with it.
#[track_caller]
fn labelled<'a>(text: &'a str, label: &str) -> &'a str {
    let found = text.lines().find_map(|line| line.trim_start().strip_prefix(label));
    found.unwrap_or_else(|| panic!("no {label} in\n{text}")).trim()
}

const ALL: &str = "kill,error,power-loss";

#[test]
fn kills_errors_and_power_losses_are_told_apart() {
    let parts = [
        "\nkill       none of ",
        "\nerror      none of ",
        "\npower loss 1 of ",
        "a power loss takes the unsynced data right after sed has ended: f is empty\n",
    ];
    let directory = Directory::new();
    let text = directory.expect("explore -- sed -i s/old/new/ f", 1, &parts);
    directory.expect("explore --faults kill,error -- sed -i s/old/new/ f", 0, &["none fails"]);

    let (_, exported) = directory.shell(labelled(&text, "files:"));
    let files = Path::new(labelled(&exported, "disk")).join("app");
    assert_eq!(fs::read_to_string(files.join("f")).unwrap(), "");
    assert_eq!(fs::read_to_string(files.join("g")).unwrap(), "other\n");
}

#[test]
fn each_rule_can_fail() {
    for (faults, script, sentence) in [
        ("kill", "echo new > f", "sh is killed after it truncates f: f is empty"),
        ("kill", "rm f; echo new > f", "is killed after it removes f: f is missing\n"),
        ("kill", "mv f f~; echo new > f; rm f~", "f is missing, and f~ has its old contents"),
        ("kill", "(echo new 1; echo new 2) > f", "f has only 6 of its 12 new bytes"),
        ("kill", "(echo new one; echo new two) 1<> f", "f has a mix of its old and its new"),
        ("power-loss", "gzip f", "f is missing, and f.gz is empty"),
        ("kill", "text=$(cat f) && rm f && echo \"$text\" > h", "f is missing, and h is missing"),
        ("error", "echo new > h; true", "it exits with 0, but h is empty"),
        ("kill", "[ -e h ] || echo new > h", "running it again succeeds, but h is empty"),
        ("kill", "[ -e h ] || echo new > h; grep -q new h", "running it again ends with exit code"),
    ] {
        Directory::new().explore(faults, script, 1, &[sentence]);
    }
}

#[test]
fn correct_commands_pass() {
    for script in [
        "echo new > t && sync t && mv t f",
        "t=$(mktemp -p .) && date +%s%N > $t && sync $t && mv $t f",
        "cp f f.old && sync f.old && echo new > t && sync t && mv t f",
        "echo more >> f",
        "mv f h",
        "mv g g.1 && mv f g",
        "rm f g",
        "gzip --synchronous f",
        "mkdir -p d && cp f g d",
        "tar cf all.tar f g",
        "ln -sfn f link",
    ] {
        Directory::new().explore(ALL, script, 0, &["all tried; none fails"]);
    }
}

#[test]
fn sqlite_passes_only_with_its_journal() {
    if SQLITE.is_missing() {
        return;
    }
    let directory = Directory::new();
    let fill = "create table t as select value, hex(zeroblob(900)) from generate_series(1, 9)";
    let made = Command::new("/usr/bin/sqlite3").arg(directory.path("db")).arg(fill).status();
    assert!(made.unwrap().success());
    let line = |flags: &str, mode: &str| {
        format!("explore {flags} -- sqlite3 db 'pragma journal_mode={mode}; update t set value=-1'")
    };
    directory.expect(&line("", "delete"), 0, &["none fails", "old-or-new:journal"]);
    directory.expect(&line("", "wal"), 0, &["none fails"]);
    directory.expect(&line("", "off"), 1, &["db has a mix of its old and its new contents"]);
}

#[test]
fn only_another_new_file_can_be_a_journal_and_it_excuses_no_lost_bytes() {
    let overwrite = "(echo new one; echo new two) 1<> f";
    let directory = Directory::new();
    let journaled = format!("echo undo > j; {overwrite}; rm j");
    directory.explore("kill", &journaled, 0, &["old-or-new:journal"]);
    directory.explore("kill", &format!(": > j; {overwrite}; rm j"), 1, &["f has a mix of its"]);
    directory.explore("kill", "echo undo > j; echo new > f; rm j", 1, &["f is empty"]);
}

#[test]
fn a_second_run_must_repair_what_a_journal_has_excused() {
    let lazy = "grep -q new f || { echo undo > j; (echo new one; echo new two) 1<> f; rm j; }";
    let sentence = "running it again succeeds, but f has a mix of its";
    Directory::new().explore("kill", lazy, 1, &[sentence]);
}

#[test]
fn after_a_success_only_a_leftover_can_be_a_journal() {
    let directory = Directory::new();
    let script = |end: &str| format!("date +%s > j || exit 1; : > h || exit 1; {end}");
    let text =
        directory.explore("error", &script("echo new result >> h; true"), 1, &["h has only"]);
    assert!(!text.contains("whole-result:journal"), "{text}");
    let pending = script("echo new result >> h && rm j; test -s h");
    directory.explore("error", &pending, 0, &["whole-result:journal"]);
}

#[test]
fn a_mix_is_excused_only_as_the_undisturbed_run_has_synced_it() {
    let directory = Directory::new();
    let staged = "(echo new one; sync f; echo new two) 1<> f";
    directory.explore("kill", staged, 0, &["old-or-new:synced-state"]);
    let cut = "(printf new; echo ' one'; sync f; echo new two) 1<> f";
    directory.write("f", "old uno\nold two\n");
    directory.explore("kill", cut, 1, &["f has a mix of its"]);
    directory.explore("kill", ": > f; sync f; echo new > f", 1, &["f is empty"]);
}

#[test]
fn a_file_with_other_contents_has_no_verdict_unless_a_second_run_repairs_it() {
    let directory = Directory::new();
    // The first write goes to the middle, so what it leaves is no mix of the start and the end.
    let put = |text: &str, at: u32| format!("printf {text} | dd of=f bs=1 seek={at} conv=notrunc");
    let both = format!("{}; {}", put("X", 9), put("Y", 0));
    let repaired = ["old-or-new:other-contents", " 0 inconclusive", "none fails"];
    directory.explore("kill", &both, 0, &repaired);
    let open = ["no verdict ", "only a --check can tell whether it is valid", "none fails"];
    for unrepaired in [format!("grep -q X f || {{ {both}; }}"), format!("mkdir d && {{ {both}; }}")]
    {
        assert!(!directory.explore("kill", &unrepaired, 0, &open).contains(" 0 inconclusive"));
    }
    let replaced = "grep -q X f || { sed -i s/one/X/ f; sed -i s/two/Y/ f; }";
    assert!(!directory.explore("kill", replaced, 0, &[" 0 inconclusive"]).contains("other-cont"));
}

#[test]
fn no_run_after_a_power_loss_has_the_process_id_of_an_earlier_one() {
    let check = "--check '! grep -qsx $$ pid && ! grep -qsx $(sh -c \"echo \\$\\$\") pid'";
    let line = format!("explore {check} -- sh -c 'seq 1000 $$ >> pid && sync pid'");
    Directory::new().expect(&line, 0, &["power loss none of ", "none fails"]);
}

#[test]
fn a_command_of_npm_finds_its_dependencies_outside_of_the_directory() {
    let directory = Directory::new();
    let tool = "#!/bin/sh\ncat \"$(dirname \"$(readlink -f \"$0\")\")/../../words/new\" > f";
    directory.write("../tools/node_modules/tool/bin/tool", tool);
    directory.write("../tools/node_modules/words/new", "new");
    directory.write("../tools/private", "");
    let install = "cd ../tools/node_modules && chmod +x tool/bin/tool && mkdir .bin && \
                   ln -s ../tool/bin/tool .bin";
    assert_eq!(directory.shell(install), (Some(0), String::new()));
    let path = "PATH=$(realpath ../tools)/node_modules/.bin:$PATH";
    let check = "grep -q . f && ! test -e \"$(dirname \"$(command -v tool)\")/../../private\"";
    let (code, text) =
        directory.shell(&format!("{path} \"$PROGRAM\" explore --check '{check}' -- tool"));
    assert!(code == Some(1) && text.contains("tool is killed after it truncates f"), "{text}");
}

#[test]
fn data_may_be_gone_only_if_a_second_run_makes_the_result() {
    let directory = Directory::new();
    directory.explore("kill", "rm -f f; cat g g > f.new", 0, &["moved-data:made-again"]);
    let replace = |missing: &str| {
        format!("[ -e f ] || {missing}; sed s/old/new/ f > t && mv f f.old && mv t f")
    };
    directory.explore("kill", &replace("mv f.old f"), 0, &["moved-data:made-again"]);
    directory.explore("kill", &replace(": > f"), 1, &["f is missing, and f.old has its old"]);
}

#[test]
fn a_stale_file_is_excused_only_if_its_removal_helps() {
    let directory = Directory::new();
    let locked = |work: &str| format!("mkdir lock && {work} && rmdir lock");
    directory.explore("kill", &locked("echo new > h"), 0, &["second-run:stale-file"]);
    let careless = locked("([ -e h ] || echo new > h)");
    directory.explore("kill", &careless, 1, &["running it again succeeds, but h is empty"]);
}

#[test]
fn a_command_need_not_pass_twice_but_its_data_is_still_checked() {
    let directory = Directory::new();
    directory.explore("kill", "mkdir d && cp f d", 0, &["second-run:not-repeatable"]);
    directory.explore("kill", "mkdir d && echo new > f", 1, &["f is empty"]);
}

#[test]
fn caches_are_not_compared() {
    let directory = Directory::new();
    directory.write("cache/f", "old\n");
    directory.explore("kill", "echo new > cache/f", 1, &["cache/f is empty"]);
    directory.write("cache/CACHEDIR.TAG", "Signature: 8a477f597d28d172789f06886806bc55\n");
    directory.explore("kill", "echo new > cache/f", 0, &["none fails"]);
}

#[test]
fn a_check_replaces_the_rules() {
    let directory = Directory::new();
    let line = |check: &str| format!("explore --check '{check}' -- sh -c 'echo new > f'");
    directory.expect(&line("test -e f"), 0, &["none fails"]);
    let sentence = "sh is killed after it truncates f: the check fails with `error: no text`";
    directory.expect(&line("grep -q . f || ! echo error: no text"), 1, &[sentence]);
    directory.expect(&line("false"), 4, &["the check ends with exit code 1, without any fault"]);

    let durable = "--check '[ $STARLING_SUCCEEDED = 0 ] || grep -q new f'";
    let line = |end: &str| format!("explore {durable} -- sh -c 'echo new > t && sync t && {end}'");
    directory.expect(&line("mv t f"), 1, &["a power loss takes all unsynced changes right after"]);
    directory.expect(&line("mv t f && sync ."), 0, &["none fails"]);
}

#[test]
fn the_printed_line_repeats_a_failure_on_the_real_kernel() {
    if STRACE.is_missing() {
        return;
    }
    for (faults, script, look, expected) in [
        ("kill", "echo a > g.1; echo b > g.1; echo new > f", "wc -c < f", "0"),
        ("error", "echo new > f", "wc -c < f", "0"),
        ("kill", "exec sed -i.old s/old/new/ f", "echo f*", "f.old"),
        ("kill", "echo new > \"$(pwd)/f\"", "wc -c < f", "0"),
    ] {
        let directory = Directory::new();
        let text = directory.explore(faults, script, 1, &[]);
        let line = labelled(&text, "real:");
        assert!(line.contains("strace -f") && line.contains("-e inject="), "{line}");
        let (_, output) = directory.shell(&format!("{line}; echo; {look}"));
        assert_eq!(output.lines().last(), Some(expected), "{line}:\n{output}");
    }
}

#[test]
fn the_printed_line_repeats_a_write_that_a_full_disk_has_taken_in_part() {
    let directory = Directory::new();
    let longer = "echo new one, two and three 1<> f";
    let text = directory.explore("error --check 'grep -qE \"old|three\" f'", longer, 1, &[]);
    let line = labelled(&text, "real:");
    let (_, output) = directory.shell(&format!("{line}; echo; cat f"));
    assert!(output.lines().last().unwrap().starts_with("new one, two and"), "{line}:\n{output}");
}

/// Each line that `Directory::shell` runs must leave the directory as it is.
#[test]
fn the_printed_line_reaches_no_real_file() {
    if STRACE.is_missing() {
        return;
    }
    let directory = Directory::new();
    let outside = directory.0.path().join("outside");
    fs::write(&outside, "real").unwrap();
    std::os::unix::fs::symlink(directory.path("f"), directory.path("absolute")).unwrap();
    std::os::unix::fs::symlink(&outside, directory.path("out")).unwrap();
    directory.write("settings", directory.path("f").to_str().unwrap());
    for script in [
        "echo new > absolute",
        "! echo new > out; echo new > f",
        "echo new > ~/history; echo new > f",
        "read -r path < settings; echo new > \"$path\"",
    ] {
        let text = directory.explore("kill", script, 1, &[]);
        let line = labelled(&text, "real:");
        let (_, output) = directory.shell(&format!("{line}; echo; wc -c < f"));
        // A host may forbid the namespace, and then the line does nothing.
        let is_forbidden = line.contains("unshare") && output.contains("unshare: ");
        assert!(is_forbidden || output.ends_with("\n0\n"), "{line}:\n{output}");
        assert_eq!(fs::read_to_string(&outside).unwrap(), "real", "{line}");
        assert!(!directory.0.path().join("home/history").exists(), "{line}");
    }
    let text = directory.explore("kill", "echo new > /tmp/log; echo new > f", 1, &["/tmp/log"]);
    assert!(text.contains("no line repeats this safely") && !text.contains("real:"), "{text}");
}

#[test]
fn a_bundle_of_a_command_has_only_the_files_that_it_opens() {
    let directory = Directory::new();
    directory.write(".git/config", "unused-1");
    directory.write("keys/deploy.pem", "unused-2");
    let search = "explore --faults kill --failures ~/plans -- sh -c 'ls -lR > g; echo new > f'";
    directory.expect(search, 1, &[]);
    let line = "cd; for plan in plans/explore-*.json; do :; done; \"$PROGRAM\" bundle $plan -o a.tar.gz \
                && ! gunzip < a.tar.gz | grep -a unused- && stat -c 'mode %a' a.tar.gz \
                && \"$PROGRAM\" replay a.tar.gz";
    let (code, text) = directory.shell(line);
    assert!(code == Some(1) && text.contains("mode 600") && text.contains("as recorded"), "{text}");
}

#[test]
fn a_command_sees_no_private_file_beside_its_installation() {
    let directory = Directory::new();
    let line = |mode: &str| {
        let script = "cd ~; rm -rf .local tools; umask 022
            mkdir -p .local/{bin,share/tool,share/mail} tools/{bin,share/keys}
            echo shown-own > .local/share/tool/a; echo hidden-mail > .local/share/mail/a
            echo shown-public > tools/share/a; echo private-file > tools/share/b
            echo private-folder > tools/share/keys/a; chmod 600 tools/share/b
            chmod 700 tools/share/keys; echo '#!/bin/sh' > tools/bin/other
            printf '#!/bin/sh\ncat %s 2>/dev/null | xargs; exit 1\n' \"$(echo $PWD/.local/share/*/a \
                $PWD/tools/share/{a,b,keys/a})\" > .local/bin/tool; cd - > /dev/null";
        format!(
            "{script}; chmod 755 ~/.local/bin/tool; chmod {mode} ~/tools/bin/other
            PATH=~/.local/bin:~/tools/bin:$PATH \"$PROGRAM\" explore -- sh -c 'other; tool'"
        )
    };
    let (_, text) = directory.shell(&line("755"));
    assert!(text.contains("shown-own shown-public\n"), "{text}");
    // A private program may have a private installation.
    let (_, text) = directory.shell(&line("700"));
    assert!(text.contains("shown-own shown-public private-file private-folder\n"), "{text}");
}

#[test]
fn no_result_has_the_value_of_a_variable_of_the_shell() {
    let directory = Directory::new();
    directory.write(".env", "DB_PASSWORD=hush-from-a-file\nMODE=ordinary");
    directory.write(
        "starling.yml",
        "services:\n  task:\n    task: { check: 'test -s f || ! echo error: $$KEY $DB_PASSWORD $MODE' }
    command: [sh, -c, 'echo \"$$0\" > f', '$KEY']\n    environment: [KEY]",
    );
    let line = "cp -a . ~/copy; cd ~/copy; export KEY='hush \"from\" the shell'
        \"$PROGRAM\" explore --junit a.xml --json a.json --summary a.md > out
        \"$PROGRAM\" report $(ls target/sim-failures/explore-*.json | head -1) >> out
        cat out; grep -rl hush --exclude=.env . | sed 's/^/leak in /'";
    let (_, text) = directory.shell(line);
    assert!(text.contains("error: ${KEY} ${DB_PASSWORD} ordinary"), "{text}");
    assert!(text.contains(" \"$KEY\"") && !text.contains("leak in"), "{text}");
}

#[test]
fn threads_make_the_printed_line_uncertain() {
    if SYSTEM_PYTHON.is_missing() {
        return;
    }
    let directory = Directory::new();
    let save = "def save(): open('f', 'w').write('new')\n";
    directory.write("alone.py", &format!("{save}save()"));
    let threaded = format!("import threading\n{save}threading.Thread(target=save).start()");
    directory.write("threaded.py", &threaded);
    let line = |name: &str| format!("explore --faults kill -- python3 -S {name}.py");
    directory.expect(&line("threaded"), 1, &["this is uncertain: the program has threads"]);
    assert!(!directory.expect(&line("alone"), 1, &["real: "]).contains("uncertain"));
}

#[test]
fn a_failure_has_the_usual_commands_and_files() {
    let directory = Directory::new();
    let flags = "--failures ~/plans --json ~/out.json --junit ~/out.xml --summary ~/out.md";
    let sentence = "sh is killed after it truncates f: f is empty";
    let text = directory.expect(&format!("explore {flags} -- sh -c 'echo new > f'"), 1, &[]);
    let home = directory.0.path().join("home");
    let read = |name: &str| fs::read_to_string(home.join(name)).unwrap();
    let json: serde_json::Value = serde_json::from_str(&read("out.json")).unwrap();
    assert_eq!(json["classes"]["kill"]["failed"], 1, "{json}");
    assert!(read("out.xml").contains("f is empty") && read("out.md").contains(sentence));

    let again = labelled(&text, "again:");
    let (code, replayed) = directory.shell(again);
    assert!(code == Some(1) && replayed.contains(sentence), "{replayed}");
    let plan = again.rsplit(' ').next().unwrap();
    directory.expect(&format!("report {plan}"), 1, &[sentence, ".html"]);
    let bundled = directory.expect(&format!("bundle {plan}"), 0, &[]);
    let bundle = labelled(&bundled, "again").rsplit(' ').next().unwrap();
    directory.write("f", "");
    let (code, replayed) = directory.shell(&format!("cd; \"$PROGRAM\" replay {bundle}"));
    assert!(code == Some(1) && replayed.contains(sentence), "{replayed}");
}

#[test]
fn the_printed_file_means_the_same() {
    let directory = Directory::new();
    directory.write("a\x1b[1m $b {{c}}", "old\n");
    let line = r#"-e TEXT='$new' -- sh -c 'echo "$TEXT" > "$1"' - $'a\e[1m $b {{c}}'"#;
    let sentence = "truncates a $b {{c}}: a $b {{c}} is empty";
    let short = directory.expect(&format!("explore {line}"), 1, &[sentence, "of its 5 new bytes"]);
    assert!(!short.contains('\x1b'), "{short}");
    let file = directory.expect(&format!("explore --print-file {line}"), 0, &["task: true"]);
    directory.write("starling.yml", &file);
    let long = directory.expect("explore --failures ~/plans", 1, &[sentence]);
    assert_eq!(short.lines().last(), long.lines().last());
    assert!(!directory.expect("doctor", 0, &[" explore\n"]).contains("note "));
}

#[test]
fn a_large_directory_is_refused_and_files_chooses_a_part() {
    let directory = Directory::new();
    fs::create_dir(directory.path("data")).unwrap();
    fs::File::create(directory.path("data/large")).unwrap().set_len(129 << 20).unwrap();
    directory.expect("explore -- true", 64, &["too large to copy", "as in data", "--files PATH"]);
    directory.expect("explore --files f -- sh -c 'cat g > f'", 1, &["f is empty"]);
    let parts = ["Read-only file system", "It can change only what --files names"];
    directory.expect("explore --files f -- sh -c 'cat f > g'", 4, &parts);
}

#[test]
fn a_command_that_cannot_be_tested_is_no_pass() {
    let directory = Directory::new();
    directory.expect("explore -- no-such-program", 64, &["no-such-program"]);
    directory.expect("explore -- cat h", 4, &["cat ends with exit code 1, without any fault"]);
    directory.expect("explore -- sleep 100", 4, &["takes more than its `timeout` of 60s"]);
    directory.expect("explore -- cat f", 4, &["has no step"]);
    directory.expect("explore --check ' ' -- rm f", 64, &["the check is empty"]);
    directory.expect("explore --files .. -- rm f", 64, &[".. is outside of"]);
    directory.write("starling.yml", "services: { a: { command: rm f, task: true, replicas: 2 } }");
    directory.expect("explore", 64, &["a `task` cannot have `replicas`"]);
}
