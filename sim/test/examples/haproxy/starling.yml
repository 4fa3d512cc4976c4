# A counter in Go, behind HAProxy with health checks.
# Build it first: go build -o target/server server.go
services:
  server:
    command: target/server
    ready: 8080

  proxy:
    command: haproxy -W -f haproxy.cfg

workload:
  model: counter
  strict: true
  protocol: http
  target: proxy:8000
  requests:
    read: GET /
    add: POST /?amount={{amount}}
  rate: 10
