# A web application whose schema Alembic migrates, with a nightly dump and a database shell.
name: notes

x-app: &app
  image: notes-python:1
  build: .
  working_dir: /app
  volumes: ["./app:/app:ro"]
  secrets: [db_password]

x-client: &client
  image: postgres:15
  environment:
    PGHOST: db
    PGUSER: postgres
    PGPASSWORD: ${DB_PASSWORD}

services:
  migrate:
    <<: *app
    command: [python3, -m, alembic, upgrade, head]
    restart: "no"
    depends_on:
      db:
        condition: service_healthy

  web:
    <<: *app
    command: [python3, notes.py, serve]
    ports: ["8089:8000"]
    depends_on:
      migrate:
        condition: service_completed_successfully
    x-jaco:
      cron:
        - name: prune
          schedule: "@weekly"
          command: [python3, notes.py, prune]

  dump:
    <<: *client
    command: [pg_dump, --verbose, --file, /dumps/notes.sql]
    volumes: ["dumps:/dumps"]
    x-jaco:
      schedule: "30 3 * * *"
      schedule_timezone: Europe/Berlin

  psql:
    <<: *client
    command: [psql]
    profiles: [tools]

  db:
    image: postgres:15
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres]
    restart: unless-stopped

secrets:
  db_password:
    environment: DB_PASSWORD

volumes:
  data:
  dumps:
