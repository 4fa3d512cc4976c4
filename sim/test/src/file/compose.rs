//! What to do about the keys of Compose that a simulation lacks.

/// Keys with spaces between them, and the advice.
const ADVICE: [(&str, &str); 17] = [
    (
        "image pull_policy platform runtime isolation provider",
        "There are no images: install the program on this machine, and name it in `command`",
    ),
    ("build develop", "Build the program first, and name it in `command`"),
    (
        "ports expose",
        "Remove it: each service reaches all ports of the others. To wait for one, use `ready`",
    ),
    (
        "networks network_mode links external_links dns dns_opt dns_search extra_hosts mac_address \
      endpoint_mode",
        "Remove it: all services are in one network, under their names",
    ),
    (
        "container_name hostname domainname",
        "Rename the service instead: its replicas are NAME-1, NAME-2 and so on",
    ),
    ("configs secrets", "Put the text in `files`, or mount the file with `volumes`"),
    ("post_start", "Use `post_ready`, which runs once, when the service is ready"),
    (
        "pre_stop stop_signal stop_grace_period",
        "Remove it: a stop is SIGTERM, and SIGKILL 10 s later. A wrapper script can trap SIGTERM",
    ),
    (
        "user group_add privileged cap_add cap_drop security_opt userns_mode credential_spec",
        "Remove it: programs run as user 1000, who owns all files",
    ),
    ("tmpfs shm_size", "Remove it, and put files that are in memory under /dev/shm"),
    (
        "volumes_from driver driver_opts external storage_opt",
        "Remove it: each replica has a disk of its own, and shares nothing",
    ),
    ("extends include", "Copy those keys here, or share them with a YAML anchor and `<<`"),
    ("profiles", "Write a file for each profile, and choose one with -f"),
    ("resources mem_reservation memswap_limit mem_swappiness", "Use `mem_limit` for the service"),
    ("restart_policy", "Use `restart` for the service"),
    ("logging attach tty stdin_open", "Remove it: `replay -v` and reports show all output"),
    (
        "annotations blkio_config cgroup cgroup_parent cpu_count cpu_percent cpu_period cpu_quota \
      cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset device_cgroup_rules devices gpus init \
      ipc label_file labels oom_kill_disable oom_score_adj pid pids_limit placement read_only \
      required rollback_config sysctls ulimits update_config use_api_socket uts",
        "Remove it: this setting of Compose is not simulated",
    ),
];

pub(super) fn advice(key: &str) -> Option<&'static str> {
    ADVICE.iter().find(|(keys, _)| keys.split(' ').any(|known| known == key)).map(|row| row.1)
}
