include:
  - path: [team/compose.yaml, team/more.yaml]
services:
  web:
    extends: { file: team/base.yaml, service: middle }
    command: serve --title "a b" ${PORT:-80}
    environment: [OWN=web, EMPTY=, FROM_BASE=web]
    ports: ["127.0.0.1:8000:80", "53:53/udp"]
    volumes: ["./a:/a:ro", "data:/data"]
    depends_on:
      queue: { condition: service_healthy }
    links: ["db:database"]
    labels: { about: text }
    restart: on-failure:3
  worker:
    extends: web
    command: [work]
    ports: !reset []
    volumes: !override ["./b:/b"]
    env_file: [{ path: none.env, required: false }, { path: team/raw.env, format: raw }]
  db:
    image: db:1
    environment: { GONE: 1, STAYS: 1.5 }
    command: start
    entrypoint: [a, b]
    user: "70:71"
    healthcheck: { test: [CMD, a], interval: 5s }
    tmpfs: [/run]
    logging: { driver: none }
  debug: { image: debug, profiles: [debug, all], depends_on: [db] }
  other: { image: other, profiles: [other] }
  dropped: { image: dropped }
  oddOne:
    image: odd
    entrypoint: sh -c "echo \"a\" \n \. \\" '\n' ""
    command: "a #b 2>&1 && c"
    environment: { FLAG: True, TEXT: "True", TITLE: a — b }
    restart: ""
    mem_limit: 0
volumes:
  data: { driver: local }
