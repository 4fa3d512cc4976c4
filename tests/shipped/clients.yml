# The cluster with the three clients. The file that includes this names their model.
include: cluster.yml

workload:
  command: python3 -S client.py
  volumes: ["${BIN:-../../target/shipped}:/usr/local/sbin:ro", "../../node/clients:/opt/clients:ro"]
  environment:
    TLS: ${TLS:-off}
    NODES: "{{node.peers}},skewed-1"
    PYTHONPATH: /opt/clients/python
  clients: 3
  rate: 6
  timeout: 20s
