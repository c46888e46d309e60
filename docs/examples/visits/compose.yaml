# A site behind nginx, a PostgreSQL, and a worker that writes to it. docker compose runs this file too.
name: visits

services:
  web:
    image: nginx:stable
    ports:
      - "8088:80"
    volumes:
      - ./nginx.conf:/etc/nginx/nginx.conf
      - ./site:/srv/site:ro
    networks: [proxy]
    deploy:
      replicas: 3

  worker:
    build: ./worker
    secrets: [db_password]
    depends_on:
      db:
        condition: service_healthy
    deploy:
      replicas: 3

  db:
    image: postgres:15
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes:
      - data:/var/lib/postgresql/data
      - ./init.sql:/docker-entrypoint-initdb.d/init.sql:ro
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres]
    restart: unless-stopped

secrets:
  db_password:
    environment: DB_PASSWORD

networks:
  proxy:
    external: true

volumes:
  data:
