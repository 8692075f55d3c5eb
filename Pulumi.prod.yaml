# yaml-language-server: $schema=docs/reference/stack.schema.json
# Production. `ops init` asks for each CHANGE_ME and for the secrets. `pulumi preview` names
# every setting that is missing or wrong, with the command that sets it, and changes nothing before
# all are right. The other settings are in docs/book/07-configuration-and-secrets.md.
config:
  honeydue:preset: honeydue # its defaults and checks. Another product: docs/your-application.md

  # What the application is made of. docs/book/06-services.md has every field.
  honeydue:services:
    api:
      build: { target: api }
      primary: true
      replicas: 3
      port: 8000
      hosts: [api, "@"] # "@" is the domain itself
      healthcheck: /api/health/
      secrets: all
      calls: [redis]
      cpu: 250m
      disk: 5Gi # fifty uploads at once
      startSeconds: 480 # it migrates the database when it starts
      stopSeconds: 660 # an upload may take ten minutes
    worker:
      build: { target: worker }
      singleton: true # two would send every mail twice
      secrets: all
      calls: [redis]
      cpu: 200m
      stopSeconds: 60
    admin:
      build: { target: admin }
      replicas: 2
      port: 3000
      hosts: [admin]
      user: 1001
      memory: 384Mi
      writable: [/app/.next/cache]

  honeydue:operator:
    apiCidrs: [CHANGE_ME] # the firewall lets these reach the API server: your address with /32
    sshPublicKey: CHANGE_ME # ~/.ssh/id_ed25519.pub; port 22 stays closed

  honeydue:cluster:
    location: nbg1
    # A node joins by an entry here and `pulumi up`, and leaves without it. There are 1, 3, 5 or 7
    # managers; one with `role: agent` only runs pods. A server keeps its serverType (cx33) and its
    # location: for another one, give the entry a new number.
    nodes:
      - { name: honeydue-1 }
      - { name: honeydue-2 }
      - { name: honeydue-3 }
  honeydue:k3s: CHANGE_ME # version and checksum; `ops nodes upgrade` writes a newer one

  honeydue:dns:
    zoneId: CHANGE_ME # on the overview of your domain at Cloudflare
    zone: myhoneydue.com # users come to api.myhoneydue.com, admin.… and myhoneydue.com itself

  honeydue:database:
    maxConnections: 100 # the answer of PostgreSQL to `SHOW max_connections`

  docker:registryAuth: # read-only credentials, for the nodes and for Pulumi's docker plugin
    - address: gitea.treytartt.com
      username: admin
  honeydue:registry:
    namespace: admin

  honeydue:release: CHANGE_ME # the commit that runs; `ops deploy` writes it
  honeydue:app:
    path: CHANGE_ME # the application's checkout, such as ../honeyDueAPI-go

  # The application's variables. honeydue/config/preset.py has them, with their usual values.
  honeydue:environment:
    DB_HOST: CHANGE_ME
    POSTGRES_USER: CHANGE_ME
    EMAIL_HOST: CHANGE_ME
    EMAIL_HOST_USER: CHANGE_ME
    APNS_KEY_ID: CHANGE_ME
    APNS_TEAM_ID: CHANGE_ME
    APNS_TOPIC: CHANGE_ME
  # Who has a kubeconfig. Another number makes a new one, and `up` shuts the old one out.
  honeydue:kubeconfigs: { operator: 1 }
