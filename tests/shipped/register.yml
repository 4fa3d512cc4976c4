# The three clients read, write and swap keys of a linearizable bucket.
include: clients.yml

x-all: &all { environment: { TLS: "${TLS:-on}", MODEL: register } }
services: { node: *all, skewed: *all, proxy: *all }
scripts: { write: *all, last-audit: *all }
workload: { <<: *all, model: register, operations: [read, write, cas] }
