# yaml-language-server: $schema=docs/reference/stack.schema.json
# The trial of docs/trial.md. `ops init --stack trial` copies this file, and fills in the rest.
config:
  honeydue:services:
    hello:
      image: public.ecr.aws/docker/library/python:3.14.8-alpine@sha256:f6a589d43c42b9e7f7dc67a12d37132491f362859a5d750607710cc56da3bc72
      entrypoint: [sh, -c, 'echo "$MESSAGE" > /tmp/index.html; exec python -m http.server -d /tmp 8000']
      environment: { MESSAGE: Hello }
      replicas: 3
      port: 8000
      healthcheck: /
      smokeTest: [/index.html] # A release that fails this request is rejected.
      hosts: [honeydue] # The stack's name is appended: honeydue-trial.example.com

  honeydue:cluster:
    nodes:
      - { name: honeydue-trial-1 }
      - { name: honeydue-trial-2 }
      - { name: honeydue-trial-3 }

  honeydue:dns:
    manageZone: false # The zone may serve a production, so no zone-wide setting is changed.

  honeydue:protect: false # `pulumi destroy` needs no preparation.
  honeydue:verifySeconds: 10
  honeydue:alerts: false
  honeydue:database:
    backups: false
