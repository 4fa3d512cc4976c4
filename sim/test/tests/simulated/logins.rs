//! HTTP templates against a site with a login, tokens and a list of objects.

use serde_json::json;
use starling_tests::needs;

use super::Project;

const FORM: &str = r#"
  login:
    - { path: /login, capture: { token: { regex: 'name="token" value="(.*?)"' } } }
    - { path: /login, form: { token: '{{token}}', password: '${PASSWORD:-a&b c}' } }
    - GET /new
  requests:
    add: { path: /items, form: { token: '{{token}}', title: '{{value}}' } }
    read: { path: /items, result: '${RESULT:-$.data[*].title}' }"#;

const API: &str = r#"
  login: { method: POST, path: /session, capture: { session: '${SESSION:-$.user.session}' } }
  headers: { X-Session: '{{session}}' }
  cookies: false
  requests:
    add:
      - { path: /new, capture: { token: { header: x-token } } }
      - { path: /items, form: { token: '{{token}}', title: '{{value}}' }, success: 303 }
      - GET ${LAST:-/new}
    read: { path: /items, result: { regex: '"title": "(\d+)"' } }
  no_effect: 400"#;

fn site(templates: &str) -> Option<Project> {
    let project = Project::new(&format!(
        "services:
  app: {{ command: python3 -S app.py, environment: [WAY, LOSS, FORGET], expose: [80] }}
duration: 20s
faults: ${{FAULT:-none}}
workload:
  model: set
  protocol: http
  target: app:80
  rate: 5{templates}"
    ));
    project.write("app.py", include_str!("site.py"));
    (!needs::SYSTEM_PYTHON.is_missing()).then_some(project)
}

#[test]
fn clients_log_in_again_when_their_sessions_end() {
    for templates in [FORM, API] {
        let Some(project) = site(templates) else { return };
        project.expect("sweep --seeds 1", 0, &[", 0 refused, 0 unknown"]);
        project.expect("FAULT=crash sweep --seeds 1..5", 0, &[]);
        project.expect("FAULT=crash WAY=401 sweep --seeds 1..3", 0, &[]);
        project.expect("LOSS=7 replay 1", 1, &["lost"]);
    }
}

#[test]
fn a_failure_names_its_request_and_hides_no_earlier_effect() {
    let Some(project) = site(FORM) else { return };
    project.expect("PASSWORD=x WAY=403 doctor", 1, &["login: status 403 who?"]);
    let Some(project) = site(API) else { return };
    // The last request has no effect, but the one before it has had one.
    let text = project.expect("LAST=/x replay 1", 2, &["request 3 of 3: status 400"]);
    assert!(!text.contains("invented"), "{text}");
}

#[test]
fn a_selector_that_never_matches_is_a_mistake_and_an_empty_list_is_a_loss() {
    let Some(project) = site(FORM) else { return };
    for (result, hint) in [("$.data[*].titel", r#"{"title": "#), ("/data/*/title", "has no `*`")] {
        let parts = ["starling.yml:16: the selector `${RESULT}`", "has never matched", hint];
        project.expect(&format!("RESULT={result} doctor"), 1, &parts);
        let text = project.expect(&format!("RESULT={result} FAULT=crash replay 1"), 4, &parts);
        assert!(!text.contains("[set]"), "{text}");
    }
    project.expect("LOSS= replay 1", 1, &["lost"]);
    let Some(project) = site(API) else { return };
    project.expect("SESSION=/session doctor", 1, &["`${SESSION}` has never matched", r#"{"user""#]);
}

#[test]
fn a_fault_may_lose_all_before_a_selector_has_matched_but_not_three_times() {
    let Some(project) = site(FORM) else { return };
    for (rounds, code, part) in [(2, 1, "lost 2 of 2"), (3, 4, "has never matched")] {
        let (mut faults, mut operations) = (Vec::new(), Vec::new());
        for round in 0..rounds {
            let (ms, what) = (5_000 * round + 1_000, json!({ "crash": { "node": "n1" } }));
            faults.push(json!({ "id": round, "at": { "ms": ms }, "for_ms": 100, "what": what }));
            // The first read finds that the session has ended.
            let all = [
                (ms - 500, json!({ "add": round + 1 })),
                (ms + 2_000, json!("read")),
                (ms + 3_000, json!("read")),
            ];
            for (at_ms, op) in all {
                let id = operations.len();
                operations.push(json!({ "id": id, "at_ms": at_ms, "client": "c1", "op": op }));
            }
        }
        let link = json!({ "delay_min_us": 200, "delay_max_us": 200 });
        let plan = json!({
            "version": 2, "seed": 1,
            "length": { "faults_ms": 20_000, "total_ms": 20_000 },
            "nodes": [{ "role": "app", "zone": 1 }],
            "links": { "within_zone": link, "across_zones": link, "clients": link },
            "clients": ["c1"], "faults": faults, "operations": operations,
            "last_operations": [{ "id": 99, "op": "last_read" }],
        });
        project.write("plan.json", &plan.to_string());
        project.expect("FORGET=1 FAULT=crash replay 'my app/plan.json'", code, &[part]);
    }
}
