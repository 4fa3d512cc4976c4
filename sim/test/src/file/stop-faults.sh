#!/bin/sh
# Asks the simulator for so many seconds without faults. See run/assertions.rs.
case $1 in
'' | *[!0-9.]* | *.*.* | .)
  echo "usage: $0 SECONDS" >&2
  exit 64
  ;;
esac
echo "{\"starling_stop_faults\": \"$1\"}" >> /dev/shm/sdk.jsonl
