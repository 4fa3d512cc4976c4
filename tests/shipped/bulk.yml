# `import` and `delete --all`, against a client that writes the same keys.
x-program: &program
  entrypoint: python3 -S
  volumes: ["${BIN:-../../target/shipped}:/usr/local/sbin:ro"]
  environment:
    TLS: "off"
    NODES: "{{node.peers}},skewed-1"
    SPARE_BUCKETS: 8
x-node: &node
  <<: *program
  command: machine.py serve main node-1 node-2 skewed-1
  ready: { command: [sh, -c, "unset STARLING_ASSERTIONS; starling health --config /dev/shm/node.yml"] }
  kill: all
  disk: posix

# A majority of the replicas' clocks must be right.
faults: [usual, -clock_step]
services:
  node: { <<: *node, replicas: 2 }
  skewed: &skewed { <<: *node, faults: [usual, wrong_date, suspend] }
  proxy: { <<: *skewed, command: machine.py proxy main node-1 node-2 skewed-1 }
duration: ${DURATION:-40s}

x-step: &step { <<: *program, when: during_faults, timeout: 10m }
scripts:
  write: { <<: *program, command: write.py, when: throughout }
  bulk: { <<: *step, command: bulk.py, runs: 8 }
  last-audit: { <<: *program, command: audit.py last, timeout: 10m }
