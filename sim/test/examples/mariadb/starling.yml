# Registers in MariaDB. The mutant does not sync its log at a commit.
# A few seeds fail without it too: a reader sees a commit before its sync, and the power fails.
services:
  db:
    pre_start:
      - command: mariadb-install-db --datadir=/data/db --auth-root-authentication-method=normal
    command: >
      mariadbd --datadir=/data/db --socket=/tmp/db.sock --innodb-flush-log-at-trx-commit=${FLUSH:-1}
    torn_appends: zeros
    post_ready:
      - command: mariadb --socket=/tmp/db.sock --user=root --execute="source schema.sql"

workload:
  model: register
  strict: true
  command: [/usr/bin/python3, client.py]
  target: db:3306
  clients: 2
  rate: 5

mutants:
  no-sync: { FLUSH: 2 }
