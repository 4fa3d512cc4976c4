//! Where images come from. `PATH=none` keeps the engines of this machine out of it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;

use serde_json::{Value, json};
use starling_tests::needs;

use crate::Project;

const FILE: &str =
    "services: { app: { image: $IMAGE, command: [sh, -c, 'echo $$COLOR; exit 1'] } }";

/// Debian's registry on loopback, which has the tiny image.
struct Registry {
    process: Child,
    address: String,
}

impl Registry {
    fn start(project: &Project, more: &str) -> Option<Self> {
        let program = needs::SKOPEO.find().and(needs::REGISTRY.find())?;
        let settings = "version: 0.1\nstorage: { filesystem: { rootdirectory: stored } }\nhttp:\n  addr: 127.0.0.1:0";
        project.write("registry.yml", &format!("{settings}\n{more}"));
        let mut process = Command::new(program)
            .args(["serve", "registry.yml"])
            .current_dir(project.path(""))
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines =
            BufReader::new(process.stderr.take().unwrap()).lines().map_while(Result::ok);
        let address = lines.find_map(|line| {
            Some(line.split_once("listening on ")?.1.split(['"', ',']).next()?.to_owned())
        });
        std::thread::spawn(|| lines.count());
        Some(Self { process, address: address.unwrap() }).inspect(|own| own.push(project, "oci"))
    }

    fn push(&self, project: &Project, format: &str) {
        let target = format!(
            "--dest-tls-verify=false --dest-creds ann:secret docker://{}/tiny:1",
            self.address
        );
        project.shell(&format!(
            "skopeo --insecure-policy copy --format {format} oci:layout:tiny {target}"
        ));
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.process.kill().and_then(|()| self.process.wait()).unwrap();
    }
}

#[test]
fn a_pull_is_cached_and_a_replay_keeps_its_image_when_the_tag_moves() {
    let Some(project) = Project::with_image(FILE) else { return };
    let Some(registry) = Registry::start(&project, "") else { return };
    let start = format!("PATH=none IMAGE={}/tiny:1", registry.address);
    let run =
        |line: &str, code, parts: &[&str]| project.expect(&format!("{start}{line}"), code, parts);
    std::thread::scope(|scope| {
        (0..4).for_each(|_| drop(scope.spawn(|| run(" pull", 0, &["is sha256:"]))))
    });
    run("0 pull", 64, &["compose.yaml:1: cannot get", "does not have it"]);
    run(" sweep --seeds 1..2", 3, &[" red\n"]);
    project.shell("umoci config --image layout:tiny --config.env COLOR=blue");
    registry.push(&project, "v2s2");
    run(" replay 1", 3, &[" red\n"]);
    run(" replay 1 --images latest", 3, &[" blue\n"]);
    let replay = " replay 'my app/target/sim-failures/compose/1.json'";
    run(&format!(" STARLING_CACHE=another/machine{replay}"), 3, &[" red\n", "the same run"]);
    drop(registry);
    run(&format!("{replay} --images current"), 3, &[" blue\n", "not the plan's"]);
}

#[test]
fn a_private_registry_gets_the_login_of_docker() {
    let Some(project) = Project::with_image(FILE) else { return };
    if needs::OPENSSL.is_missing() {
        return;
    }
    project.shell(
        "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=a \
         -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
    );
    let more =
        "  tls: { certificate: cert, key: key }\nauth: { htpasswd: { realm: a, path: users } }";
    project.write("users", "ann:$2y$04$V2aSWs3/44uYqGRMFkSS0.V5FkiQpExuJoqOzmhj0QCsnf102Mus6");
    let Some(registry) = Registry::start(&project, more) else {
        return;
    };
    let (host, line) = (
        &registry.address,
        format!("PATH='my app' DOCKER_CONFIG='my app' IMAGE={}/tiny:1 pull", registry.address),
    );
    project.write(
        "docker-credential-own",
        "#!/bin/sh\nread host\necho '{\"Username\": \"ann\", \"Secret\": \"secret\"}'",
    );
    project.shell("chmod +x docker-credential-own");
    project.expect(&line, 64, &["invalid peer certificate"]);
    for (config, code, part) in [
        (json!({}), 64, "no login was found"),
        (json!({ "auths": { host: { "auth": "YW5uOm5v" } } }), 64, "your login was sent"),
        (json!({ "auths": { host: { "auth": "YW5uOnNlY3JldA==" } } }), 0, "is sha256:"),
        (json!({ "credsStore": "own" }), 0, "is sha256:"),
    ] {
        project.write("config.json", &config.to_string());
        project.expect(&format!("SSL_CERT_FILE='my app/cert' {line}"), code, &[part]);
    }
}

/// Answers each request with a status, headers, a body, and the bytes of that which are cut off.
fn serve(
    mut respond: impl FnMut(&str, &str) -> (u16, String, Vec<u8>, usize) + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(&stream);
            if reader.fill_buf().unwrap().starts_with(b"GET") {
                let head = Vec::from_iter(
                    reader.lines().map_while(Result::ok).take_while(|line| !line.is_empty()),
                )
                .join("\n");
                let (status, headers, body, cut) = respond(head.split(' ').nth(1).unwrap(), &head);
                let head = format!(
                    "HTTP/1.1 {status} \r\n{headers}Connection: close\r\nContent-Length: {}\r\n\r\n",
                    body.len()
                );
                stream.write_all(&[head.as_bytes(), &body[..body.len() - cut]].concat()).ok();
            }
        }
    });
    address
}

#[test]
fn a_pull_gets_through_tokens_an_index_rate_limits_redirects_and_a_broken_download() {
    let Some(project) = Project::with_image(FILE) else { return };
    let (blobs, (ranges, asked)) = (project.path("layout/blobs/sha256"), mpsc::channel());
    let storage = serve(move |path, head| {
        assert!(!head.contains("Bearer"), "the token is only for the registry");
        let blob = std::fs::read(blobs.join(&path[1..])).unwrap();
        let from = head
            .split_once("bytes=")
            .map_or(0, |(_, rest)| rest.split('-').next().unwrap().parse().unwrap());
        ranges.send(from).unwrap();
        (
            if from == 0 { 200 } else { 206 },
            String::new(),
            blob[from..].to_vec(),
            blob.len().saturating_sub(9_000) * usize::from(from == 0),
        )
    });
    let tokens = serve(|path, _| {
        (
            if path.contains("tiny%3Apull") { 200 } else { 400 },
            String::new(),
            br#"{"token": "t"}"#.into(),
            0,
        )
    });
    let manifest = serde_json::from_str::<Value>(&project.shell("cat layout/index.json")).unwrap()
        ["manifests"][0]
        .take();
    let mut statuses = vec![429, 0, 401, 0, 503];
    let registry = serve(move |path, head| {
        let entry = |architecture| {
            let mut entry = manifest.clone();
            entry["platform"] = json!({ "os": "linux", "architecture": architecture });
            entry
        };
        let index = json!({ "schemaVersion": 2, "manifests": Vec::from_iter(path.rsplit('/').next().unwrap().split('-').map(entry)) });
        match (
            if head.contains("Bearer t") { statuses.pop() } else { Some(401) },
            path.split_once("sha256:"),
        ) {
            (Some(status @ 1..), _) => (
                status,
                format!("WWW-Authenticate: Bearer realm=\"http://{tokens}/\"\r\n"),
                Vec::new(),
                0,
            ),
            (_, Some((_, hex))) => {
                (307, format!("Location: http://{storage}/{hex}\r\n"), Vec::new(), 0)
            }
            (_, None) => (200, String::new(), index.to_string().into(), 0),
        }
    });
    let line = format!("PATH=none IMAGE={registry}/tiny:arm64");
    project.expect(&format!("{line}-amd64 replay 1"), 3, &[" red\n"]);
    assert!(asked.try_iter().any(|from| from == 9_000));
    project.expect(&format!("{line} pull"), 64, &["tiny:arm64`: it is only for [linux/arm64]"]);
    project.shell(DAMAGE);
    project.expect(
        &format!("STARLING_CACHE=new {line}-amd64 pull"),
        64,
        &["layer 1 of 2: wrong digest"],
    );
}

const DAMAGE: &str =
    "cd layout/blobs/sha256; echo damage | dd of=$(ls -S | head -1) seek=99 conv=notrunc";

#[test]
fn layouts_and_archives_are_read_and_checked() {
    let Some(project) = needs::SKOPEO.find().and_then(|_| Project::with_image(FILE)) else {
        return;
    };
    project.shell(
        "skopeo --insecure-policy copy oci:layout:tiny docker-archive:a.tar:tiny:1; gzip -k a.tar
        skopeo --insecure-policy copy --dest-compress-format zstd docker-archive:a.tar oci:z:a
        tar -cf z.tar -C z .; head -c 99999 a.tar > cut.tar
        umoci config --image layout:tiny --tag arm --architecture arm64",
    );
    project.shell(DAMAGE);
    for (at, (image, code, part)) in [
        ("docker-archive:a.tar", 3, " red\n"),
        ("docker-archive:a.tar.gz:tiny:1", 3, " red\n"),
        ("oci-archive:z.tar", 3, " red\n"),
        ("docker-archive:cut.tar", 64, "cut.tar: it"),
        ("oci:layout", 64, "several images"),
        ("oci:layout:no", 64, "only [tiny, arm]"),
        ("oci:layout:arm", 64, "only for [linux/arm64]"),
        ("oci:layout:tiny", 64, "wrong digest"),
    ]
    .iter()
    .enumerate()
    {
        project.expect(
            &format!("STARLING_CACHE=cache/{at} IMAGE={image} replay 1"),
            *code,
            &[part],
        );
    }
}

/// Stands in for an engine that has one image, and notes what it is asked.
const ENGINE: &str = r#"#!/bin/sh
PATH=/usr/bin:/bin; cd "${0%/*}"; echo "$@" >> calls
id=sha256:$(sha256sum < layout/index.json | head -c 64)
case $1 in
  image) echo "[{\"Id\": \"$id\", \"Architecture\": \"amd64\"}]" ;;
  build) cat Dockerfile && echo "$id" > "$4" ;;
  save) tar -cf "$3" -C layout . ;;
esac
"#;

#[test]
fn an_engine_builds_and_lends_images_and_only_the_lent_ones_are_trusted() {
    let file = "services:
  app: { build: { args: [A=a b], target: last } }
  db: { image: 'localhost:1/db' }
  own: { image: 'localhost:1/db', trusted: false }";
    let Some(project) = Project::with_image(file) else { return };
    project.write("docker", ENGINE);
    project.shell("chmod +x docker");
    project.expect(
        "PATH='my app' doctor",
        64,
        &[":2: cannot build app: `docker build` fails", "Dockerfile: No such file"],
    );
    project.write("Dockerfile", "");
    project.expect(
        "PATH='my app' doctor",
        0,
        &["service app,", "service db (trusted)", "service own,"],
    );
    let calls = project.shell("cat calls");
    assert!(
        calls.contains("--target=last --build-arg=A=a b -- /")
            && calls.matches("save --").count() == 1,
        "{calls}"
    );
    project.write("compose.yaml", "services: { app: { build: . } }");
    project.expect("PATH=none doctor", 64, &["needs Docker, Podman or Buildah"]);
}

#[test]
fn a_challenge_may_come_late_a_token_server_be_busy_and_a_login_in_the_file_be_stale() {
    let Some(project) = Project::with_image(FILE) else { return };
    let mut busy = 3;
    let tokens = serve(move |_, head| {
        busy -= 1;
        // This is ann:secret.
        let status = if head.contains("YW5uOnNlY3JldA==") { 200 } else { 401 };
        (if busy > 0 { 503 } else { status }, String::new(), br#"{"access_token": "t"}"#.into(), 0)
    });
    let layout = project.path("layout");
    let registry = serve(move |path, head| {
        let file = match path.split_once("sha256:") {
            Some((_, hex)) => layout.join("blobs/sha256").join(hex),
            None => layout.join("index.json"),
        };
        let challenge = format!("WWW-Authenticate: Bearer realm=\"http://{tokens}/\"\r\n");
        match path == "/v2/" || head.contains("Bearer t") {
            true => (200, String::new(), std::fs::read(file).unwrap(), 0),
            false => (401, challenge, Vec::new(), 0),
        }
    });
    project.write(
        "docker-credential-own",
        "#!/bin/sh\nread host\necho '{\"Username\": \"ann\", \"Secret\": \"secret\"}'",
    );
    project.shell("chmod +x docker-credential-own");
    let line = format!("PATH='my app' DOCKER_CONFIG='my app' IMAGE={registry}/tiny:1 pull");
    for (store, login, code) in
        [("own", "YW5uOm5v", 0), ("gone", "YW5uOnNlY3JldA==", 0), ("gone", "YW5uOm5v", 64)]
    {
        let config = json!({ "credsStore": store, "auths": { &registry: { "auth": login } } });
        project.write("config.json", &config.to_string());
        project.expect(&line, code, &[]);
    }
}

#[test]
fn the_registry_makes_up_for_an_engine_unless_the_policy_is_never() {
    let file = "services: { app: { image: $IMAGE, pull_policy: '${POLICY:-missing}' } }";
    let Some(project) = Project::with_image(file) else { return };
    let Some(registry) = Registry::start(&project, "") else { return };
    let line = |rest: &str| format!("IMAGE={}/tiny:1 {rest}", registry.address);
    project.expect(&line("PATH=none POLICY=never pull"), 64, &["it may not be pulled"]);
    project.write("docker", ENGINE);
    project.shell(
        "chmod +x docker; cp -r layout whole; cd layout/blobs/sha256; rm $(ls -S | head -1)",
    );
    project.expect(&line("PATH='my app' POLICY=never plan 1"), 64, &["exports is not whole"]);
    project.expect(&line("PATH='my app' plan 1"), 0, &[]);
    project.shell("rm -r layout; mv whole layout");
    let offline = "IMAGE=localhost:1/tiny PATH='my app' POLICY=never pull";
    project.expect(offline, 0, &["is sha256:"]);
}

#[test]
fn a_build_gets_its_secrets_and_the_images_of_other_services() {
    let file = "services:
  base: { build: { target: base }, profiles: [never] }
  app: { build: { secrets: [token], additional_contexts: ['below=service:${BASE:-base}'] } }
secrets: { token: { environment: TOKEN } }";
    let Some(project) = Project::with_image(file) else { return };
    // As with containerd's image store, the id in the file leads nowhere.
    let engine = ENGINE
        .replace(r#"echo "$id" > "$4""#, r#"echo none > "$4"; echo "token $TOKEN" >> calls"#)
        .replace("save) tar", r#"save) [ "sha256:$4" = "$id" ] && tar"#);
    project.write("docker", &engine);
    project.shell("chmod +x docker; touch Dockerfile; echo TOKEN=hidden > .env");
    project.expect("PATH='my app' pull", 0, &["build app is sha256:"]);
    let calls = project.shell("cat calls");
    let builds = Vec::from_iter(calls.lines().filter(|line| line.starts_with("build ")));
    let tag = builds[0].split(' ').find_map(|word| word.strip_prefix("--tag=")).unwrap();
    assert!(builds[0].contains("--pull --target=base") && !builds[1].contains("--pull"), "{calls}");
    assert!(builds[1].contains(&format!("--build-context=below=docker-image://{tag} ")), "{calls}");
    assert!(calls.contains("token hidden"), "{calls}");
    assert!(!project.expect("TOKEN=x config", 0, &[]).contains("from the shell"));
    project.expect("BASE=app config", 64, &[":3: these builds go in a circle"]);
    project.expect("BASE=db config", 64, &[":3: there is no service `db` with a `build`"]);
}
