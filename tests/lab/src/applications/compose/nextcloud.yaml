services:
  server:
    image: uploads:1
    restart: always
    depends_on: [db, redis]
    ports:
      - 8080:8080
    environment: &environment
      DATABASE: postgresql://site:example@db/site
      FILES: 30000
    volumes:
      - files:/data

  worker:
    image: uploads:1
    command: [work]
    restart: always
    depends_on: [db, redis]
    environment: *environment
    volumes:
      - files:/data

  db:
    image: postgres:15
    restart: always
    environment:
      POSTGRES_DB: site
      POSTGRES_USER: site
      POSTGRES_PASSWORD: example
    volumes:
      - db:/var/lib/postgresql/data

  redis:
    image: redis:7
    restart: always

volumes:
  files:
  db:
