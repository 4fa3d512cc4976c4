# A worker of BullMQ 6.1.2 stays idle after Redis was away for over 6 s. Control: 6.3.4.
# https://github.com/taskforcesh/bullmq/issues/4585
x-set-up: ./install.sh
x-symptom: the set has lost

services:
  redis:
    command: redis-server --protected-mode no --appendonly yes --dir /data
    ready: 6379
    trusted: true
  api:
    command: node app.mjs api
    volumes: ["./target/library${CONTROL:+-fixed}/node_modules:/node_modules:ro"]
    depends_on: { redis: { condition: service_healthy } }
    restart: always
  worker: { extends: api, command: node app.mjs worker }

workload:
  model: set
  protocol: http
  target: api:8080
  requests:
    add: POST /{{value}}
    read: GET /

# The job of a worker that was killed runs again when its lock has expired.
settle: 100s
