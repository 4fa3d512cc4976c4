# Three nodes and a proxy on one machine. Make the cluster's secret once, then start them:
#
#     starling secret > ~/secret
#     sudo install -D -m 600 -o 10001 ~/secret /etc/starling-compose/secret
#     echo SECRET_DIR=/etc/starling-compose >> .env
#     docker compose up --detach
#
# To revoke a token or rotate the secret, edit the file in SECRET_DIR.
name: starling

x-node: &node
  image: starling
  build:
    context: ../../..
    dockerfile: node/deploy/Dockerfile
  configs:
    - source: node.yml
      target: /etc/starling/node.yml
  restart: unless-stopped
  # Longer than timeouts.drain_ms. Docker kills what runs on.
  stop_grace_period: 30s

x-variables: &variables
  # Not in node.yml, so that commands find it too: docker compose exec n1 starling status
  STARLING_SECRET_FILE: /run/secrets/secret
  # Keeps the clusters of two projects apart.
  STARLING_CLUSTER_ID: ${STARLING_CLUSTER_ID:-${COMPOSE_PROJECT_NAME}}

# The directory is mounted, so that nodes see changes. A Compose secret is a copy or a mount of one
# file, and stays the same when that file is replaced.
x-secret-mount: &secret-mount
  type: bind
  source: ${SECRET_DIR:?name the directory of the secret file, see node/deploy/README.md}
  target: /run/secrets
  read_only: true
  bind: { selinux: z }

services:
  n1:
    <<: *node
    environment:
      <<: *variables
      STARLING_NODE: n1
      STARLING_ADVERTISE__HTTP: n1:8001
      STARLING_ADVERTISE__RPC: n1:7001
    volumes: [n1:/data, *secret-mount]

  n2:
    <<: *node
    environment:
      <<: *variables
      STARLING_NODE: n2
      STARLING_ADVERTISE__HTTP: n2:8001
      STARLING_ADVERTISE__RPC: n2:7001
    volumes: [n2:/data, *secret-mount]

  n3:
    <<: *node
    environment:
      <<: *variables
      STARLING_NODE: n3
      STARLING_ADVERTISE__HTTP: n3:8001
      STARLING_ADVERTISE__RPC: n3:7001
    volumes: [n3:/data, *secret-mount]

  # The door for clients: it passes requests on, past nodes that are down.
  proxy:
    <<: *node
    command: [proxy, --config, /etc/starling/node.yml]
    environment:
      <<: *variables
      STARLING_NODE: proxy
      STARLING_ADVERTISE__HTTP: proxy:8001
      STARLING_ADVERTISE__RPC: proxy:7001
    volumes: [proxy:/data, *secret-mount]
    ports: ["127.0.0.1:8001:8001"]

configs:
  node.yml:
    file: node.yml

volumes:
  n1:
  n2:
  n3:
  proxy:
