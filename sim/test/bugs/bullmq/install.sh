#!/bin/sh
# Puts both versions of the library into target/.
set -eu
get() {
  [ -d "$1/node_modules" ] || npm install --silent --ignore-scripts --prefix "$1" "$2" ioredis@5.11.1
}
get target/library bullmq@6.1.2
get target/library-fixed bullmq@6.3.4
