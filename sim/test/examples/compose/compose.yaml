# nginx, an application on musl, and PostgreSQL. `images.sh` makes the three images.
services:
  web:
    image: ${IMAGES:-oci:target/images:}nginx
    ports: ["8000:80"]
    volumes:
      - ./site.conf:/etc/nginx/sites-available/default:ro
    depends_on: [app]
    restart: unless-stopped

  app:
    image: ${IMAGES:-oci:target/images:}likes
    environment: [ROW_LOCK]
    depends_on:
      db: { condition: service_healthy }
    init: true

  db:
    image: ${IMAGES:-oci:target/images:}postgres
    volumes:
      - data:/var/lib/postgresql/data
      - ./schema.sql:/docker-entrypoint-initdb.d/schema.sql:ro
    healthcheck:
      test: [CMD, pg_isready, -U, postgres]
    shm_size: 128m

volumes:
  data:
