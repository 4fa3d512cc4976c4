# Valkey keeps each acked write if it syncs its log before it responds.
#
# About one seed in 200 still fails, like `unsynced.json` with `MODEL=log`. Valkey does not sync the
# log that it loads after a kill, so a client can read an unacked write that a power loss then
# takes. `SYNC_FIRST=on` fixes that. It needs `valkey-server` in /usr/bin or /usr/local/bin.
services:
  db:
    command: >-
      ${SYNC_FIRST:+sh -c 'sync; exec "$$@"' sh}
      valkey-server --protected-mode no --appendonly yes --appendfsync ${FSYNC:-always}
    ready: 6379
workload:
  model: ${MODEL:-register}
  protocol: resp
  target: db:6379
faults: [usual]
mutants:
  no-sync: { FSYNC: "no" }
