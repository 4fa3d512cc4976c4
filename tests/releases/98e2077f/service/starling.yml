# Frozen: a service as users of 98e2077f describe it.
x-python: &python
  entrypoint: [python3, -S]
  mem_limit: 1GiB

services:
  db:
    <<: *python
    command: db.py ${DB_PORT:-8080}
    environment: { FOLDER: "/var/db/{{name}}", FORGETS: "${FORGETS:-no}" }
    volumes: ["data:/var/db"]
    pre_start: ["mkdir /var/db/{{name}}"]
    ready: 8080
    kill: all
    torn_appends: zeros
  idle:
    command: [sh, /etc/idle.sh]
    files: { /etc/idle.sh: "test {{peers}} = idle-1,idle-2 && exec sleep 9999" }
    replicas: 2
    depends_on: { db: { condition: service_healthy } }
    faults: [pauses]

workload:
  model: register
  protocol: http
  target: db:8080
  requests:
    write: PUT /{{key}} {{value}}
    read: { path: "/{{key}}", result: /value, absent: [404] }
  clients: 2
  rate: 2

scripts:
  audit: [sh, -c, 'echo ''{"always": "it runs", "condition": true}'' >> $$STARLING_ASSERTIONS']

mutants:
  forgets: { FORGETS: "yes" }

faults: [restarts, -first_start]
duration: 20s
