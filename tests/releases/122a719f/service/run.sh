#!/bin/sh
# Frozen: serves a file of its volume. With FORGETS, version 2 overwrites that.
if [ "$VERSION $FORGETS" = "2 yes" ]; then
  echo forgotten > /data/seed
fi
echo "$VERSION" >> /data/starts
kept=false
if grep -q data/seed /data/seed; then
  kept=true
fi
echo "{\"always\": \"the volume is kept\", \"condition\": $kept}" >> "$STARLING_ASSERTIONS"
exec httpd -f -h /data
