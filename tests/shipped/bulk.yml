# `import` and `delete --all`, against a client that writes the same keys.
include: cluster.yml

x-all: &all { environment: { TLS: "off", SPARE_BUCKETS: 8 } }
services: { node: *all, skewed: *all, proxy: *all }

x-step: &step { extends: last-audit, when: during_faults }
scripts:
  write: *all
  last-audit: *all
  bulk: { <<: *step, command: bulk.py, runs: 8 }
