# Each `depends_on` is one line, which the benchmark removes for Swarm.
services:
  web:
    image: gallery:1
    restart: always
    depends_on: {migrate: {condition: service_completed_successfully}, pgbouncer: {condition: service_started}}
    ports:
      - 8000:8000
    environment:
      GUNICORN_CMD_ARGS: --workers=4 --preload
      POSTGRES_HOST: pgbouncer
      POSTGRES_DB: gallery
      POSTGRES_USER: gallery
      POSTGRES_PASSWORD: example
    volumes:
      - media:/app/media

  migrate:
    image: gallery:1
    command: python3 -m django migrate
    restart: "no"
    depends_on: {db: {condition: service_healthy}}
    environment: &environment
      POSTGRES_HOST: db
      POSTGRES_DB: gallery
      POSTGRES_USER: gallery
      POSTGRES_PASSWORD: example

  pgbouncer:
    image: edoburu/pgbouncer:1.18.0
    restart: always
    depends_on: {db: {condition: service_healthy}}
    environment:
      DB_HOST: db
      DB_USER: gallery
      DB_PASSWORD: example
      AUTH_TYPE: scram-sha-256

  db:
    image: postgres:13
    restart: always
    environment: *environment
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1, --username=gallery]
      interval: 5s
      start_period: 1m
      start_interval: 250ms
    volumes:
      - db:/var/lib/postgresql/data

volumes:
  media:
  db:
