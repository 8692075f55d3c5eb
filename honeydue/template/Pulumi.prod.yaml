# yaml-language-server: $schema=docs/reference/stack.schema.json
# Production. Describe your services and variables, then run `ops init`, which prompts for each
# CHANGE_ME and for the vendors' tokens. All settings and their defaults: docs/reference/settings.md
config:
  honeydue:services: # docs/services.md
    web:
      build: {} # from the Dockerfile in honeydue:app.path
      # preDeploy: [migrate, up] # runs before each rollout, after a backup
      replicas: 2 # A rollout doubles them, and PostgreSQL allows 100 connections for all their pools.
      port: 8000
      hosts: [app] # app.YOUR-DOMAIN; "@" is the domain itself
      secrets: all
      # egress: [587] # for a mail server

  honeydue:cluster:
    name: app
    # Three nodes survive the loss of one. One node works too.
    nodes:
      - { name: app-1 }
      - { name: app-2 }
      - { name: app-3 }

  honeydue:app:
    path: CHANGE_ME # the application's Git checkout, such as ../notes

  honeydue:database:
    backups: {} # `ops init` asks for the bucket.

  # Services with `secrets: all` get these. Add a secret as CHANGE_ME, and `ops init` encrypts it.
  honeydue:environment:
    DB_HOST: CHANGE_ME
    DB_PORT: "5432"
    POSTGRES_DB: CHANGE_ME
    POSTGRES_USER: CHANGE_ME
  honeydue:secrets:
    POSTGRES_PASSWORD: CHANGE_ME
