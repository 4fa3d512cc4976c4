# Backups while nodes are down or lose their data, and restores into a second cluster.
include: cluster.yml

x-all: &all
  environment:
    TLS: ${TLS:-on}
    FRAGILE_MAX: 1
    # In some runs the operator creates a linearizable one.
    BUCKETS: siblings,lww
services:
  node: *all
  skewed: *all
  proxy: *all
  copy: { extends: node, pre_start: python3 -S configure.py copy copy-1 copy-2 }
duration: ${DURATION:-60s}
ready_timeout: 5m

x-step: &step { extends: last-audit, when: during_faults }
scripts:
  write: *all
  last-audit: *all
  create: { <<: *step, command: step.py create, runs: 3 }
  recover: { <<: *step, command: step.py recover, runs: 4 }
  backup: { <<: *step, command: backup.py, runs: 4 }
  restore: { <<: *step, command: backup.py copy-1 copy-2, runs: 2 }
