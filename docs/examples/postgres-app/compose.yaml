# A feed reader with its database, from public images: runs wherever the images can be pulled.
name: feeds

services:
  app:
    image: miniflux/miniflux:2.2.0
    # JACO listens on this port and forwards to a ready replica.
    ports:
      - "127.0.0.1:8080:8080"
    environment:
      DATABASE_URL: postgres://feeds:${DB_PASSWORD}@db/feeds?sslmode=disable
      RUN_MIGRATIONS: "1"
      CREATE_ADMIN: "1"
      ADMIN_USERNAME: admin
      ADMIN_PASSWORD: ${ADMIN_PASSWORD}
    healthcheck:
      test: ["CMD", "/usr/bin/miniflux", "-healthcheck", "auto"]
      interval: 10s
    networks: [front, back]
    depends_on:
      db:
        condition: service_healthy
    restart: unless-stopped
    deploy:
      resources:
        limits: {cpus: "1.0", memory: 256M}

  db:
    image: postgres:16
    environment:
      POSTGRES_USER: feeds
      POSTGRES_DB: feeds
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    healthcheck:
      test: ["CMD", "pg_isready", "-U", "feeds", "-d", "feeds"]
      interval: 5s
      start_period: 30s
    volumes:
      - data:/var/lib/postgresql/data
    networks: [back]
    shm_size: 128m
    stop_grace_period: 1m
    restart: unless-stopped
    deploy:
      resources:
        limits: {memory: 512M}
        reservations: {memory: 128M}

networks:
  front: {}
  back:
    internal: true

volumes:
  data: {}
