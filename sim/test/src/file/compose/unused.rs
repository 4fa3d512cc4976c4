//! The keys of Compose that a simulation lacks. Most have no effect. Those whose absence would
//! change what the services do are refused, with advice.

use std::collections::BTreeSet;

use crate::file::Read;
use crate::file::node::Node;
use crate::file::volumes::Volume;

/// Places, in which `*` is each name, and their keys without an effect.
const IGNORED: [(&str, &str); 9] = [
    ("", "networks"),
    ("volumes *", "driver driver_opts external labels"),
    ("secrets *", "labels name"),
    ("configs *", "labels name"),
    (
        "services *",
        "annotations attach blkio_config cap_add cap_drop cgroup cgroup_parent cpu_count \
         cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset \
         credential_spec develop device_cgroup_rules devices dns dns_opt dns_search domainname \
         external_links extra_hosts gpus ipc isolation label_file labels logging mac_address \
         mem_reservation mem_swappiness memswap_limit network_mode oom_kill_disable oom_score_adj \
         pid pids_limit platform privileged pull_refresh_after runtime security_opt \
         shm_size storage_opt sysctls ulimits use_api_socket userns_mode uts",
    ),
    (
        "services * build",
        "cache_from cache_to entitlements extra_hosts isolation labels no_cache no_cache_filter \
         platforms privileged provenance pull sbom shm_size tags ulimits",
    ),
    (
        "services * deploy",
        "endpoint_mode labels mode placement resources rollback_config update_config",
    ),
    ("services * deploy restart_policy", "delay max_attempts window"),
    (
        "services * networks *",
        "driver_opts gw_priority interface_name ipv4_address ipv6_address link_local_ips \
         mac_address priority",
    ),
];

const ENGINE_SOCKETS: [&str; 3] = ["docker.sock", "podman.sock", "containerd.sock"];

/// Keys with spaces between them, and the advice.
const ADVICE: [(&str, &str); 3] = [
    ("image build", "Only a service, a script or a client can have an image"),
    ("provider models", "A simulation reaches nothing outside of it: add a service that stands in"),
    ("external driver template_driver", "Give its `file`, `environment` or `content`"),
];

pub(in crate::file) fn advice(key: &str) -> Option<&'static str> {
    ADVICE.iter().find(|(keys, _)| keys.split(' ').any(|known| known == key)).map(|row| row.1)
}

/// Removes the keys without an effect, and returns their names.
pub(in crate::file) fn remove(root: &mut Node) -> Read<BTreeSet<&'static str>> {
    let (services, mut found) = (root.entries_of("services"), BTreeSet::new());
    for (key, (_, service)) in ["network_mode", "pid", "ipc"]
        .iter()
        .flat_map(|key| services.iter().map(move |one| (key, one)))
    {
        let Some(mode) = service.get(key) else { continue };
        if mode.text().contains(':')
            || (*key, mode.text()) == ("network_mode", "host") && services.len() > 1
        {
            return mode.refuse(format!("each service has a machine of its own, so `{key}: {}` cannot work. Remove it, and use the names of services in place of localhost", mode.text()));
        }
    }
    for (name, service) in services {
        refuse_engine(name.text(), service)?;
    }
    for (place, keys) in IGNORED {
        visit(root, &Vec::from_iter(place.split_whitespace()), &mut |node| {
            found.extend(keys.split(' ').filter(|key| node.take(key).is_some()))
        });
    }
    Ok(found)
}

/// Refuses a service that needs a container engine, and says how to leave it out.
fn refuse_engine(name: &str, service: &Node) -> Read<()> {
    let is_socket = |item: &&Node| {
        Volume::read(item).is_ok_and(|one| {
            one.is_bind && ENGINE_SOCKETS.iter().any(|end| one.source.ends_with(end))
        })
    };
    let mounted = service.items_of("volumes").iter().find(is_socket);
    let asked = service.get("use_api_socket").filter(|key| key.flag() != Ok(false));
    let Some(at) = mounted.or(asked) else { return Ok(()) };
    at.refuse(format!(
        "`{name}` needs the socket of an engine, and none runs in a simulation. To leave it out, \
         add this to starling.yml or an override file: services: {{ {name}: {{ scale: 0 }} }}"
    ))
}

fn visit(node: &mut Node, place: &[&str], act: &mut dyn FnMut(&mut Node)) {
    let Some((name, rest)) = place.split_first() else { return act(node) };
    for (_, value) in
        node.entries_mut().into_iter().flatten().filter(|(key, _)| ["*", key.text()].contains(name))
    {
        visit(value, rest, act);
    }
}
