#!/bin/sh
# Puts conda-forge's PostgreSQL 12.3 into target/, and the client of the SQL example.
set -eu
[ -e target/conda/bin/postgres ] ||
  micromamba create -qy -p "$PWD/target/conda" -c conda-forge postgresql=12.3
cp ../../examples/sql/client.py ../../examples/sql/schema.sql target
