# The three clients add to a set, in a bucket of each policy.
include: clients.yml

workload: { environment: { MODEL: set }, model: set }
scripts:
  delete: { extends: write, command: delete.py }
