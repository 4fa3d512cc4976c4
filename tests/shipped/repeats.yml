# The three clients count through a load balancer that repeats requests.
include: clients.yml

x-all: &all { environment: { TLS: "off", MODEL: counter } }
services:
  node: *all
  skewed: *all
  proxy: *all
  balancer:
    command: python3 -S balancer.py
    environment: { NODES: "{{node.peers}},skewed-1", MUTANT: "${MUTANT:-}" }
    faults: [none]
scripts: { write: *all, last-audit: *all }
workload:
  environment: { TLS: "off", MODEL: counter, THROUGH: balancer }
  model: counter
  eventual: true
