# The same stack with installed programs, to measure what images cost. It needs postgresql-15, nginx
# and musl. Run images.sh first.
include: starling.yml

services:
  web:
    image: !reset
    command: nginx -e /dev/stderr -c /etc/nginx/nginx.conf
    stop_signal: SIGQUIT
    volumes: [/var/lib/nginx]
    files:
      /etc/nginx/nginx.conf: |
        daemon off; worker_processes auto; events {}
        http { access_log /dev/stdout; include sites-available/default; }
  app:
    image: !reset
    init: !reset
    command: target/likes
    ready: 8080
    faults: [-first_start]
  db:
    image: !reset
    command: ./entrypoint.sh postgres -i
    stop_signal: SIGINT
    expose: [5432]
    volumes: [/var/run/postgresql, "/usr/share/zoneinfo/UTC:/etc/localtime:ro"]
    environment:
      PATH: /usr/lib/postgresql/15/bin:/usr/bin
      PGDATA: /var/lib/postgresql/data
