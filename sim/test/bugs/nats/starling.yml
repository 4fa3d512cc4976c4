# JetStream acks a message before it syncs it. That is its default. Control: no power loss.
# https://github.com/nats-io/nats-server/issues/7564
x-symptom: the set has lost

services:
  nats:
    command: /usr/sbin/nats-server --jetstream --store_dir /data
    post_ready:
      - command: /usr/bin/python3 client.py create

workload:
  model: set
  command: [/usr/bin/python3, client.py]
  target: nats:4222

faults: [usual, "${CONTROL:+-}power_loss"]
