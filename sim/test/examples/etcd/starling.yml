# Three members of etcd, through its JSON gateway.
services:
  etcd:
    replicas: 3
    command:
      - etcd
      - --name={{name}}
      - --data-dir=/data/etcd
      - --initial-cluster={{peers '{name}=http://{name}:2380'}}
      - --initial-advertise-peer-urls=http://{{name}}:2380
      - --advertise-client-urls=http://{{name}}:2379
      - --listen-peer-urls=http://{{address}}:2380
      - --listen-client-urls=http://{{address}}:2379
    ready: http://localhost:2379/health

workload:
  model: register
  strict: true
  protocol: http
  target: etcd:2379
  encoding: base64
  rate: 3
  max_value_size: 4KiB
  requests:
    read:
      path: /v3/kv/range
      body: '{"key": "{{key}}"}'
      result: /kvs/0/value
    write: 'POST /v3/kv/put {"key": "{{key}}", "value": "{{value}}"}'
    cas:
      path: /v3/kv/txn
      body: >
        {"compare": [{"key": "{{key}}", "target": "VALUE", "value": "{{expected}}"}],
         "success": [{"request_put": {"key": "{{key}}", "value": "{{value}}"}}]}
      result: /succeeded

known_failures:
  # See ../../bugs/etcd-first-start.
  - { check: progress, symptom: publish error }
