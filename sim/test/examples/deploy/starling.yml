# Two replicas keep notes in Redis. Version 2 has a setting under another key.
# Each mutant is a mistake that only one kind of deploy shows.
services:
  redis:
    command: redis-server --protected-mode no
    ready: 6379
    post_ready: redis-cli set limit 100
    faults: [none]

  app:
    command: /usr/bin/python3 app.py
    environment: { VERSION: 1, MISTAKE: "${MISTAKE:-}" }
    replicas: 2
    depends_on: { redis: { condition: service_healthy } }
    zero_downtime: true
    upgrade:
      environment: { VERSION: 2 }
      migration: redis-cli -h redis ${MOVE:-copy} limit settings:limit

workload:
  model: set
  strict: true
  protocol: http
  target: app:8080
  requests:
    add: POST /{{value}}
    read: GET /
  rate: 10

faults: ["${FAULTS:-deploys}"]

mutants:
  # A restart: it ends at SIGTERM, in the middle of its requests.
  no-drain: { MISTAKE: no-drain }
  # An upgrade: the migration takes the setting away from version 1, which still runs.
  rename: { MOVE: rename }
  # A rollback: version 2 rewrites a file of the replica, and version 1 cannot read that.
  new-format: { MISTAKE: new-format }
