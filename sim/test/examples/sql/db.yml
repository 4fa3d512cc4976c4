# What all files here include: PostgreSQL, with the tables of their clients.
services:
  db:
    trusted: true
    environment:
      PATH: /usr/lib/postgresql/${PG_VERSION:-15}/bin:/usr/bin:/bin
      PGDATA: /data/db
    files:
      /etc/hba.conf: host all all all trust
    pre_start:
      - command: initdb --no-sync
      - command: sh -c "postgres --single postgres < schema.sql"
    # A client that is cut off must not keep its locks.
    command: >
      postgres -i -k '' --hba_file=/etc/hba.conf --idle_in_transaction_session_timeout=3s
      --deadlock_timeout=50ms
    ready: { command: pg_isready -h localhost -d postgres }

workload:
  command: [/usr/bin/python3, client.py]
  environment: [LEVEL, MISTAKE]
  target: db:5432
  strict: true
