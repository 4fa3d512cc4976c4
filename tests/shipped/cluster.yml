# What all files include: the nodes, a proxy, a writer, and the last audit.
x-program: &program
  entrypoint: python3 -S
  volumes: ["${BIN:-../../target/shipped}:/usr/local/sbin:ro"]
  environment:
    TLS: ${TLS:-off}
    NODES: "{{node.peers}},skewed-1"

# A majority of the replicas' clocks must be right.
faults: [usual, -clock_step]
services:
  node:
    <<: *program
    pre_start: python3 -S configure.py main node-1 node-2 skewed-1
    # A node would take that variable for a setting.
    entrypoint: env -u STARLING_ASSERTIONS starling
    command: serve --config /data/node.yml
    ready: { command: env -u STARLING_ASSERTIONS starling health --config /data/node.yml }
    disk: posix
    replicas: 2
  skewed: { extends: node, replicas: 1, faults: [usual, wrong_date, suspend] }
  proxy: { extends: skewed, command: proxy --config /data/node.yml }
duration: ${DURATION:-40s}

scripts:
  write: { <<: *program, command: write.py, when: throughout }
  last-audit: { <<: *program, command: audit.py last, timeout: 10m, controls: true }
