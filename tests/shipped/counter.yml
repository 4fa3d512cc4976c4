# The three clients count, with merges and with compare-and-set.
include: clients.yml

x-all: &all { environment: { TLS: "${TLS:-on}", MODEL: counter } }
services: { node: *all, skewed: *all, proxy: *all }
scripts: { write: *all, last-audit: *all }
workload: { <<: *all, model: counter, eventual: true }
