# Point the domain at the nodes and open ports 80 and 443. The certificate is automatic.
deployment: door
routes:
  - domain: door.example.com
    service: web
    port: 8080
