# What Starling adds to your Compose file. `starling-test config` prints both as one.
include:
  - path: FILES

# Runs begin on this date. Certificates must be valid then.
date: TOMORROW

# Partitions, resets, crashes, power losses, pauses, clock steps and slow disks; what proxies and
# NAT do to connections; HTTP errors of trusted services, double clicks and races of two clients.
faults: [usual, middleboxes, requests]

# A sweep fails if the check of the model has to exempt nearly all of its cases.
min_checked: 20%

# Keys here go on top of those of the same service there.
# services:
#   app:
#     replicas: 2
#     ready: http://localhost:8080/health
#     faults: [usual, middleboxes, requests, disk_full]
#     repeatable: [POST /orders]  # it must bear to get these requests twice
#   db:
#     trusted: false   # also test its durability
#   dashboard: { scale: 0 }  # leave it out

# Without a workload or scripts, a sweep checks that each service survives and gets ready again.
# workload:
#   model: counter
#   protocol: http
#   target: app:8080
#   strict: [true, zero_errors, fresh_reads]
#   requests:
#     read: GET /counters/{{key}}
#     add: POST /counters/{{key}}?amount={{amount}}
