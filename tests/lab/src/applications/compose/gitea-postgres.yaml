services:
  server:
    image: gitea/gitea:1
    container_name: gitea
    restart: always
    depends_on: [db]
    environment:
      - USER_UID=1000
      - USER_GID=1000
      - GITEA__database__DB_TYPE=postgres
      - GITEA__database__HOST=db:5432
      - GITEA__database__NAME=gitea
      - GITEA__database__USER=gitea
      - GITEA__database__PASSWD=example
    networks: [gitea]
    ports:
      - "3000:3000"
      - "222:22"
    volumes:
      - gitea:/data
      - /etc/localtime:/etc/localtime:ro

  db:
    image: postgres:15
    restart: always
    environment:
      - POSTGRES_DB=gitea
      - POSTGRES_USER=gitea
      - POSTGRES_PASSWORD=example
    networks: [gitea]
    volumes:
      - postgres:/var/lib/postgresql/data

networks:
  gitea:

volumes:
  gitea:
  postgres:
