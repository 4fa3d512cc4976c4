//! Volumes that several machines mount.

use starling_tests::needs;

use crate::Project;

#[test]
fn locks_mappings_sockets_pipes_and_watches_are_shared_and_a_kill_takes_no_file() {
    if needs::SYSTEM_PYTHON.is_missing() {
        return;
    }
    let project = Project::new(
        "services: { holder: { command: python3 volumes.py holder, volumes: ['v:/v'] } }
scripts: { other: { command: python3 volumes.py other, volumes: ['v:/w'], controls: holder } }
faults: none",
    );
    project.write("volumes.py", include_str!("volumes.py"));
    project.expect("replay 1 -v", 0, &["all is shared"]);
    project.expect("check-determinism --seeds 2..4", 0, &["deterministic"]);
}

/// `first` runs to its end, and then `second`. Each has its `keys`, and a script.
fn two_jobs(keys: [&str; 2], scripts: [&str; 2]) -> Option<Project> {
    let project = Project::with_image(&format!(
        "x-job: &job {{ image: 'oci:layout:tiny', command: sh -ex /run.sh, one_shot: true }}
configs: {{ first: {{ file: first.sh }}, second: {{ file: second.sh }} }}
services:
  first: {{ <<: *job, configs: [{{ source: first, target: /run.sh }}], {} }}
  second:
    <<: *job
    configs: [{{ source: second, target: /run.sh }}]
    depends_on: {{ first: {{ condition: service_completed_successfully }} }}
    {}",
        keys[0], keys[1]
    ))?;
    for (name, script) in ["first.sh", "second.sh"].into_iter().zip(scripts) {
        project.write(name, &format!("no() {{ ! \"$@\"; }}\n{script}"));
    }
    Some(project)
}

#[test]
fn a_named_volume_starts_as_the_image_and_each_mount_has_its_own_path_and_rights() {
    let first = "cd /etc/conf; mv a moved; mkdir -p sub/deep; echo new > sub/deep/file
        echo private > own/file; no mv own other; no rmdir own; no ln moved /tmp/link; no mv /etc/conf /x
        mv sub/deep sub/deeper; cd sub/deeper; test $(pwd -P) = /etc/conf/sub/deeper";
    let second = r#"test "$(echo $(ls /run/v; cat /run/v/moved /part/deeper/file))" = "b moved sub etc/conf/a new"
        no touch /run/v/b; no rm /run/v/b; no mkdir /run/v/c; no chmod 777 /run/v/b
        touch /part/more; ls /run/v/sub/more /etc/conf/a"#;
    let keys = [
        "volumes: ['v:/etc/conf', /etc/conf/own]",
        "volumes: ['v:/var/run/v:ro', { source: v, target: /part, volume: { subpath: sub } }]",
    ];
    let Some(project) = two_jobs(keys, [first, second]) else { return };
    project.expect("replay 1 --until 9s --disks disks", 0, &["v.volume"]);
    assert_eq!(
        project.shell("cd ../disks/v.volume/v/sub; ls more; cat deeper/file"),
        "more\nnew\n"
    );
}

#[test]
fn binds_are_shared_also_if_they_are_nested_or_missing_and_stay_in_the_simulation() {
    let first = "echo more >> /site/page; echo up > /up/a; rm /site/old; echo line >> /log";
    let second = r#"test "$(echo $(cat /all/site/page /all/up/a /page /all/log /own/page))" = "page more up page more line page"
        no ls /all/site/old; no touch /all/up/b; echo last >> /page"#;
    let keys = [
        "user: app, volumes: ['./site:/site', './up:/up', './log:/log']",
        "volumes: ['.:/all:ro', './site/page:/page', { source: ./site, target: /own, shared: false }]",
    ];
    let Some(project) = two_jobs(keys, [first, second]) else { return };
    project.shell("mkdir site; echo page > site/page; touch site/old log");
    project.expect("doctor", 0, &[]);
    assert_eq!(project.shell("cat site/page site/old log"), "page\n");
}

#[test]
fn volumes_from_shares_named_and_anonymous_volumes_and_those_of_the_image() {
    let (first, second) = (
        "touch /a/1 /b/2 /data/3 /c/5",
        "ls /a/1 /b/2 /data/3 /data/seed; no touch /b/4; no ls /c/5",
    );
    let keys = ["volumes: ['a:/a', /b, /c]", "volumes_from: ['first:ro']\n    volumes: [/c]"];
    let Some(project) = two_jobs(keys, [first, second]) else { return };
    project.shell("umoci config --image layout:tiny --config.volume /data");
    project.expect("doctor", 0, &[]);
}

#[test]
fn replicas_share_in_a_compose_file_and_elsewhere_only_if_they_ask() {
    let service = "services:
  app:
    image: oci:layout:tiny
    command: [sh, -c, 'touch /v/$$HOSTNAME; sleep 1; echo has $$(ls /v | wc -l)']
    one_shot: true
    scale: 3
    volumes: [{ source: '${SOURCE}', target: /v, x-shared: true }]";
    let Some(project) = Project::with_image(service) else { return };
    for source in ["v", "./v"] {
        let line = format!("SOURCE={source} replay 1 -v");
        project.shell("mkdir -p v; rm -f starling.yml");
        project.expect(&line, 0, &["has 3"]);
        project.write("starling.yml", service);
        project.expect(&line, 0, &["has 1"]);
        project.write("starling.yml", &service.replace("x-shared", "shared"));
        project.expect(&line, 0, &["has 3"]);
    }
}

#[test]
fn installed_programs_that_all_write_a_bind_keep_their_copies() {
    let project = Project::new(
        "services:
  a: { command: touch /v/a, one_shot: true, volumes: ['./v:/v'] }
  b: { command: [sh, -c, 'sleep 1; echo has $$(ls /v)'], one_shot: true, volumes: ['./v:/v:${MODE}'] }",
    );
    project.write("v/old", "");
    project.expect("MODE=rw replay 1 -v", 0, &["has old", "`shared: true`"]);
    project.expect("MODE=ro replay 1 -v", 0, &["has a old"]);
}

/// `app` stores each value in a file, and `web` lists those.
const UPLOADS: &str = r#"
services:
  app:
    image: oci:layout:tiny
    command: httpd -f -h /www
    volumes: ['uploads:/uploads']
    files:
      /www/cgi-bin/add: |
        #!/bin/sh
        echo $$QUERY_STRING > /uploads/.$$QUERY_STRING && ${SYNC:-true} /uploads/.$$QUERY_STRING &&
          mv /uploads/.$$QUERY_STRING /uploads/$$QUERY_STRING && ${SYNC:-true} /uploads || printf 'Status: 500 Error\r\n'
        printf 'Content-Length: 0\r\n\r\n'
      /www/cgi-bin/list: |
        #!/bin/sh
        body=$$(wget -qO- web/cgi-bin/list) || printf 'Status: 500 Error\r\n'
        printf 'Content-Length: %s\r\n\r\n%s' $${#body} "$$body"
  web:
    image: oci:layout:tiny
    command: httpd -f -h /www
    volumes: ['uploads:/uploads:${MODE:-ro}']
    trusted: ${TRUSTED:-false}
    faults: ['${OF_WEB:-${FAULT}}']
    files:
      /www/cgi-bin/list: |
        #!/bin/sh
        body=$$(find /uploads -name '[0-9]*' -exec cat {} +) || printf 'Status: 500 Error\r\n'
        printf 'Content-Length: %s\r\n\r\n%s' $${#body} "$$body"
faults: ['${FAULT}']
duration: 20s
workload:
  model: set
  protocol: http
  target: app:80
  rate: 2
  requests: { add: 'POST /cgi-bin/add?{{value}}', read: GET /cgi-bin/list }
"#;

#[test]
fn a_power_loss_takes_the_host_and_what_was_not_synced() {
    let Some(project) = Project::with_image("") else { return };
    project.write("starling.yml", UPLOADS);
    let sweep = |variables: &str, code, parts: &[&str]| {
        project.expect(&format!("{variables} sweep --seeds 1..9"), code, parts);
    };
    sweep("FAULT=power_loss", 1, &["/uploads/"]);
    sweep("FAULT=power_loss SYNC=sync", 0, &[]);
    sweep("FAULT=crash", 0, &[]);
    sweep("FAULT=power_loss OF_WEB=crash", 0, &["spares this shared volume: the faults of `web`"]);
    sweep("FAULT=power_loss TRUSTED=true", 1, &[]);
    sweep("FAULT=power_loss TRUSTED=true MODE=rw", 0, &["or a trusted one does"]);
    project.expect("FAULT=power_loss explore --fail-fast", 1, &["power"]);
    project.expect("FAULT=power_loss SYNC=sync explore -v", 0, &["syncs /uploads", "none fails"]);
}

#[test]
fn a_call_on_a_shared_volume_meets_the_faults_of_its_caller() {
    let Some(project) = Project::with_image(
        "x-job: &job
  image: oci:layout:tiny
  command: [sh, -c, 'while dd if=/dev/zero of=/v/$$HOSTNAME bs=64k count=1 oflag=append conv=notrunc,fsync; do sleep 1; done']
  volumes: ['v:/v']
services: { hit: { <<: *job, faults: ['${FAULT}'] }, spared: { <<: *job, faults: none } }",
    ) else {
        return;
    };
    for (fault, error) in [("disk_full", "No space left"), ("failing_fsync", "Input/output error")]
    {
        let output =
            project.expect(&format!("FAULT={fault} sweep --seeds 1..9"), 3, &["hit-1 ends", error]);
        assert!(!output.contains("spared-1 ends"), "{output}");
    }
}
