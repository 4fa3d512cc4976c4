# A table of jobs. Each MISTAKE breaks one promise: no-lock gives a job to two workers at once,
# no-order sorts by the wrong column, and blind-ack does not look whether it has deleted a row.
include: db.yml
workload:
  model: queue
  operations: [enqueue, dequeue, ack]
  redelivery: 2s
  exclusive: true
  ordered: true
  exactly_once: true
# The leases go by the wall clock.
faults: [-clock_step]
