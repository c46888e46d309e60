name: labels
x-jaco:
  routes_from: labels
  # Gives the domain a certificate.
  routes:
    - {domain: secure.test, path: /old, redirect: /, tls: certificate}
secrets:
  certificate: {file: ./secure.pem}
services:
  # Has no server.port, so the lowest port of the image counts.
  app:
    image: echo
    pull_policy: never
    hostname: app
    expose: [8000]
    labels:
      - traefik.enable=true
      - traefik.tags=unrelated
      - traefik.http.routers.app.rule=Host(`app.test`)
      - traefik.http.routers.app.entrypoints=http
      - traefik.http.routers.admin.rule=Host(`app.test`) && PathPrefix(`/admin`)
      - traefik.http.routers.admin.entrypoints=http
      - traefik.http.routers.admin.middlewares=staff
      - traefik.http.routers.metrics.rule=Host(`app.test`) && Path(`/metrics`)
      - traefik.http.routers.metrics.entrypoints=http
      - traefik.http.routers.metrics.middlewares=office
      - traefik.http.routers.limited.rule=Host(`app.test`) && PathPrefix(`/limited`)
      - traefik.http.routers.limited.entrypoints=http
      - traefik.http.routers.limited.middlewares=slow
      - traefik.http.routers.writes.rule=Host(`app.test`) && PathPrefix(`/hooks`) && Method(`POST`)
      - traefik.http.routers.writes.entrypoints=http
      - traefik.http.routers.writes.middlewares=staff
      - traefik.http.routers.sso.rule=Host(`sso.test`)
      - traefik.http.routers.sso.entrypoints=http
      - traefik.http.routers.sso.middlewares=sso
      - traefik.http.routers.public.rule=Host(`sso.test`) && Path(`/`)
      - traefik.http.routers.public.entrypoints=http
      - traefik.http.routers.away.rule=Host(`away.test`)
      - traefik.http.routers.away.entrypoints=http
      - traefik.http.routers.away.middlewares=away
      - traefik.http.routers.secure.rule=Host(`secure.test`)
      - traefik.http.routers.secure.entrypoints=https
      - traefik.http.routers.secure.tls=true
      - traefik.http.middlewares.staff.basicauth.users=ann:$$apr1$$Zx81.q/e$$S3D4OnDjEEjdFfbk7Ckbb.,bob:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=
      - traefik.http.middlewares.office.ipallowlist.sourcerange=192.0.2.0/24
      - traefik.http.middlewares.slow.ratelimit.average=1
      - traefik.http.middlewares.slow.ratelimit.period=1h
      - traefik.http.middlewares.slow.ratelimit.burst=2
      - traefik.http.middlewares.sso.forwardauth.address=http://auth:9000/verify
      - traefik.http.middlewares.sso.forwardauth.authResponseHeaders=Remote-User
      - traefik.http.middlewares.away.forwardauth.address=http://auth:9/verify
  api:
    image: echo
    pull_policy: never
    hostname: api
    labels:
      - traefik.enable=true
      - traefik.http.routers.api.rule=Host(`api.test`)
      - traefik.http.routers.api.entrypoints=http
      - traefik.http.routers.v1.rule=Host(`app.test`) && PathPrefix(`/v1`)
      - traefik.http.routers.v1.entrypoints=http
      - traefik.http.routers.v1.middlewares=strip
      - traefik.http.routers.version.rule=Host(`app.test`) && Path(`/version`)
      - traefik.http.routers.version.entrypoints=http
      - traefik.http.middlewares.strip.stripprefix.prefixes=/v1
      - traefik.http.services.api.loadbalancer.server.port=9000
      - traefik.http.services.api.loadbalancer.sticky.cookie.name=replica
  auth:
    image: echo
    pull_policy: never
    labels:
      - traefik.enable=false
      - traefik.http.routers.auth.rule=Host(`auth.test`)
