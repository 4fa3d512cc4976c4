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
    command: machine.py serve main node-1 node-2 skewed-1
    ready: { command: [sh, -c, "unset STARLING_ASSERTIONS; starling health --config /dev/shm/node.yml"] }
    kill: all
    disk: posix
    replicas: 2
  skewed: { extends: node, replicas: 1, faults: [usual, wrong_date, suspend] }
  proxy: { extends: skewed, command: machine.py proxy main node-1 node-2 skewed-1 }
duration: ${DURATION:-40s}

scripts:
  write: { <<: *program, command: write.py, when: throughout }
  last-audit: { <<: *program, command: audit.py last, timeout: 10m }
