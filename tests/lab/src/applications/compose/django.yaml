services:
  web:
    image: gallery:1
    restart: always
    depends_on:
      migrate: {condition: service_completed_successfully}
      db: {condition: service_healthy}
    ports:
      - 8000:8000
    environment: &environment
      POSTGRES_HOST: db
      POSTGRES_DB: gallery
      POSTGRES_USER: gallery
      POSTGRES_PASSWORD: example
    volumes:
      - media:/app/media

  migrate:
    image: gallery:1
    command: python3 -m django migrate
    restart: "no"
    depends_on:
      db: {condition: service_healthy}
    environment: *environment

  db:
    image: postgres:15
    restart: always
    environment: *environment
    healthcheck:
      test: [CMD, pg_isready, --username=gallery]
      interval: 5s
    volumes:
      - db:/var/lib/postgresql/data

volumes:
  media:
  db:
