services:
  mediawiki:
    image: mediawiki:1.39
    restart: always
    ports:
      - 8080:80
    environment:
      MEDIAWIKI_DB_HOST: db
      MEDIAWIKI_DB_NAME: wiki
      MEDIAWIKI_DB_USER: wiki
      MEDIAWIKI_DB_PASSWORD: example
    volumes:
      - images:/var/www/html/images

  db:
    image: mysql:9
    restart: always
    environment:
      MYSQL_DATABASE: wiki
      MYSQL_USER: wiki
      MYSQL_PASSWORD: example
      MYSQL_RANDOM_ROOT_PASSWORD: "1"
    volumes:
      - db:/var/lib/mysql

volumes:
  images:
  db:
