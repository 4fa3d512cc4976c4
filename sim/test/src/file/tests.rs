//! What files mean, and what is said of their mistakes.

use super::*;

const PLAIN: &str = "services:\n  db:\n    command: [sh]\n";

/// Reads `bytes` as a file, with the variables `A=a` and `EMPTY=`.
fn read(bytes: impl AsRef<[u8]>) -> Result<File, String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("starling.yml");
    std::fs::write(&path, bytes).unwrap();
    std::fs::write(folder.path().join(".env"), "A=hidden\nB=b$A\n").unwrap();
    let lines =
        |all: Vec<Problem>| all.iter().map(|one| format!("{}: {}\n", one.line, one.text)).collect();
    let file = File::read(&[path], Given { shell: variables().values, ..Given::default() })
        .map_err(lines)?;
    if file.missing().is_empty() { Ok(file) } else { Err(lines(file.missing())) }
}

fn variables() -> Variables {
    let values = [("A", "a"), ("EMPTY", "")].map(|(name, value)| (name.into(), value.into()));
    Variables { values: values.into(), ..Variables::default() }
}

/// The arguments of the last replica of the last service.
fn arguments(bytes: impl AsRef<[u8]>) -> String {
    let file = read(bytes).unwrap();
    let program = format!("{:?}", file.services.last().unwrap().replicas.last().unwrap().program);
    program.split("arguments: [").nth(1).unwrap().split("], env").next().unwrap().replace('"', "")
}

#[test]
fn arguments_stay_as_they_were_typed_however_the_file_was_saved() {
    let text = "x-a: &a\n  command: [sh, no, 1.10, 0755, null, 1e3, 一，二, $B]\nservices:\n  db:\n    <<: *a\n";
    let utf16: Vec<u8> =
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let texts =
        [text.to_owned(), text.replace('\n', "  \r\n"), format!("\u{feff}---\n{text}---\n")];
    let latin1 = [b"# caf\xe9\n", text.as_bytes()].concat();
    for bytes in texts.map(Vec::from).into_iter().chain([utf16, latin1]) {
        assert_eq!(arguments(bytes), "no, 1.10, 0755, null, 1e3, 一，二, ba");
    }
}

#[test]
fn variables_mean_what_they_do_in_compose() {
    let text = "$A ${A}b $$A $1 ${NO-x} <${EMPTY-x}> ${EMPTY:-${NO:-$A}} ${A:+y}${NO+y} ${A:?} $";
    assert_eq!(variables().expand(text).unwrap(), "a ab $A $1 x <> a y a $");
    let file = read(PLAIN.replace("sh", "sh, $A, $B, $NO")).unwrap();
    assert_eq!((file.warnings.len(), file.warnings[0].line), (1, 3));
    assert_eq!(file.inherited, ["A"]);

    let saved = tempfile::NamedTempFile::new().unwrap();
    let lines =
        "\u{feff}# a\r\nexport B = b#1 # c\r\nC='$B\r\nc'\r\nD=\"$B\\n\\\"\" # d\r\nE=\r\nA\r\nNO";
    std::fs::write(&saved, lines).unwrap();
    let values = variables().read_file(saved.path(), assignments::Purpose::Defaults).unwrap();
    assert_eq!(Vec::from_iter(values.values()), ["a", "b#1", "$B\nc", "b#1\n\"", ""]);
}

#[test]
fn placeholders_name_a_replica_and_its_peers() {
    let of =
        |words: &str| arguments(format!("{PLAIN}  n1:\n    scale: 2\n    command: sh {words}"));
    assert_eq!(of("{{name}} {{ number }} {{index}} {{address}}"), "n1-2, 2, 1, 127.1.0.3");
    assert_eq!(
        of("{{peers}} {{others}} {{db.address}} {{replicas}}"),
        "n1-1,n1-2, n1-1, 127.1.0.1, 2"
    );
    assert_eq!(of("{{peers '{number}={name}' ' '}}"), "1=n1-1, 2=n1-2");
    assert_eq!(of("{{{index}}} {{.Go}} \\{{name}}"), "{1}, {{.Go}}, {{name}}");
}

#[test]
fn faults_are_added_and_removed_by_kind_and_group() {
    let of = |list: &str| {
        let file = read(format!("{PLAIN}    faults: {list}\nfaults: [clocks]")).unwrap();
        Vec::from_iter(file.services[0].faults.kinds.iter().map(|fault| fault.name())).join(" ")
    };
    assert_eq!(of(""), "clock_drift clock_step");
    assert_eq!(of("[-clock_step]"), "clock_drift");
    assert_eq!([of("[]"), of("none")], ["", ""]);
    assert_eq!(
        of("[-network, usual, -restarts, -pauses, -clocks, disk-full]"),
        "slow_disk disk_full"
    );
}

#[test]
fn a_mistake_names_its_line_and_its_cure() {
    let http = "workload: { protocol: http, target: 'db:1', model: set";
    let reading = |template: &str| format!("{http}, requests: {{ read: {template} }} }}");
    let cases: &[(&str, &str)] = &[
        ("    replica: 2", "Did you mean `replicas`?"),
        ("    replicas: 0", "from 1 to 100"),
        ("    replicas:2", "space after the colon"),
        ("\treplicas: 2", "not with tabs"),
        ("    command: ls", "twice"),
        ("    user: root", "needs an `image`"),
        ("    restart: alway", "`always`?"),
        ("    stop_signal: SIGNO", "no signal"),
        ("    ports: ['80:http']", "no number"),
        ("    extends: db", "circle"),
        ("    extends: dv", "no `dv` to extend"),
        ("include: starling.yml", "circle"),
        ("include: [none.yml]", "cannot read none.yml"),
        ("    volumes_from: [a]", "no service `a`"),
        ("    volumes_from: [db]", "circle"),
        ("    volumes_from: ['container:a']", "name a service"),
        ("    pid: service:a", "a machine of its own"),
        ("  a: { image: a, network_mode: host }", "in place of localhost"),
        ("  a: { image: a, volumes: ['/run/docker.sock:/s'] }", "{ a: { scale: 0 } }"),
        ("  a: { image: a, use_api_socket: true }", "socket of an engine"),
        ("    post_start: [{ command: ls, user: root }]", "needs a service with an `image`"),
        ("  a: { image: a, secrets: [b] }", "no `b` in its `secrets`"),
        ("    depends_on: [a]\n  a: { image: a, profiles: [b] }", "no active profile"),
        ("    entrypoint: [env, “a”]", "curly quote"),
        ("    entrypoint: env –i", "long dash"),
        ("    entrypoint: [{{name}}]", "in quotes"),
        ("    entrypoint: [${A}]", "in quotes"),
        ("    entrypoint: env {{nmae}}", "no placeholder"),
        ("    entrypoint: cd a && ls", "needs a shell"),
        ("    entrypoint: ${NO:?set it}", "set it"),
        ("    entrypoint: \"no\\esuch\"", "cannot run `no\\u{1b}such`"),
        ("    pre_start: [ls, -l]", "list of commands"),
        ("    volumes: ['./none:/a:ro']", "cannot read ./none"),
        ("    depends_on: [db]", "circle"),
        ("    depends_on: [dv]", "no service `dv`"),
        ("    ready: https://localhost:a/", "write a URL"),
        ("    mem_limit: 5 apples", "no size"),
        ("  db-1: { command: sh }", "clashes"),
        ("faults: [first_start]", "needs `crash`"),
        ("faults: [usual, -powerloss]", "`power_loss`?"),
        ("faults: [usual, -client_partition]", "remove that"),
        ("date: 31.3.2027", "use 2027-03-31"),
        ("date: 1960-01-01", "from 1980"),
        ("disk: ext", "`ext4`?"),
        ("known_failures: [{ check: crash, symptom: '' }]", "would hide"),
        ("  a: { command: sh, trusted: yes, faults: disk_full }", "has no `disk_full`"),
        ("  a: { command: sh, trusted: yes, disk: xfs }", "loses nothing"),
        ("    repeatable: /orders", "a method and a path"),
        ("    repeatable: GET /a?b=c", "leave the query out"),
        ("    faults: [duplicate_request]", "needs `repeatable`"),
        ("duration: 40", "use 90s"),
        ("mutants: { a: { NO: 1 } }", "no service uses ${NO}"),
        ("scripts: { a: { command: sh, runs: 2 } }", "during_faults"),
        ("scripts: { a: { command: sh, service: db-2 } }", "no service `db-2`"),
        ("scripts: { a: { command: sh, service: db, volumes: [/a] } }", "cannot have `volumes`"),
        ("scripts: { a: { command: sh, user: root } }", "needs an `image`"),
        ("  a: { command: sh, script: maybe }", "neither true nor false"),
        ("    depends_on: [a]\n  a: { command: sh, script: true }", "no service can wait"),
        ("antithesis: [main]", "no image has a template `main`"),
        ("workload: { protocol: resp, target: 'db-2:1' }", "no service `db-2`"),
        ("workload: { protocol: resp, target: 'db:1', strict: [recover] }", "`recovery`?"),
        (&format!("{http}, lease: 1s }}"), "only for the model lock"),
        (&format!("{http}, requests: {{ read: GET / }} }}"), "needs `add`"),
        (&reading("{ path: /, result: data }"), "write a JSONPath"),
        (&reading("{ path: /, result: '$.a[' }"), "is no JSONPath"),
        (&reading("{ path: /, result: '$[?((((((((@.a))))))))]' }"), "6 levels of brackets"),
        (&reading("{ path: /, result: { regex: '(' } }"), "no regular expression: unclosed group"),
        (&reading("[{ path: /, result: /a }, GET /]"), "only the last request"),
        (&reading("['GET /{{t}}', { path: /, capture: { t: /t } }]"), "has no `{{t}}`"),
        (&reading("{ path: /, capture: { value: /t } }"), "choose another name"),
        (&reading("{ path: /, body: a, form: { a: b } }"), "a `body` or a `form`"),
        (&reading("[]"), "from 1 to 16 requests"),
        (&format!("{http}, login: {{ path: /, result: /t }} }}"), "use `capture`"),
        (&format!("{http}, requests: {{ read: 'GET /{{key}}' }} }}"), "two braces"),
        (&format!("{http}, requests: {{ read: 'GET /{{{{value}}}}' }} }}"), "has no `{{value}}`"),
    ];
    let told =
        cases.iter().map(|(line, cure)| (line, cure, read(format!("{PLAIN}{line}\n")).err()));
    let is_right = |text: &String, cure| text.starts_with("4: ") && text.contains(cure);
    let wrong: Vec<_> =
        told.filter(|(_, cure, text)| !text.iter().any(|text| is_right(text, **cure))).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert_eq!(
        read(format!("{PLAIN}    port: [1]\n    usr: a\nnetwork:")).unwrap_err().lines().count(),
        3
    );
}

#[test]
fn size_and_nesting_are_bounded() {
    let laughs =
        (1..12).map(|at| format!("x-{at}: &a{at} [{}]\n", format!("*a{},", at - 1).repeat(9)));
    let peers = format!("{{{{peers {}}}}}", "a".repeat(9_000)).repeat(100);
    for (text, cause) in [
        ("#".repeat(2 << 20), "larger than 1 MiB"),
        (
            format!("{PLAIN}    replicas: 100\n    x-a: a{}", "{{peers '' ''}}".repeat(60_000)),
            "128 MiB",
        ),
        (PLAIN.replace("db", &"a".repeat(999)), "253 letters"),
        ("- ".repeat(100_000), "deeper than 16"),
        ("x-a: &a [*a]".to_owned(), "deeper than 16"),
        (format!("x-0: &a0 a\n{}", laughs.collect::<String>()), "aliases"),
        (format!("name: {}{}", "${NO:-".repeat(9_999), "}".repeat(9_999)), "deeper than 8"),
        (format!("{PLAIN}    replicas: 100\n    x-a: a{peers}"), "128 MiB"),
    ] {
        let told = read(text).unwrap_err();
        assert!(told.contains(cause), "{cause}: {told}");
    }
}

#[test]
fn the_manual_has_each_key() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let page = root.join("../docs/starling-yml.md");
    let text = std::fs::read_to_string(&page).unwrap();
    let (begin, end) = ("<!-- generated from sim/test/src/file/keys.rs -->\n", "<!-- end -->");
    let tables = [
        keys::TOP,
        keys::PROGRAM,
        keys::SERVICE,
        keys::COMPOSE,
        keys::CONTAINER,
        keys::WORKLOAD,
        keys::REQUEST,
        keys::SCRIPT,
        keys::PLACE,
        keys::TASK,
    ];
    let mut parts = text.split(begin);
    let mut current = parts.next().unwrap().to_owned();
    for table in tables {
        let rows: String =
            table.iter().map(|(name, _, about)| format!("| `{name}` | {about} |\n")).collect();
        let rest = parts.next().unwrap().split_once(end).unwrap().1;
        current += &format!("{begin}\n| key | meaning |\n|---|---|\n{rows}\n{end}{rest}");
    }
    if std::env::var_os("UPDATE_MANUAL").is_some() {
        return std::fs::write(page, current).unwrap();
    }
    assert!(text == current, "run: UPDATE_MANUAL=1 cargo test -p starling-test manual");
}

#[test]
fn the_files_of_the_manual_and_the_examples_have_no_mistake() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut checked = 0;
    for page in [
        "../../README.md",
        "../docs/explore-reference.md",
        "../docs/tutorial.md",
        "../docs/starling-yml.md",
        "../docs/deploys.md",
        "../docs/tests.md",
        "../docs/faults.md",
    ] {
        for block in std::fs::read_to_string(root.join(page)).unwrap().split("```yaml\n").skip(1) {
            let mut problems = Vec::new();
            let tree = yaml::parse(block.split("```").next().unwrap(), None).unwrap();
            keys::FILE.check(page, &tree, &mut problems);
            assert_eq!(problems, []);
            checked += 1;
        }
    }
    assert!(checked > 4);
    for example in root.join("examples").read_dir().unwrap() {
        File::read(&[example.unwrap().path().join("starling.yml")], Given::default()).unwrap();
    }
}
