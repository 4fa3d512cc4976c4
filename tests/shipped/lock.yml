# The three clients and `starling lock` contend for one lock.
x-program: &program
  entrypoint: python3 -S
  volumes: ["${BIN:-../../target/shipped}:/usr/local/sbin:ro", "../../node/clients:/opt/clients:ro"]
  environment:
    TLS: ${TLS:-off}
    NODES: "{{node.peers}},skewed-1"
    MODEL: lock
    PYTHONPATH: /opt/clients/python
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

workload:
  <<: *program
  command: client.py
  model: lock
  lease: 1s
  renewal: true
  fencing: true
  clients: 4
  rate: 3
  timeout: 20s
scripts:
  write: { <<: *program, command: write.py, when: throughout }
  last-audit: { <<: *program, command: audit.py last, timeout: 10m }
