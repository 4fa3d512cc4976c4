# PostgreSQL 12.3 lets serializable transactions commit a write skew, if a row is inserted and then
# updated while a third transaction runs. Control: Debian's version.
# https://postgrespro.com/list/id/db7b729d-0226-d162-a126-8a8ab2dc4443@jepsen.io
x-set-up: ./install.sh
x-symptom: G2-item

services:
  db:
    trusted: true
    environment:
      PATH: ${CONTROL:+/usr/lib/postgresql/${PG_VERSION:-15}/bin:}/app/target/conda/bin:/usr/bin:/bin
      PGDATA: /data/db
    files:
      /etc/hba.conf: host all all all trust
    pre_start:
      - command: initdb --no-sync
      - command: sh -c "postgres --single postgres < target/schema.sql"
    # A client that is cut off must not keep its locks.
    command: >
      postgres -i -k '' --hba_file=/etc/hba.conf --idle_in_transaction_session_timeout=3s
      --deadlock_timeout=50ms
    ready: { command: pg_isready -h localhost -d postgres }

workload:
  model: transactions
  command: [/usr/bin/python3, target/client.py]
  target: db:5432
