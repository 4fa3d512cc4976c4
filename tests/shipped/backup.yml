# Backups while nodes are down or lose their data, and restores into a second cluster.
x-program: &program
  entrypoint: python3 -S
  volumes: ["${BIN:-../../target/shipped}:/usr/local/sbin:ro"]
  environment:
    TLS: ${TLS:-on}
    NODES: "{{node.peers}},skewed-1"
    FRAGILE_MAX: 1
    # In some runs the operator creates a linearizable one.
    BUCKETS: siblings,lww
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
  copy: { <<: *node, replicas: 2, command: machine.py serve copy copy-1 copy-2 }
duration: ${DURATION:-60s}
ready_timeout: 5m

x-step: &step { <<: *program, when: during_faults, timeout: 10m }
scripts:
  write: { <<: *program, command: write.py, when: throughout }
  create: { <<: *step, command: step.py create, runs: 3 }
  recover: { <<: *step, command: step.py recover, runs: 4 }
  backup: { <<: *step, command: backup.py, runs: 4 }
  restore: { <<: *step, command: backup.py copy-1 copy-2, runs: 2 }
  last-audit: { <<: *program, command: audit.py last, timeout: 10m }
