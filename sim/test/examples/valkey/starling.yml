# Valkey keeps each acked write if it syncs its log before it responds.
services:
  db:
    command: valkey-server --protected-mode no --appendonly yes --appendfsync ${FSYNC:-always}
    ready: 6379
workload:
  model: ${MODEL:-register}
  protocol: resp
  target: db:6379
faults: [usual]
mutants:
  no-sync: { FSYNC: "no" }
