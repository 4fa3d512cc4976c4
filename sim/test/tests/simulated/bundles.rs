//! A failure replays from its archive alone, and an archive reaches nothing of the host.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::Project;

/// Packs the failure of seed 1, and deletes the project. Returns the output, and an empty folder
/// with the archive `a.tar.gz`.
fn packed(project: Project, variables: &str, flags: &str) -> (String, Project) {
    project.expect(&format!("{variables} sweep --seeds 1..2"), 3, &[]);
    let plan: Value = project.shell("cat target/sim-failures/1.json").parse().unwrap();
    let line = format!("{variables} bundle 'my app/target/sim-failures/1.json' {flags}");
    let text = project.expect(&line, 0, &[plan["expect"]["digest"].as_str().unwrap()]);
    let other = Project(tempfile::tempdir().unwrap());
    std::fs::create_dir(other.path("")).unwrap();
    std::fs::copy(project.path("target/sim-failures/1.tar.gz"), other.path("../a.tar.gz")).unwrap();
    (text, other)
}

fn installed() -> Project {
    let project = Project::new(
        "services:
  app:
    command: sh -c 'ls -l in > copy; cat in/* /copied/* >> copy; tool $${TOKEN}$FROM_FILE >> copy; exit 1'
    environment: [TOKEN]
    volumes: ['./more:/copied']
faults: none",
    );
    project.write(".env", "FROM_FILE=b");
    project.write("unread", "private text");
    project.shell(r"mkdir in more ../bin; echo 2 > more/a; cp /bin/echo ../bin/tool; echo 1 > in/$(printf 'a%%41\377'); ln -s ../.env in/b");
    project
}

fn variables(project: &Project) -> String {
    format!("PATH={}/bin:/usr/bin TOKEN=hush OTHER=private", project.0.path().display())
}

#[test]
fn installed_programs_replay_where_they_are_missing() {
    let project = installed();
    let variables = variables(&project);
    let (text, other) = packed(project, &variables, "");
    for part in ["variable   TOKEN", "my app/.env\n", "/bin/tool\n", "/libc.so.6\n"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(!["hush", "OTHER", "unread"].iter().any(|part| text.contains(part)), "{text}");
    other
        .shell("gunzip < ../a.tar.gz > ../plain; ! grep -e 'private text' -e '\"OTHER\"' ../plain");
    for name in ["a.tar.gz", "a.tar.gz", "plain"] {
        other.expect(&format!("PATH=/none TOKEN=other replay {name}"), 3, &["as recorded"]);
    }
    other.expect("replay a.tar.gz --until end --disks disks", 3, &[]);
    assert!(other.shell("tail -c 6 ../disks/app-1/app/copy").contains("hushb"));
    let text = other.expect("replay a.tar.gz --seeds 2..3", 3, &[]);
    let again = text.lines().find_map(|line| line.strip_prefix("again ")).unwrap();
    assert!(other.shell(&format!("cd ..; ! {again}")).contains("as recorded"));
}

#[test]
fn images_replay_with_an_empty_cache() {
    let file = "services:
  app: { image: 'oci:layout:tiny', command: sh /in/run.sh, volumes: ['./in:/in:ro'] }";
    for (flags, code, part) in [("--whole-images", 0, "etc/conf/b"), ("", 4, "the bundle lacks it")]
    {
        let Some(project) = Project::with_image(file) else { return };
        project.write("starling.yml", "include: compose.yaml\nfaults: none");
        project
            .write("in/run.sh", "ls -lR /etc /in > /tmp/a; cp /etc/conf/a /tmp/b; for i in 1 2 3 4 5; do sleep 1; done; exit 1");
        let (text, other) = packed(project, "", flags);
        assert!(text.contains("the settings of oci:layout:tiny"), "{text}");
        other.expect("replay a.tar.gz", 3, &["as recorded"]);
        other.expect("replay a.tar.gz --until 1s --exec app cat /etc/conf/b", code, &[part]);
    }
}

#[test]
fn a_bundle_has_no_file_and_no_line_that_its_run_leaves_unused() {
    let project = Project::new(
        "services:
  app:
    command: sh -c 'ls -l /data/in; mv /data/in/a /data/in/moved; cat /data/in/moved; echo $URL $$B; exit 1'
    env_file: more.env
    volumes: ['./in:/data/in']
faults: none",
    );
    let lines = "HOST=db\n# OLD=unused-1\nPASS=unused-2\nURL=\"at\n$HOST\"\nDSN=$PASS$FROM_SHELL\n";
    project.write(".env", lines);
    project.write("more.env", "# unused-3\nB=b");
    project.write("in/a", "opened");
    project.write("in/b", "unused-4");
    let (text, other) = packed(project, "FROM_SHELL=unused-5", "");
    assert!(text.contains("used lines ") && text.contains("in/a\n"), "{text}");
    other.shell("gunzip < ../a.tar.gz > ../plain; ! grep -a unused- ../plain");
    other.expect("replay a.tar.gz", 3, &["as recorded", "opened"]);
}

#[test]
fn a_failure_that_passes_is_not_packed() {
    let project =
        Project::new("services: { app: { command: 'sleep ${TIME:-999}' } }\nfaults: none");
    project.expect("TIME=wrong sweep --seeds 1..2", 3, &[]);
    project.expect("bundle 'my app/target/sim-failures/1.json'", 4, &["nothing is packed"]);
    assert!(!project.path("target/sim-failures/1.tar.gz").exists());
}

/// Makes `b.tar.gz` of `a.tar.gz`, with another `starling.yml` and a changed manifest.
fn repack(other: &Project, file: &str, change: impl FnOnce(&mut Value)) {
    let mut manifest: Value = other.shell("tar xf ../a.tar.gz; cat manifest.json").parse().unwrap();
    let mut entries = manifest["entries"].as_array_mut().unwrap().iter_mut();
    let entry =
        entries.find(|one| one["path"].as_str().unwrap().ends_with("starling.yml")).unwrap();
    other.write(&format!("files/{}", entry["contents"]), file);
    entry["len"] = file.len().into();
    change(&mut manifest);
    other.write("manifest.json", &manifest.to_string());
    other.shell("tar czf ../b.tar.gz .");
}

#[test]
fn a_changed_archive_gets_no_file_and_no_variable_of_the_host() {
    let project = installed();
    let variables = variables(&project);
    let (_, other) = packed(project, &variables, "");
    let secret = other.0.path().join("secret").display().to_string();
    std::fs::write(&secret, "A=of-the-host").unwrap();
    for (keys, code, part) in [
        (format!("volumes: ['{secret}:/s:ro']"), 64, "the bundle has no such file"),
        (format!("env_file: '{secret}'"), 64, "the bundle has no such file"),
        ("env_file: /link".to_owned(), 64, "the bundle has no such file"),
        ("volumes: ['/:/host:ro']".to_owned(), 3, "No such file"),
    ] {
        let file =
            format!("services: {{ app: {{ command: 'cat /host{secret} $HOME $OWN', {keys} }} }}");
        repack(&other, &file, |manifest| {
            let link = json!({ "path": "/link", "mode": 0o120_777, "len": 1, "modified_s": 0, "link": secret });
            manifest["entries"].as_array_mut().unwrap().push(link);
        });
        let text =
            other.expect("HOME=/of-the-host OWN=of-the-host replay b.tar.gz -v", code, &[part]);
        assert!(!text.contains("of-the-host"), "{text}");
    }

    other.shell("rm -r ../target");
    repack(&other, "", |manifest| manifest["format"] = 2.into());
    other.expect("replay b.tar.gz", 64, &["it has format 2"]);
    other.shell(r"cd ..; head -c 99999 a.tar.gz > cut; printf 'PK\3\4' > zip; : > empty.tar.gz");
    for (name, part) in
        [("cut", "cut short"), ("zip", "Unzip it"), ("empty.tar.gz", "has no manifest")]
    {
        other.expect(&format!("replay {name}"), 64, &[part]);
    }
    assert_eq!(other.shell("ls -A ../target/sim-bundles"), "");
}

#[test]
fn a_bundle_of_another_build_replays_with_a_warning() {
    let file = "services: { app: { command: 'false' } }\nfaults: none";
    let (_, other) = packed(Project::new(file), "", "");
    let text = other.expect("replay a.tar.gz", 3, &["as recorded"]);
    assert!(!text.contains("packed this bundle"), "{text}");
    let version = other.expect("--version", 0, &["(build "]);
    let own = version.trim().trim_start_matches("starling-test ");
    repack(&other, file, |manifest| {
        manifest["packed_by"] = json!({ "build": "0", "version": "0.1.0 (build 0)" });
    });
    other.expect("replay b.tar.gz", 3, &["0.1.0 (build 0) packed this bundle", own, "as recorded"]);
    repack(&other, file, |manifest| {
        manifest.as_object_mut().unwrap().remove("packed_by");
    });
    let text = other.expect("replay b.tar.gz", 3, &["as recorded"]);
    assert!(!text.contains("packed this bundle"), "{text}");
}

#[test]
fn its_run_is_confined_even_without_an_image() {
    let project = Project::new("services: { app: { command: sh run.sh } }\nfaults: none");
    project.write("run.sh", "while sleep 1; do :; done");
    project.expect("bundle 1 -o a.tar.gz", 0, &[]);
    let mut replay = Command::new(env!("CARGO_BIN_EXE_starling-test"));
    replay.args("replay a.tar.gz --until 3s --exec app sh".split(' ')).env("TOKEN", "hush");
    let mut replay = replay
        .current_dir(&project.0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    writeln!(replay.stdin.as_ref().unwrap(), "echo inside").unwrap();
    let mut lines = BufReader::new(replay.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "inside");
    let read = |name| std::fs::read_to_string(format!("/proc/{}/{name}", replay.id())).unwrap();
    let (status, variables) = (read("status"), read("environ"));
    assert!(status.contains("NoNewPrivs:\t1") && status.contains("Seccomp:\t2"), "{status}");
    assert!(!variables.contains("hush"), "{variables}");
    assert!(replay.wait().unwrap().success());

    project.shell("cd ../target/sim-bundles/*; mv files other; ln -s other files");
    project.expect("replay a.tar.gz", 64, &["has a symbolic link"]);
}
