# An operator takes steps from the manual in any order. node-3 is a spare.
x-program: &program
  entrypoint: python3 -S
  volumes: ["${BIN:-../../target/shipped}:/usr/local/sbin:ro"]
  environment:
    TLS: ${TLS:-off}
    NODES: "{{node.peers}},skewed-1"
x-node: &node
  <<: *program
  command: machine.py serve main node-1 node-2 skewed-1
  ready: { command: [sh, -c, "unset STARLING_ASSERTIONS; starling health --config /dev/shm/node.yml"] }
  kill: all
  disk: posix

# A majority of the replicas' clocks must be right.
faults: [usual, -clock_step]
services:
  node: { <<: *node, replicas: 3 }
  skewed: &skewed { <<: *node, faults: [usual, wrong_date, suspend] }
  proxy: { <<: *skewed, command: machine.py proxy main node-1 node-2 skewed-1 }
duration: ${DURATION:-90s}
ready_timeout: 5m

x-step: &step { <<: *program, when: during_faults, timeout: 10m }
scripts:
  write: { <<: *program, command: write.py, when: throughout }
  snapshot: { <<: *step, command: step.py snapshot, runs: 4 }
  create: { <<: *step, command: step.py create, runs: 4 }
  recover: { <<: *step, command: step.py recover, runs: 4 }
  join: { <<: *step, command: step.py join, runs: 2 }
  leave: { <<: *step, command: step.py leave, runs: 2 }
  restart: { <<: *step, command: step.py restart, runs: 2 }
  audit: { <<: *step, command: audit.py, runs: 4 }
  last-audit: { <<: *program, command: audit.py last, timeout: 10m }
