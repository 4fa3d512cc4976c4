//! The keys of Compose that a simulation lacks. Most have no effect. Those whose absence would
//! change what the services do are refused, with advice.

use std::collections::BTreeSet;

use crate::file::Read;
use crate::file::node::Node;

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
         shm_size stdin_open storage_opt sysctls tty ulimits userns_mode uts",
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

pub(in crate::file) const NO_ENGINE: &str =
    "No container engine runs in a simulation: leave this service out";

/// Keys with spaces between them, and the advice.
const ADVICE: [(&str, &str); 6] = [
    ("image build", "Only a service can have an image"),
    ("post_start", "Use `post_ready`, which runs once, when the service is ready"),
    ("pre_stop", "Let the program do that when it gets its `stop_signal`"),
    ("use_api_socket", NO_ENGINE),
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
    for (place, keys) in IGNORED {
        visit(root, &Vec::from_iter(place.split_whitespace()), &mut |node| {
            found.extend(keys.split(' ').filter(|key| node.take(key).is_some()))
        });
    }
    Ok(found)
}

fn visit(node: &mut Node, place: &[&str], act: &mut dyn FnMut(&mut Node)) {
    let Some((name, rest)) = place.split_first() else { return act(node) };
    for (_, value) in
        node.entries_mut().into_iter().flatten().filter(|(key, _)| ["*", key.text()].contains(name))
    {
        visit(value, rest, act);
    }
}
