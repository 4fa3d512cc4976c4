//! The settings in the files of `deploy/` exist, and each node that they describe can start with
//! them.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;
use starling::config::Config;

type Variables = BTreeMap<String, String>;

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new("deploy").join(path)).unwrap()
}

/// Reads the documents of a YAML file.
fn documents(path: &str) -> Vec<Value> {
    read(path).split("\n---\n").map(|text| serde_saphyr::from_str(text).unwrap()).collect()
}

/// Reads the file as the process does that has these variables.
fn config(path: &str, mut variables: Variables, command: &str) -> Config {
    match command {
        "serve" => {}
        "proxy" => drop(variables.insert("STARLING_VNODES".to_owned(), "0".to_owned())),
        other => panic!("{path}: the command {other} runs no node"),
    }
    Config::from_yaml(&read(path), &variables).unwrap_or_else(|errors| panic!("{path}: {errors}"))
}

/// Returns the variables of a pod's container, as Kubernetes sets them in a pod of this name.
fn variables_of_pod(container: &Value, pod: &str) -> Variables {
    let mut variables = Variables::new();
    for variable in container["env"].as_array().unwrap() {
        let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            Some("metadata.name") => pod.to_owned(),
            Some("metadata.namespace") => "shop".to_owned(),
            Some("status.podIP") => "10.0.0.5".to_owned(),
            // Old releases of Kubernetes do not set this label.
            Some("metadata.labels['topology.kubernetes.io/zone']") => String::new(),
            Some(other) => panic!("no pod has the field {other}"),
            None => {
                let value = variable["value"].as_str().unwrap();
                variables.iter().fold(value.to_owned(), |value, (name, text)| {
                    value.replace(&format!("$({name})"), text)
                })
            }
        };
        variables.insert(variable["name"].as_str().unwrap().to_owned(), value);
    }
    variables
}

/// Returns the configuration of the pod of this name.
fn pod(workload: &Value, name: &str) -> Config {
    let container = &workload["spec"]["template"]["spec"]["containers"][0];
    let command = container["args"][0].as_str().unwrap();
    let variables = variables_of_pod(container, name);
    assert_eq!(variables["STARLING_CLUSTER_ID"], "shop");
    config("kubernetes/node.yml", variables, command)
}

#[test]
fn pods_have_valid_settings() {
    let nodes = &documents("kubernetes/nodes.yaml")[0];
    let first = pod(nodes, "starling-0");
    assert!(!first.joins_cluster());
    assert_eq!(first.advertise.http, "10.0.0.5:8001");
    assert_eq!(first.zone, "default");
    let later = pod(nodes, "starling-3");
    assert!(later.joins_cluster(), "the founders begin the cluster without it");

    let proxy = pod(&documents("kubernetes/proxies.yaml")[0], "starling-proxy-5d9c-x7k");
    assert_eq!(proxy.own().vnodes, 0);

    let numbers = &documents("kubernetes/numbers.yaml")[0];
    let founders = numbers["spec"]["minReplicas"].as_u64().unwrap();
    assert_eq!(founders, first.founders.len() as u64, "the cluster begins with all founders");
}

#[test]
fn containers_of_compose_have_valid_settings() {
    let compose = &documents("compose/compose.yml")[0];
    let mut names = Vec::new();
    for (name, service) in compose["services"].as_object().unwrap() {
        let id = service["environment"]["STARLING_CLUSTER_ID"].as_str().unwrap();
        assert!(id.contains("${COMPOSE_PROJECT_NAME}"), "{name}: {id}");
        let variables = service["environment"].as_object().unwrap().iter();
        let variables = variables.map(|(name, value)| (name.clone(), value.as_str().unwrap()));
        let variables = variables.map(|(name, value)| (name, value.to_owned())).collect();
        let command = service["command"][0].as_str().unwrap_or("serve");
        let config = config("compose/node.yml", variables, command);
        assert_eq!(config.advertise.http, format!("{name}:8001"));
        assert_eq!(config.joins_cluster(), command == "proxy");
        names.push(config.node);
    }
    assert_eq!(names, ["n1", "n2", "n3", "proxy"]);
}

#[test]
fn node_of_the_debian_package_has_valid_settings() {
    let config = config("debian/node.yml", Variables::new(), "serve");
    assert_eq!(config.data, Path::new("/var/lib/starling"), "the unit's StateDirectory");
}

/// Revocation and rotation work only if the node reads the file that the operator edits.
#[test]
fn no_deployment_freezes_the_secret() {
    let unit = read("debian/starling.service");
    assert!(unit.contains("\nEnvironment=STARLING_SECRET_FILE=/etc/starling/secret\n"));

    // A mount of the file alone would keep the old one after an editor has replaced it.
    let directory = |file: &str| file.rsplit_once('/').unwrap().0.to_owned();
    for service in documents("compose/compose.yml")[0]["services"].as_object().unwrap().values() {
        let target = directory(service["environment"]["STARLING_SECRET_FILE"].as_str().unwrap());
        let mut mounts = service["volumes"].as_array().unwrap().iter();
        assert!(mounts.any(|mount| mount["type"] == "bind" && mount["target"] == target));
    }
    for file in ["kubernetes/nodes.yaml", "kubernetes/proxies.yaml"] {
        let container = &documents(file)[0]["spec"]["template"]["spec"]["containers"][0];
        let target = directory(&variables_of_pod(container, "pod")["STARLING_SECRET_FILE"]);
        let mut mounts = container["volumeMounts"].as_array().unwrap().iter();
        assert!(mounts.any(|mount| mount["mountPath"] == target && mount["subPath"].is_null()));
    }
}
