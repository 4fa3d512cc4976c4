//! What a configuration file may hold, and the errors of a wrong one.

use std::path::PathBuf;

use super::schema::Allowed;
use super::settings::SECTIONS;
use super::*;
use crate::domain::quorum::Level;

fn no_env() -> BTreeMap<String, String> {
    BTreeMap::new()
}

fn env(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn member(name: &str, number: u16) -> Member {
    let at = |port: u16| format!("127.0.0.1:{port}");
    Member::new(name, at(7000 + number), at(8000 + number))
}

fn three() -> Vec<Member> {
    vec![member("a", 1), member("b", 2), member("c", 3)]
}

const SMALL: &str = "
cluster: demo
node: b
members:
  - { name: a, rpc: 127.0.0.1:7001, http: 127.0.0.1:8001 }
  - { name: b, rpc: 127.0.0.1:7002, http: 127.0.0.1:8002 }
  - { name: c, rpc: 127.0.0.1:7003, http: 127.0.0.1:8003 }
";

#[test]
fn small_file_has_the_defaults() {
    let config = Config::from_yaml(SMALL, &no_env()).unwrap();
    assert_eq!(config, Config::new("demo", "b", three()));
    assert_eq!(config.check(), Ok(()));
    assert_eq!(config.http, "127.0.0.1:8002");
    assert_eq!(config.members[1].vnodes, 256);
    assert_eq!(config.timeouts.request_ms, 5_000);
    assert_eq!(config.limits.pair_bytes, 10_240);
}

#[test]
fn printed_example_has_the_defaults() {
    let config = Config::from_yaml(&Config::example(), &no_env()).unwrap();
    let mut members = three();
    for (index, member) in members.iter_mut().enumerate() {
        member.zone = format!("rack-{}", index + 1);
    }
    assert_eq!(config, Config::new("demo", "a", members));
    let uncommented = Config::example().replace("\n# http: ", "\nhttp: ");
    let uncommented = uncommented.replace("\n# rpc: ", "\nrpc: ").replace("\n# data: ", "\ndata: ");
    assert_eq!(Config::from_yaml(&uncommented, &no_env()), Ok(config));
}

const EVERY_SETTING: &str = "
cluster: c1
node: a
data: /var/lib/starling
http: 0.0.0.0:80
rpc: '[::]:81'
threads: 4
members:
  - {name: a, rpc: a.internal:81, http: a.internal:80, zone: z, vnodes: 7}
  - {name: p, rpc: p:1, http: p:2, vnodes: 0}
zone: yard
datacenter: west
vnodes: 9
seeds: 'seed.internal:81, 10.0.0.1:81'
advertise: {rpc: out:81, http: out:80}
gossip: {interval_ms: 200, fanout: 2, detector: count, missed_beats: 5, wide_factor: 3}
secret_file: /etc/starling/secret
security:
  {access: required, tls: none, names: shop.internal, certificate: c.pem, key: k.pem,
   transition: true}
hints: {bytes_max: 4096, age_s: 60}
anti_entropy: {period_ms: 5000, bytes_per_s: 1048576, wide_bytes_per_s: 524288}
ring: {partitions: 64, vnodes: 8}
replication: {n: 1, r: one, w: 1, sloppy: true}
timeouts:
  {request_ms: 9, request_max_ms: 60000, connect_ms: 2, header_read_ms: 3, body_read_ms: 4,
   write_ms: 8, idle_ms: 5, linger_ms: 7, drain_ms: 6}
limits:
  pair_bytes: 1048576
  object_bytes: 2000000
  siblings: 7
  connections: 8
  requests_in_flight: 9
  header_bytes: 8192
  body_bytes: 70000
  peer_queue_bytes: 65536
  peer_requests: 7
storage: {sync: interval, segment_bytes: 4096, memtable_bytes: 5000, table_bytes: 6000,
  block_bytes: 700, cache_bytes: 0, gather_us: 50, reserve_bytes: 60}
buckets: {sessions: {conflicts: lww}, 'a.b c': {conflicts: siblings}, plain: {}}
log: {format: json, level: trace, slow_ms: 80}
";

#[test]
fn every_setting_can_be_set_in_the_file() {
    let config = Config::from_yaml(EVERY_SETTING, &no_env()).unwrap();
    let mut expected = Config::new("c1", "a", vec![]);
    let mut a = Member::new("a", "a.internal:81", "a.internal:80");
    a.zone = "z".to_owned();
    a.vnodes = 7;
    let mut p = Member::new("p", "p:1", "p:2");
    p.vnodes = 0;
    expected.members = vec![a, p];
    expected.data = PathBuf::from("/var/lib/starling");
    expected.http = "0.0.0.0:80".to_owned();
    expected.rpc = "[::]:81".to_owned();
    expected.threads = 4;
    expected.zone = "yard".to_owned();
    expected.vnodes = 9;
    expected.datacenter = "west".to_owned();
    expected.buckets = [
        ("sessions", Conflicts::Lww),
        ("a.b c", Conflicts::Siblings),
        ("plain", Conflicts::Siblings),
    ]
    .map(|(name, conflicts)| (name.to_owned(), Bucket { conflicts }))
    .into();
    assert_eq!(config.policies(), Policies::new(["sessions".to_owned()]));
    expected.seeds = vec!["seed.internal:81".to_owned(), "10.0.0.1:81".to_owned()];
    expected.advertise = Advertise { rpc: "out:81".to_owned(), http: "out:80".to_owned() };
    expected.gossip = Gossip {
        interval_ms: 200,
        fanout: 2,
        detector: Detector::Count,
        phi_threshold: 8,
        missed_beats: 5,
        wide_factor: 3,
    };
    expected.secret_file = PathBuf::from("/etc/starling/secret");
    expected.security = Security {
        access: Access::Required,
        tls: Encryption::None,
        names: vec!["shop.internal".to_owned()],
        certificate: PathBuf::from("c.pem"),
        key: PathBuf::from("k.pem"),
        transition: true,
    };
    expected.hints = Hints { bytes_max: 4096, age_s: 60 };
    expected.anti_entropy =
        AntiEntropy { period_ms: 5_000, bytes_per_s: 1_048_576, wide_bytes_per_s: 524_288 };
    expected.ring = Ring { partitions: 64, vnodes: 8 };
    expected.replication = Replication { n: 1, r: Level::One, w: Level::Count(1), sloppy: true };
    expected.timeouts = Timeouts {
        request_ms: 9,
        request_max_ms: 60_000,
        connect_ms: 2,
        header_read_ms: 3,
        body_read_ms: 4,
        write_ms: 8,
        idle_ms: 5,
        linger_ms: 7,
        drain_ms: 6,
    };
    expected.limits = Limits {
        vector_actors: 50,
        vector_age_s: 86_400,
        pair_bytes: 1_048_576,
        object_bytes: 2_000_000,
        siblings: 7,
        siblings_warn: 25,
        lww_skew_ms: 86_400_000,
        connections: 8,
        requests_in_flight: 9,
        header_bytes: 8_192,
        body_bytes: 70_000,
        peer_queue_bytes: 65_536,
        peer_requests: 7,
    };
    expected.storage = Storage {
        sync: Sync::Interval,
        segment_bytes: 4_096,
        memtable_bytes: 5_000,
        table_bytes: 6_000,
        block_bytes: 700,
        cache_bytes: 0,
        gather_us: 50,
        reserve_bytes: 60,
    };
    expected.log = Log { format: LogFormat::Json, level: LogLevel::Trace, slow_ms: 80 };
    assert_eq!(config, expected);
}

#[test]
fn environment_overrides_single_settings() {
    let env = env(&[
        ("PATH", "/bin"),
        ("STARLING_NODE", "c"),
        ("STARLING_HTTP", "0.0.0.0:9"),
        ("STARLING_STORAGE__SYNC", "interval"),
        ("STARLING_ZONE", ""),
        ("STARLING_REPLICATION__R", "3"),
        ("STARLING_MEMBERS__0__ZONE", "east"),
        ("STARLING_SECRET_FILE", "/run/secret"),
        ("STARLING_SECURITY__TRANSITION", "true"),
    ]);
    let config = Config::from_yaml(SMALL, &env).unwrap();
    let mut expected = Config::new("demo", "c", three());
    expected.http = "0.0.0.0:9".to_owned();
    expected.storage.sync = Sync::Interval;
    expected.replication.r = Level::Count(3);
    expected.members[0].zone = "east".to_owned();
    expected.secret_file = PathBuf::from("/run/secret");
    expected.security.transition = true;
    assert_eq!(config, expected);
}

#[test]
fn every_error_of_a_file_is_reported() {
    let text = "
clutser: demo
node: 7
http: localhost
threads: -1
members:
  - { name: a, rpc: 127.0.0.1:7001, http: 127.0.0.1:8001 }
  - { name: a, rpc: 127.0.0.1, http: 127.0.0.1:8001, zones: x }
  - b
  - { name: 'c d', rpc: 127.0.0.1:0, vnodes: 1.5 }
ring: { partitions: 1000 }
replication: { n: 3, r: most, w: 4 }
timeouts: 5
limits: { pair_bytes: 1048577 }
storage: { sync: [always] }
log: { level: verbose, colour: true }
";
    let env = env(&[
        ("STARLING_LOG__FORMAT", "xml"),
        ("STARLING_HTP", "x"),
        ("STARLING_MEMBERS__9__ZONE", "x"),
        ("STARLING_TIMEOUTS__IDLE_MS", "soon"),
    ]);
    insta::assert_snapshot!(Config::from_yaml(text, &env).unwrap_err(), @r#"
    26 errors in the configuration:
      STARLING_HTP: names no field; did you mean STARLING_HTTP?
      STARLING_LOG__FORMAT: found "xml"; allowed: text or json
      STARLING_MEMBERS__9__ZONE: there is no member 9; the file lists 4
      STARLING_TIMEOUTS__IDLE_MS: found "soon"; allowed: a whole number from 1 to 3600000, or as much in us, ms, s, m, h or d
      clutser: no such field; did you mean cluster?
      cluster: found nothing; allowed: 1 to 64 letters, digits, "-", "_" or "."
      node: found 7 (put it in quotes); allowed: 1 to 64 letters, digits, "-", "_" or "."
      http: found "localhost"; allowed: host:port, such as 10.0.0.5:7001
      threads: found -1; allowed: a whole number from 0 to 1024
      members[1].zones: no such field; did you mean zone?
      members[1].rpc: found "127.0.0.1"; allowed: host:port, such as 10.0.0.5:7001
      members[2]: found "b"; allowed: name, rpc, http, zone, datacenter, vnodes
      members[3].name: found "c d"; allowed: 1 to 64 letters, digits, "-", "_" or "."
      members[3].http: found nothing; allowed: host:port, such as 10.0.0.5:7001
      members[3].vnodes: found 1.5; allowed: a whole number from 0 to 4096
      ring.partitions: found 1000; allowed: a power of two from 1 to 65536
      replication.r: found "most"; allowed: one, quorum, local, all, each, global, or a number from 1 to replication.n
      timeouts: found 5; allowed: request_ms, request_max_ms, connect_ms, header_read_ms, body_read_ms, write_ms, idle_ms, linger_ms, drain_ms
      limits.pair_bytes: found 1048577; allowed: a whole number from 1 to 1048576
      storage.sync: found a list; allowed: always or interval
      log.colour: no such field; allowed here: format, level, slow_ms
      log.level: found "verbose"; allowed: error, warn, info, debug or trace
      members[1].name: another member is called "a" too
      members[1].http: 127.0.0.1:8001 is used twice among the members
      members[3].rpc: found port 0; allowed: the port that others connect to
      replication.w: found 4; allowed: at most replication.n, 3
    "#);
}

#[test]
fn buckets_are_checked() {
    let text = format!(
        "{SMALL}buckets: {{ a/b: {{}}, s: {{ conflict: lww }}, t: {{ conflicts: both }}, u: lww }}"
    );
    insta::assert_snapshot!(Config::from_yaml(&text, &no_env()).unwrap_err(), @r#"
    4 errors in the configuration:
      buckets.a/b: is no name of a bucket; allowed: 1 to 128 bytes without a slash or control characters
      buckets.s.conflict: no such field; did you mean conflicts?
      buckets.t.conflicts: found "both"; allowed: siblings, lww or linearizable
      buckets.u: found "lww"; allowed: conflicts
    "#);
}

#[test]
fn rules_between_settings_are_checked() {
    let text = format!("{SMALL}replication: {{ n: 4, w: 5 }}\ntimeouts: {{ request_max_ms: 9 }}");
    let env = env(&[("STARLING_NODE", "z")]);
    insta::assert_snapshot!(Config::from_yaml(&text, &env).unwrap_err(), @r#"
    3 errors in the configuration:
      node: found "z"; allowed: a, b, c; or any other name with vnodes: 0, a proxy
      replication.n: found 4; allowed: at most 3, the members that own data
      timeouts.request_ms: found 5000; allowed: at most timeouts.request_max_ms, 9
    "#);
}

#[test]
fn certificate_needs_its_key_and_the_secret() {
    let mut errors = String::new();
    for text in [
        "secret_file: s\nsecurity: {certificate: c.pem}",
        "secret_file: s\nsecurity: {key: k.pem}",
        "security: {certificate: c.pem, key: k.pem, transition: true}",
        "security: {transition: 1}",
    ] {
        errors += &Config::from_yaml(&format!("{SMALL}{text}"), &no_env()).unwrap_err().to_string();
        errors += "\n";
    }
    insta::assert_snapshot!(errors, @"
    1 error in the configuration:
      security.key: found nothing; allowed: the key of security.certificate
    1 error in the configuration:
      security.certificate: found nothing; allowed: the certificate of security.key
    2 errors in the configuration:
      security.certificate: needs secret_file too: `starling secret` makes one
      security.transition: needs secret_file too: `starling secret` makes one
    1 error in the configuration:
      security.transition: found 1; allowed: true or false
    ");
}

#[test]
fn founders_replace_members() {
    let base = "cluster: c\nnode: b\nrpc: 10.0.0.2:7001\nhttp: 10.0.0.2:8001\n";
    let founded = format!("{base}seeds: [10.0.0.1:7001]\nfounders: [a, b, c]\n");
    let config = Config::from_yaml(&founded, &no_env()).unwrap();
    assert_eq!(config.ring_names(), ["a", "b", "c"]);
    assert_eq!(config.own().rpc, "10.0.0.2:7001");
    let proxy = format!("{founded}vnodes: 0\n").replace("node: b", "node: p");
    assert_eq!(Config::from_yaml(&proxy, &no_env()).unwrap().own().vnodes, 0);
    let mut errors = String::new();
    for text in [
        base.to_owned(),
        format!("{base}founders: [a, b]"),
        format!("{base}founders: [a, c, a]"),
        format!("{founded}members: [{{name: b, rpc: h:1, http: h:2}}]\nreplication: {{n: 1}}"),
        format!("{founded}vnodes: 0"),
        format!("{founded}http: 0.0.0.0:80").replace("http: 10.0.0.2:8001\n", ""),
    ] {
        errors += &Config::from_yaml(&text, &no_env()).unwrap_err().to_string();
        errors += "\n";
    }
    insta::assert_snapshot!(errors, @r#"
    1 error in the configuration:
      seeds: found nothing; allowed: rpc addresses of a running cluster, to join it; for a new cluster, list its founders (names) too
    1 error in the configuration:
      replication.n: found 3; allowed: at most 2, the members that own data
    2 errors in the configuration:
      founders: "a" is listed twice
      seeds: found nothing; allowed: rpc addresses of a running cluster, to join it; for a new cluster, list its founders (names) too
    1 error in the configuration:
      founders: members are listed too; allowed: one of the two
    1 error in the configuration:
      vnodes: found 0 for a founder; allowed: at least 1, as it owns data
    1 error in the configuration:
      advertise.http: found 0.0.0.0:80; allowed: an address that others can connect to
    "#);
}

#[test]
fn node_without_founders_and_members_joins_the_cluster_of_its_seeds() {
    let base = "cluster: c\nnode: d\nrpc: 10.0.0.4:7001\nhttp: 10.0.0.4:8001\n";
    let joining = format!("{base}seeds: [10.0.0.1:7001]\n");
    let config = Config::from_yaml(&joining, &no_env()).unwrap();
    assert!(config.joins_cluster());
    assert_eq!(config.own().vnodes, 256);
    // The cluster has its own N and its own partitions.
    let others = format!("{joining}replication: {{n: 1, w: 2}}\nring: {{partitions: 64}}\n");
    assert!(Config::from_yaml(&others, &no_env()).is_ok());
    // Nodes that come later can have the same file as the founders.
    let shared = format!("{joining}founders: [a, b, c]");
    assert!(Config::from_yaml(&shared, &no_env()).unwrap().joins_cluster());
    let mut errors = String::new();
    for text in [
        format!("{base}seeds: []"),
        format!("{base}seeds: [10.0.0.4:7001]"),
        format!("{joining}http: 0.0.0.0:80").replace("http: 10.0.0.4:8001\n", ""),
    ] {
        errors += &Config::from_yaml(&text, &no_env()).unwrap_err().to_string();
        errors += "\n";
    }
    insta::assert_snapshot!(errors, @"
    1 error in the configuration:
      seeds: found nothing; allowed: rpc addresses of a running cluster, to join it; for a new cluster, list its founders (names) too
    1 error in the configuration:
      seeds: found only this node's own address; allowed: rpc addresses of a running cluster, to join it; for a new cluster, list its founders (names) too
    1 error in the configuration:
      advertise.http: found 0.0.0.0:80; allowed: an address that others can connect to
    ");
}

#[test]
fn file_without_settings_is_refused() {
    insta::assert_snapshot!(Config::from_yaml("a: [1", &no_env()).unwrap_err(), @r#"
    1 error in the configuration:
      cannot be read as YAML: unclosed bracket '[' at line 1, column 4
    "#);
    insta::assert_snapshot!(Config::from_yaml("- a", &no_env()).unwrap_err(), @r#"
    1 error in the configuration:
      found a list; allowed: fields, such as "node: a"
    "#);
    insta::assert_snapshot!(Config::from_yaml("node: a\nnode: b", &no_env()).unwrap_err(), @r#"
    1 error in the configuration:
      cannot be read as YAML: duplicate mapping key `node` is not allowed here at line 2, column 1
    "#);
    insta::assert_snapshot!(Config::from_yaml("", &no_env()).unwrap_err(), @r#"
    3 errors in the configuration:
      cluster: found nothing; allowed: 1 to 64 letters, digits, "-", "_" or "."
      node: found nothing; allowed: 1 to 64 letters, digits, "-", "_" or "."
      seeds: found nothing; allowed: rpc addresses of a running cluster, to join it; for a new cluster, list its founders (names) too
    "#);
}

#[test]
fn typing_errors_are_named_by_their_cause() {
    let start = "cluster: c\nnode: a\nhttp: a:1\nrpc: a:2\nseeds: [b:2]\n";
    let errors = [
        "zone:\u{a0}east\nthreads: 1",
        "zone: “east”\nthreads: many",
        "zone:east\nthreads = 1",
        "```",
        "threads: \"4\"",
        "timeouts:\nrequest_ms: 300",
        "timeouts.request_ms: 300",
        // The path is valid, so it is not blamed.
        "data: Zoë’s\nthreads: many",
    ]
    .map(|rest| Config::from_yaml(&format!("{start}{rest}"), &no_env()).unwrap_err().to_string());
    insta::assert_snapshot!(errors.join("\n"), @r#"
    1 error in the configuration:
      line 6 has a no-break or other special space (U+00A0) in column 6: type a plain space
    2 errors in the configuration:
      line 6 has a curly quote (U+201C) in column 7: type "
      threads: found "many"; allowed: a whole number from 0 to 1024
    2 errors in the configuration:
      line 6 needs a colon and a space after zone
      line 7 needs a colon and a space after threads
    1 error in the configuration:
      line 6 is a Markdown code fence: remove it
    1 error in the configuration:
      threads: found "4" (remove the quotes); allowed: a whole number from 0 to 1024
    1 error in the configuration:
      request_ms: no such field here; write request_ms indented, below "timeouts:"
    1 error in the configuration:
      timeouts.request_ms: no such field here; write request_ms indented, below "timeouts:"
    1 error in the configuration:
      threads: found "many"; allowed: a whole number from 0 to 1024
    "#);
}

/// A file with only this setting, written as `value`.
fn only(section: &str, name: &str, value: &str) -> String {
    match section {
        "" => format!("{name}: {value}\n"),
        "members[]" => format!("members: [{{{name}: {value}}}]\n"),
        "buckets{}" => format!("buckets: {{a: {{{name}: {value}}}}}\n"),
        _ => format!("{section}: {{{name}: {value}}}\n"),
    }
}

#[test]
fn every_setting_is_checked() {
    for section in SECTIONS {
        for setting in section.settings {
            let text = only(section.path, setting.name, "[[x]]");
            let errors = Config::from_yaml(&text, &no_env()).unwrap_err();
            let section = section.path.replace("[]", "[0]").replace("{}", ".a");
            let path = format!("{section}.{}", setting.name);
            let path = path.trim_start_matches('.');
            let found = errors.errors.iter().filter(|error| error.path == path).count();
            assert_eq!(found, 1, "{path}: {errors}");
        }
    }
}

#[test]
fn every_allowed_value_fits_the_type_of_its_setting() {
    for section in SECTIONS {
        for setting in section.settings {
            let values = if let Allowed::Between(min, max) | Allowed::PowerOfTwo(min, max) =
                setting.allowed
            {
                vec![min.to_string(), max.to_string()]
            } else if let Allowed::OneOf(words) = setting.allowed {
                words.iter().map(|&word| word.to_owned()).collect()
            } else if let Allowed::Flag = setting.allowed {
                vec!["true".to_owned(), "false".to_owned()]
            } else {
                continue;
            };
            for value in values {
                let text = only(section.path, setting.name, &value);
                let errors = Config::from_yaml(&text, &no_env()).unwrap_err();
                assert!(!errors.at(""), "{text}: {errors}");
            }
        }
    }
}

#[test]
fn every_level_of_a_request_is_a_setting_too() {
    for (word, level) in
        [("local", Level::Quorum), ("each", Level::Each), ("global", Level::Global)]
    {
        let text = format!("{SMALL}replication: {{ w: {word} }}");
        let config = Config::from_yaml(&text, &env(&[("STARLING_REPLICATION__R", word)])).unwrap();
        assert_eq!((config.replication.r, config.replication.w), (level, level));
    }
}

#[test]
fn gossip_secret_is_refused_with_its_upgrade_step_and_never_shown() {
    let file = |secret: &str| format!("{SMALL}gossip: {{ secret: {secret} }}");
    let with_secret_file = env(&[("STARLING_SECRET_FILE", "secret")]);
    let in_variable = env(&[("STARLING_GOSSIP__SECRET", "x4711")]);
    for (text, variables, place) in [
        (file("x4711"), no_env(), "gossip.secret"),
        (file("4711"), no_env(), "gossip.secret"),
        (file("[4711]"), no_env(), "gossip.secret"),
        (file("x4711"), with_secret_file, "gossip.secret"),
        (SMALL.to_owned(), in_variable, "STARLING_GOSSIP__SECRET"),
    ] {
        let errors = Config::from_yaml(&text, &variables).unwrap_err();
        let shown = errors.to_string();
        assert!(errors.at(place) && shown.contains("secret_file"), "{shown}");
        assert!(!shown.contains("4711"), "{shown}");
    }
    assert!(Config::from_yaml(&file("''"), &env(&[("STARLING_GOSSIP__SECRET", "")])).is_ok());
}

#[test]
fn sizes_and_times_take_units_in_files_and_variables() {
    let file = format!("{SMALL}storage: {{ cache_bytes: 1GiB }}");
    let config = Config::from_yaml(&file, &env(&[("STARLING_HINTS__AGE_S", "4h")])).unwrap();
    assert_eq!((config.storage.cache_bytes, config.hints.age_s), (1 << 30, 14_400));
    for (text, part) in [("2m", "found \"2m\", which is 120000;"), ("2MiB", "as much in us, ms")] {
        let file = format!("{SMALL}timeouts: {{ request_ms: {text} }}");
        let errors = Config::from_yaml(&file, &no_env()).unwrap_err().to_string();
        assert!(errors.contains(part), "{errors}");
    }
}
