# Transactions in PostgreSQL. They run at LEVEL, and are checked against ISOLATION.
# With MISTAKE=ping, a health check leaves a transaction open, so the next one reads an old snapshot.
include: db.yml
workload:
  model: transactions
  isolation: ${ISOLATION:-${LEVEL:-serializable}}
