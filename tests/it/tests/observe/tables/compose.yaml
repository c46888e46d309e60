name: storefront
services:
  api:
    image: ghcr.io/acme/storefront-api:2.14.0
    container_name: api
    deploy:
      resources:
        reservations: {memory: 256M}
