# The overlay sets the deployment name, the variables file and the replica count.
deployment: hello
environment: hello.env
services:
  - name: web
    replicas: 3
