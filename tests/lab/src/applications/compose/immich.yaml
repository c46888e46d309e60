# The times of the healthcheck in Immich's image of PostgreSQL.
x-times: &times {interval: 5m, start_period: 5m, start_interval: 5s}

services:
  server:
    image: uploads:1
    restart: always
    healthcheck: {<<: *times, test: [CMD, wget, -qO-, "http://127.0.0.1:8080/ping"]}
    depends_on: [db, redis]
    ports:
      - 8080:8080
    environment: &environment
      DATABASE: postgresql://site:example@db/site
      LOG_MEGABYTES: 100
    volumes:
      - files:/data

  worker:
    image: uploads:1
    command: [work]
    restart: always
    healthcheck: {<<: *times, test: [CMD, test, -s, /data/site.log]}
    depends_on: [db, redis]
    environment: *environment
    volumes:
      - files:/data

  db:
    image: postgres:15
    restart: always
    healthcheck: {<<: *times, test: [CMD, pg_isready, -U, site]}
    environment:
      POSTGRES_DB: site
      POSTGRES_USER: site
      POSTGRES_PASSWORD: example
    volumes:
      - db:/var/lib/postgresql/data

  redis:
    image: redis:7
    restart: always
    healthcheck: {<<: *times, test: [CMD, redis-cli, ping]}

volumes:
  files:
  db:
