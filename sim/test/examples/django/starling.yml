# Django behind gunicorn, with PostgreSQL. `LOSSY=on` reads and saves the row, and so loses updates.
# On Debian 12: apt install postgresql python3-psycopg2 python3-django gunicorn
services:
  db:
    trusted: true
    environment:
      PATH: /usr/lib/postgresql/${PG_VERSION:-15}/bin:/usr/bin:/bin
      PGDATA: /data/db
    files:
      /etc/hba.conf: host all all all trust
    pre_start:
      - command: initdb -E UTF8
    command: postgres -i -k '' --hba_file=/etc/hba.conf
    ready: { command: pg_isready -h localhost -d postgres }

  migrate:
    command: /usr/bin/python3 -m django migrate --run-syncdb
    environment: [DJANGO_SETTINGS_MODULE=likes.settings]
    restart: on-failure
    depends_on:
      db: { condition: service_healthy }

  web:
    command: /usr/bin/gunicorn -w 2 -b 0.0.0.0:8000 django.core.wsgi:get_wsgi_application()
    replicas: 2
    environment: [DJANGO_SETTINGS_MODULE=likes.settings, LOSSY]
    depends_on:
      migrate: { condition: service_completed_successfully }
    ready: http://localhost:8000/likes

workload:
  model: counter
  strict: true
  protocol: http
  target: web:8000
  requests:
    read: GET /likes
    add: POST /likes {{amount}}
  rate: 5
