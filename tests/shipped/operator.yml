# An operator takes steps from the manual in any order. node-3 is a spare.
include: cluster.yml

services:
  node: { replicas: 3 }
duration: ${DURATION:-90s}
ready_timeout: 5m

x-step: &step { extends: last-audit, when: during_faults }
scripts:
  snapshot: { <<: *step, command: step.py snapshot, runs: 4 }
  create: { <<: *step, command: step.py create, runs: 4 }
  recover: { <<: *step, command: step.py recover, runs: 4 }
  join: { <<: *step, command: step.py join, runs: 2 }
  leave: { <<: *step, command: step.py leave, runs: 2 }
  restart: { <<: *step, command: step.py restart, runs: 2 }
  audit: { <<: *step, command: audit.py, runs: 4 }
