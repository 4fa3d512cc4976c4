# A Compose stack whose application loses updates. `ROW_LOCK=on` fixes it.
# Build it first: ./images.sh
include: compose.yaml

services:
  web: { trusted: true }
  db: { trusted: true }

workload:
  model: counter
  protocol: http
  target: web:80
  requests:
    read: GET /likes
    add: POST /likes?add={{amount}}
  no_effect: [503]
  rate: 5
