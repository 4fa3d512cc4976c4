# A table of events that readers follow by their ids, as in an outbox.
# With MISTAKE=no-lock, ids commit out of order, so readers skip some.
include: db.yml
workload: { model: log }
