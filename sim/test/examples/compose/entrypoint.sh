#!/bin/sh
# Starts PostgreSQL as database images do: as root, who hands the data over and drops its rights.
set -eu
if [ "$(id -u)" = 0 ]; then
  mkdir -p "$PGDATA" /run/postgresql
  chown -R postgres "$PGDATA" /run/postgresql
  exec gosu postgres "$0" "$@"
fi
if [ ! -e "$PGDATA/PG_VERSION" ]; then
  initdb --username postgres --auth trust
  echo 'host all all all trust' >> "$PGDATA/pg_hba.conf"
  pg_ctl start --options "-h ''"
  cat /docker-entrypoint-initdb.d/*.sql | psql --username postgres --set ON_ERROR_STOP=1
  pg_ctl stop
fi
exec "$@"
