services:
  server:
    image: gitea/gitea:1
    container_name: gitea
    restart: always
    environment:
      - USER_UID=1000
      - USER_GID=1000
    networks: [gitea]
    ports:
      - "3000:3000"
      - "222:22"
    volumes:
      - ./gitea:/data
      - /etc/localtime:/etc/localtime:ro

networks:
  gitea:
