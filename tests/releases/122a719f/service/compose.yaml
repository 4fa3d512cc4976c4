# Frozen: a Compose file as users of 122a719f have it. The test builds its image from BusyBox.
services:
  app:
    image: oci:layout:tiny
    command: sh /run.sh
    configs: [run.sh]
    environment: { VERSION: 1, FORGETS: "${FORGETS:-no}" }
    volumes: ["data:/data"]
    tmpfs: /run
    expose: [80]
    init: true
    stop_grace_period: 2s
    healthcheck: { test: [CMD, wget, -qO-, "http://127.0.0.1/seed"], interval: 1s }
    deploy: { replicas: 1 }

configs:
  run.sh: { file: run.sh }

volumes:
  data:
