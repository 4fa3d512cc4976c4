# At SIGTERM, a worker of Celery 5.2.7 drops the job that it has just asked Redis for.
# Control: 5.3.6.
# https://github.com/celery/celery/issues/4354
x-set-up: ./install.sh
x-symptom: the set has lost

services:
  redis:
    command: redis-server --protected-mode no --appendonly yes --dir /data
    ready: 6379
    trusted: true
    faults: ${FAULTS:-none}
  worker:
    command: target/env${CONTROL:+-fixed}/bin/python -m celery -A jobs worker -c 1
    depends_on: { redis: { condition: service_healthy } }
    restart: always

workload:
  model: set
  command: target/env${CONTROL:+-fixed}/bin/python jobs.py
  clients: 2

# Both versions lose jobs under other faults. FAULTS=usual has them all.
faults: ${FAULTS:-deploys}
# A worker looks for the jobs of dead workers every 100 s.
settle: 130s
