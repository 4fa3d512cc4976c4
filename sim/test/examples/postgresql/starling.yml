# A counter in PostgreSQL, behind two replicas of a Python service that loses updates.
# `ROW_LOCK=on` fixes it.
services:
  db:
    trusted: true
    environment:
      PATH: /usr/lib/postgresql/${PG_VERSION:-15}/bin:/usr/bin:/bin
      PGDATA: /data/db
    files:
      /etc/hba.conf: host all all all trust
    pre_start:
      - command: initdb
    command: postgres -i -k '' --hba_file=/etc/hba.conf
    ready: { command: pg_isready -h localhost -d postgres }
    post_ready:
      - command: psql -h localhost -v ON_ERROR_STOP=1 -f schema.sql postgres

  app:
    command: [/usr/bin/python3, app.py]
    replicas: 2
    environment: [ROW_LOCK]
    depends_on:
      db: { condition: service_healthy }
    ready: 8080

workload:
  model: counter
  strict: true
  protocol: http
  target: app:8080
  requests:
    read: GET /likes
    add: POST /likes {{amount}}
  no_effect: [503]
  rate: 5

faults: [usual]
