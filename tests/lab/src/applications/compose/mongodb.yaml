services:
  server:
    image: uploads:1
    restart: always
    ports:
      - 8080:8080
    environment:
      DATABASE: mongodb://db

  db:
    image: mongo:8
    restart: always
    volumes:
      - db:/data/db

volumes:
  db:
