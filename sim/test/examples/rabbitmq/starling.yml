# A quorum queue in RabbitMQ, with publisher confirms and consumer acks.
services:
  broker:
    command: /usr/lib/rabbitmq/bin/rabbitmq-server
    environment:
      LANG: C.UTF-8
    files:
      # By default the user `guest` may connect only from localhost.
      /etc/rabbitmq/rabbitmq.conf: loopback_users = none
    post_ready:
      # It declares the queue. After a kill in its first seconds, a queue never elects a leader.
      - command: [/usr/bin/python3, -c, "import client, time; client.connect(); time.sleep(12)"]
      # The first start syncs few of its files, and a run is over before Linux writes them back.
      - command: sync

workload:
  model: queue
  strict: true
  command: [/usr/bin/python3, client.py]
  operations: [enqueue, dequeue, ack]
  target: broker:5672
  clients: 2
  rate: 5

known_failures:
  # A first start that is cut short leaves an empty cookie, or half of its tables.
  - { check: progress, symptom: Too short cookie string }
  - { check: progress, symptom: timeout_waiting_for_tables }
