# A site with its uploads and its PostgreSQL, which survive the loss of any one host of three.
#
# `ledger-postgres:dev` is a test image of this repository, with PostgreSQL and a small application.
name: shop

x-jaco:
  standby: {failover: auto, after: 1m}

services:
  web:
    image: ledger-postgres:dev
    pull_policy: never
    command: [python3, /ledger_site.py, db, /uploads]
    volumes: ["uploads:/uploads"]
    depends_on: [db]
    deploy: {replicas: 3}
    x-jaco:
      routes: [{domain: shop.test, port: 8000, tls: "off"}]

  db:
    image: ledger-postgres:dev
    pull_policy: never
    volumes: ["data:/data"]

volumes:
  data:
  uploads:
