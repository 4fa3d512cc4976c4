//! Compose files mean what they do to Compose.

use std::path::Path;

use serde_json::{Value, json};

use crate::Project;

/// `compose/config.json` is from Docker Compose dev:
///
/// ```sh
/// docker-compose --profile debug config --format json | sed "s|$PWD|.|; s|\$\\$|$|g"
/// ```
#[test]
fn overrides_extends_includes_and_profiles_give_what_compose_prints() {
    let (project, source) =
        (Project::new(""), Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/simulated/compose/."));
    project.shell(&format!(
        "rm starling.yml; cp -r {} .",
        shlex::try_quote(source.to_str().unwrap()).unwrap()
    ));
    let read = |line| {
        let text = project.expect(line, 0, &["no effect here: driver, labels, logging\n"]);
        let text = text.replace(project.path("").canonicalize().unwrap().to_str().unwrap(), ".");
        serde_json::Deserializer::from_str(&text).into_iter::<Value>().next().unwrap().unwrap()["services"].take()
    };
    let (ours, theirs) = (
        read("--profile debug config"),
        serde_json::from_str::<Value>(include_str!("compose/config.json")).unwrap(),
    );
    assert!(entries(&ours).keys().eq(entries(&theirs["services"]).keys()), "{ours:#}");
    for (name, service) in entries(&theirs["services"]) {
        let is_extra = |(key, own): &(String, Value)| {
            key != "trusted" && !own.is_null() && *own != json!({}) && service[key].is_null()
        };
        assert_eq!(entries(&ours[&name]).into_iter().find(is_extra), None, "{name}");
        for (key, value) in entries(&service) {
            let (mut own, items) =
                (ours[&name][&key].clone(), value.as_array().into_iter().flatten());
            let expected = match &*key {
                "labels" | "logging" | "networks" => continue,
                "ports" => items.filter_map(tcp_target).collect(),
                "volumes" => items.map(volume).collect(),
                "build" => build(&value),
                "depends_on" => {
                    own = conditions(&own);
                    conditions(&value)
                }
                _ => value,
            };
            assert_eq!(own, expected, "{key} of {name}");
        }
    }
    project.expect("init", 0, &[]);
    assert_eq!(read("COMPOSE_PROFILES=all config"), ours);
}

fn entries(map: &Value) -> serde_json::Map<String, Value> {
    map.as_object().cloned().unwrap_or_default()
}

fn tcp_target(port: &Value) -> Option<Value> {
    (port["protocol"] == "tcp").then(|| port["target"].clone())
}

fn volume(one: &Value) -> Value {
    let (source, is_read_only) = (one["source"].as_str().unwrap_or(""), one["read_only"] == true);
    json!({ "source": source, "target": one["target"], "read_only": is_read_only })
}

fn build(value: &Value) -> Value {
    let mut options =
        Vec::from_iter(value["target"].as_str().map(|name| format!("--target={name}")));
    for (name, text) in entries(&value["args"]) {
        options.push(format!("--build-arg={name}={}", text.as_str().unwrap()));
    }
    json!({ "context": value["context"], "options": options })
}

fn conditions(all: &Value) -> Value {
    let condition = |one: &Value| one["condition"].as_str().unwrap_or("service_started").to_owned();
    entries(all).into_iter().map(|(name, one)| (name, condition(&one))).collect()
}

#[test]
fn a_mistake_names_the_file_that_it_is_in() {
    let project = Project::new("include: team/compose.yaml");
    project.write(
        "team/compose.yaml",
        "services:\n  a: { image: a, volumes: ['v:a'] }\n  b: { extends: a, scale: 1 }",
    );
    project.expect("config", 64, &["my app/team/compose.yaml:2: the target `a` of a volume"]);
    project.write("more.yml", "services: { b: !reset , a: { volumes: !override [/a], scale: x } }");
    project.expect("-f 'my app/more.yml' config", 64, &["my app/more.yml:1: `x` is no number"]);
    project.write("more.yml", "services: { b: !reset , a: { volumes: !override [/a], scale: 2 } }");
    project.expect("-f 'my app/more.yml' config", 0, &[]);
}
