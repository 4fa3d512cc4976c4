//! Mocks under the names of third parties, and the trust in their certificates.

use starling_tests::needs;

use super::Project;

/// The app takes any response of its payment service for a success, unless it is `CAREFUL`.
const SHOP: &str = "
services:
  pay: { command: python3 -S pay.py mock, ready: 8080, mocks: ['${HOST:-api.pay.test}'] }
  app: { command: python3 -S pay.py app, ready: 8080, environment: [CAREFUL] }
scripts:
  test: python3 -S pay.py get http://app:8080/order
  audit: { command: python3 -S pay.py get http://app:8080/audit, explore: false }
faults: [http_error, connection_reset, idle_drop]
ready_timeout: 5s";

fn project(file: &str) -> Option<Project> {
    let project = Project::new(file);
    project.write("pay.py", include_str!("pay.py"));
    (!needs::SYSTEM_PYTHON.is_missing()).then_some(project)
}

/// A mock, and `scripts` that must all pass.
fn with_scripts(scripts: &str) -> Option<Project> {
    project(&format!(
        "
services:
  pay:
    command: python3 -S pay.py mock
    ready: 8080
    mocks: [api.pay.test, '*.files.test:8443']
faults: none
duration: 20s
scripts:
{scripts}"
    ))
}

#[test]
fn requests_over_https_are_steps_with_all_their_faults() {
    let Some(project) = project(SHOP) else { return };
    let parts = ["app gets 503 from pay for `POST /charges/*`, without effect", "app gets 429"];
    let text = project.expect("explore", 1, &parts);
    assert!(!text.contains("TLS is not decoded") && !text.contains("unstable"), "{text}");
    let parts = [
        "app gets 504 from pay for `POST /charges/*`, after its effect",
        "from app to pay is reset after `POST /charges/*` took effect",
        "`POST /charges/*` from app to pay is lost",
        "0 inconclusive",
    ];
    project.expect("CAREFUL=1 explore -v", 0, &parts);
    project.expect("check-determinism --seeds 1..3", 0, &["deterministic"]);
}

#[test]
fn doctor_names_a_host_without_a_mock() {
    let Some(project) = project(SHOP) else { return };
    let parts = ["looked up api.pay.test in vain", "`mocks: [api.pay.test]`"];
    project.expect("HOST=other.test doctor", 1, &parts);
    assert!(!project.expect("doctor", 0, &[]).contains("in vain"));
}

#[test]
fn a_wrong_mock_is_refused() {
    let Some(project) = project(SHOP) else { return };
    for (host, part) in [
        ("https://a.test/v1", "is no host of a third party"),
        ("a.*.test", "is no host of a third party"),
        ("app", "is a name of the service `app` too"),
        ("a.test:8080", "let the mock serve plain HTTP on another one"),
    ] {
        project.expect(&format!("'HOST={host}' doctor"), 64, &[part]);
    }
    project.write("starling.yml", "services: { a: { command: sleep 9, mocks: a.test } }");
    project.expect("doctor", 64, &["add one such as `ready: 8080`"]);
}

#[test]
fn a_list_of_authorities_has_ours_only_within_a_run_with_mocks() {
    let Some(project) = with_scripts(
        "
  system: python3 -S pay.py get https://api.pay.test/ http://api.pay.test/
  star: python3 -S pay.py get https://a.b.files.test:8443/
  own-list: { command: python3 -S pay.py get https://api.pay.test/, environment: { LIST: cacert.pem } }
  pinned: { command: python3 -S pay.py get https://api.pay.test/, environment: { LIST: '${PIN:-/etc/starling-ca.pem}' } }
  hashed: openssl s_client -verify_return_error -x509_strict -no-CAfile -no-CAstore -CApath /etc/ssl/certs -connect api.pay.test:443",
    )
    .filter(|_| !needs::OPENSSL.is_missing()) else {
        return;
    };
    let make = "openssl req -x509 -noenc -subj /CN=a -newkey ec -pkeyopt group:P-256 -keyout key";
    project.shell(&format!("for i in 1 2 3 4 5; do {make}; done > cacert.pem; {make} > one.pem"));
    let list = project.shell("cat cacert.pem");
    project.expect("replay 1", 0, &[]);
    project.expect("PIN=one.pem replay 1", 1, &["[pinned]", "CERTIFICATE_VERIFY_FAILED"]);
    assert_eq!(project.shell("cat cacert.pem"), list);

    let check = format!("test $(wc -c < cacert.pem) = {} -a ! -e /etc/starling-ca.pem", list.len());
    project.write("check.sh", &check);
    let file = "services: { a: { command: sh check.sh, one_shot: true } }";
    project.write("starling.yml", file);
    project.expect("replay 1", 0, &[]);
}

#[test]
fn node_go_and_java_trust_a_mock() {
    let tools = [needs::GUEST_NODE, needs::GO, needs::JAVA].map(|need| need.find());
    let [Some(node), Some(go), Some(javac)] = tools else { return };
    let (node, java) = (node.display(), javac.with_file_name("java"));
    let Some(project) = with_scripts(&format!(
        "
  node: ['{node}', -e, 'require(\"https\").get(\"https://api.pay.test/\", r => r.resume())']
  go: ./get
  java: \"'{}' -Xshare:auto -XX:TieredStopAtLevel=1 Get\"",
        java.display()
    )) else {
        return;
    };
    project.write(
        "get.go",
        "package main\nimport \"net/http\"\n\
         func main() { if _, e := http.Get(\"https://api.pay.test/\"); e != nil { panic(e) } }",
    );
    project.write(
        "Get.java",
        "class Get { public static void main(String[] a) throws Exception { \
         java.net.URI.create(\"https://api.pay.test/\").toURL().openStream().read(); } }",
    );
    project.shell(&format!("'{}' build get.go; '{}' Get.java", go.display(), javac.display()));
    project.expect("replay 1", 0, &[]);
}

#[test]
fn a_container_reads_its_own_list_with_ours() {
    let Some(project) = Project::with_image(
        "
services:
  pay: { image: 'oci:layout:web', command: httpd -f -p 8080 -h /data, mocks: [pay.test] }
scripts:
  test:
    image: oci:layout:tiny
    volumes: ['./roots.pem:/roots.pem:ro']
    command: [sh, -ec, 'test $$(grep -c BEGIN /roots.pem) = 6; wget -qO- pay.test/seed; ls $$NODE_EXTRA_CA_CERTS']
faults: none",
    ) else {
        return;
    };
    project.shell("umoci config --image layout:tiny --tag web --config.exposedports 8080/tcp");
    project.write("roots.pem", &format!("-----BEGIN CERTIFICATE-----\n{:300}\n", "").repeat(5));
    project.expect("replay 1", 0, &[]);
}
