# The old proxy, which runs beside the services of compose.yaml.
services:
  traefik:
    image: echo
    command:
      - /traefik
      - --global.checknewversion=false
      - --global.sendanonymoususage=false
      - --providers.docker.exposedbydefault=false
      - --entrypoints.http.address=:80
      - --entrypoints.https.address=:443
    ports: ["127.0.0.1:8080:80", "127.0.0.1:8443:443"]
    volumes: ["${PROGRAM}:/traefik:ro", "${SOCKET}:/var/run/docker.sock:ro"]
