services:
  web:
    build: { target: dev, args: { B: override } }
    environment: { OWN: override, PRICE: $$5 }
    ports: [{ target: 443 }, "9000-9001"]
    volumes: [{ type: bind, source: ./team, target: /a }, /cache]
    depends_on: [queue]
  db:
    image: db:2
    environment: { GONE: !reset null }
    command: null
    entrypoint: c
    healthcheck: { test: [CMD, b] }
    tmpfs: [/tmp]
  dropped: !reset null
