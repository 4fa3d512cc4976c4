# Run `starling-test doctor` until it passes, and then `starling-test explore` and `sweep`.
# `starling-test schema` describes every key. Paths count from this file.

services:
  # Others reach it as `app`, and its replicas as `app-1`, `app-2` and so on.
  app:
    # Replace this with your program. It runs as it is installed here, or in an `image`. It sees
    # the files of this folder, and what it writes goes to a simulated disk. Bind to 0.0.0.0.
    command: [python3, -m, http.server, 8080, --directory, /data]
    # A port, a URL such as http://localhost:8080/health, or { command: [...] }.
    ready: 8080
    # replicas: 2
    # environment:
    #   NODE: "{{name}}"
    #   LOG_LEVEL: ${LOG_LEVEL:-info}
    # depends_on:
    #   db: { condition: service_healthy }
    # restart: always  # Without this, a program that exits fails the run.
    # repeatable: [POST /orders]  # It must bear to get these requests twice.

  # db:
  #   # A dependency is not under test. It goes down, but no fault damages its files.
  #   trusted: true
  #   environment:
  #     PATH: /usr/lib/postgresql/${PG_VERSION:-15}/bin:/usr/bin:/bin
  #     PGDATA: /data/db
  #   files:
  #     /etc/hba.conf: host all all all trust
  #   pre_start:  # On each new disk.
  #     - command: initdb --encoding=UTF8
  #   command: postgres -i -k '' --hba_file=/etc/hba.conf
  #   ready: { command: pg_isready -h localhost -d postgres }
  #   post_ready:  # Once.
  #     - command: psql -h localhost -v ON_ERROR_STOP=1 -f schema.sql postgres

  # stripe:
  #   # It serves plain HTTP, and your programs reach it at https://api.stripe.com.
  #   command: [python3, fake_stripe.py]
  #   ready: 8080
  #   mocks: [api.stripe.com]

workload:
  # Or `https` or `resp`, or your own client: `command: [python3, client.py]`.
  protocol: http
  target: app:8080
  # `true`: each replica must recover, a set has no duplicates, and some clients stall or vanish.
  # `zero_errors`: no request fails without a fault. `fresh_reads`: no read of a set is stale.
  strict: [true, zero_errors, fresh_reads]
  # Without a model, only crashes and progress are checked. Each model has its own requests:
  # register (read, write, cas), set and counter (read, add), lock (acquire, release),
  # queue (enqueue, dequeue, ack), log (append, read), and transactions (transaction).
  # model: register
  requests:
    read: GET /
    # read: GET /kv/{{key}}
    # write: PUT /kv/{{key}} {{value}}
  # no_effect: [503]  # After these statuses, a request has certainly changed nothing.
  # max_value_size: 64KiB

# scripts:
#   # It runs after the faults, and fails the run by its exit code. `explore` also disturbs it.
#   integration: { command: [python3, -m, unittest] }
#   audit: { command: [python3, audit.py], explore: false }

# Partitions, resets, crashes, power losses, pauses, clock steps and slow disks; what proxies and
# NAT do to connections; HTTP errors of trusted services, double clicks and races of two clients.
# Add and remove kinds here or in a service: [usual, disk_full, -power_loss]
faults: [usual, middleboxes, requests]

# A sweep fails if the check of the model has to exempt nearly all of its cases.
min_checked: 20%

# When runs begin. Move it on if a certificate is newer.
date: TOMORROW

# A sweep counts these, and goes on.
# known_failures:
#   - { check: crash, symptom: corrupted config file }
