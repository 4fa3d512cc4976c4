# The three clients and `starling lock` contend for one lock.
include: clients.yml

workload:
  environment: { MODEL: lock }
  model: lock
  lease: 1s
  renewal: true
  fencing: true
  clients: 4
  rate: 3
