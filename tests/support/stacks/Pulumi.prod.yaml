# yaml-language-server: $schema=docs/reference/stack.schema.json
# Production. `ops init` prompts for each CHANGE_ME and for the secrets. `pulumi preview` lists
# every missing or invalid setting, with the command that fixes it. Nothing is deployed until all
# settings are valid. All settings and their defaults: docs/reference/settings.md
config:
  # The application's services. All fields: docs/reference/settings.md#services
  honeydue:services:
    api:
      build: { target: api }
      primary: true
      replicas: 3 # Before you add more, lower DB_MAX_OPEN_CONNS below.
      port: 8000
      hosts: [api, "@"] # "@" is the domain itself
      healthcheck: /api/health/
      middlewares: [{ path: /metrics, ipAllowList: { sourceRange: [192.0.2.1/32] } }] # admits nobody
      # Deploys are verified with paths that use the database. `ops init` asks for the first.
      # smokeTest: [/api/version/, { path: /api/tasks/, login: true }]
      secrets: all
      files: { /secrets/apns/apns_auth_key.p8: { secret: APNS_AUTH_KEY } }
      calls: [redis]
      egress: [587] # EMAIL_PORT
      cpu: 250m
      disk: 5Gi # uploads are written to /tmp
      startSeconds: 480 # the API migrates the database at startup
      stopSeconds: 660 # an upload may take ten minutes
    worker:
      build: { target: worker }
      singleton: true # two workers would send every email twice
      port: 6060 # only for its health check
      healthcheck: /health
      secrets: all
      files: { /secrets/apns/apns_auth_key.p8: { secret: APNS_AUTH_KEY } }
      calls: [redis]
      egress: [587] # EMAIL_PORT
      cpu: 200m
      stopSeconds: 60
    admin:
      build: { target: admin, args: { NEXT_PUBLIC_API_URL: "https://api.myhoneydue.com" } }
      environment: { NEXT_PUBLIC_API_URL: "https://api.myhoneydue.com" }
      replicas: 2
      port: 3000
      hosts: [admin]
      user: 1001
      memory: 384Mi
      writable: [/app/.next/cache]

  honeydue:operator:
    apiCidrs: [CHANGE_ME] # who may reach the Kubernetes API: your IP address with /32
    sshPublicKey: CHANGE_ME # ~/.ssh/id_ed25519.pub; port 22 stays closed

  honeydue:cluster:
    location: nbg1
    # To add or remove a node, edit this list and run `pulumi up`. Removing one deletes its server,
    # so that needs your consent: `HONEYDUE_ALLOW_DANGER=1 pulumi up`. There must be 1, 3, 5 or 7
    # managers (control plane nodes); a node with `role: agent` runs only pods. To change a node's
    # serverType (default: cx33) or location, also give it a new number, which replaces the server.
    nodes:
      - { name: honeydue-1 }
      - { name: honeydue-2 }
      - { name: honeydue-3 }
  honeydue:k3s: CHANGE_ME # version and checksum; `ops nodes upgrade` updates it

  honeydue:dns:
    zoneId: CHANGE_ME # shown on your domain's overview page at Cloudflare
    zone: myhoneydue.com # serves api.myhoneydue.com, admin.… and myhoneydue.com itself

  docker:registryAuth: # read-only credentials, for the nodes and for Pulumi's Docker provider
    - address: gitea.treytartt.com
      username: admin
  honeydue:registry:
    namespace: admin

  honeydue:release: CHANGE_ME # the commit to deploy; `ops deploy` updates it
  honeydue:app:
    path: CHANGE_ME # the application's checkout, such as ../honeyDueAPI-go

  # Who gets a kubeconfig. If you change a number, `pulumi up` issues a new one and revokes the old.
  honeydue:kubeconfigs: { operator: 1 }

  # The application's variables. Services with `secrets: all` get them.
  # `ops init` offers to import them from deploy/prod.env in the application's checkout.
  honeydue:environment:
    DEBUG: "false"
    ALLOWED_HOSTS: api.myhoneydue.com,myhoneydue.com
    CORS_ALLOWED_ORIGINS: https://admin.myhoneydue.com,https://myhoneydue.com
    BASE_URL: https://api.myhoneydue.com
    DB_PORT: "5432"
    DB_SSLMODE: verify-full
    # PostgreSQL allows 100 connections. A rollout runs the worker and twice api's replicas: 7 pods,
    # which open up to 91. See docs/reference/deploys.md#pods-and-connections
    DB_MAX_OPEN_CONNS: "13"
    EMAIL_PORT: "587" # Hetzner blocks 25 and 465.
    EMAIL_USE_TLS: "true"
    DEFAULT_FROM_EMAIL: honeyDue <noreply@myhoneydue.com>
    APNS_USE_SANDBOX: "false"
    DB_HOST: CHANGE_ME
    POSTGRES_DB: CHANGE_ME
    POSTGRES_USER: CHANGE_ME
    EMAIL_HOST: CHANGE_ME
    EMAIL_HOST_USER: CHANGE_ME
    # The ID of Apple's push key has two usual names, and the application ignores the one that it
    # does not read. Give both the same value, or keep only the name that your prod.env has.
    APNS_KEY_ID: CHANGE_ME
    APNS_AUTH_KEY_ID: CHANGE_ME
    APNS_AUTH_KEY_PATH: /secrets/apns/apns_auth_key.p8 # as in the `files` of api and worker
    APNS_TEAM_ID: CHANGE_ME
    APNS_TOPIC: CHANGE_ME
    APPLE_CLIENT_ID: CHANGE_ME
    B2_BUCKET_NAME: CHANGE_ME # Without uploads, delete this line and the next.
    B2_ENDPOINT: CHANGE_ME
  honeydue:secrets:
    SECRET_KEY: CHANGE_ME
    POSTGRES_PASSWORD: CHANGE_ME
    EMAIL_HOST_PASSWORD: CHANGE_ME
    APNS_AUTH_KEY: CHANGE_ME
    B2_KEY_ID: CHANGE_ME # Without uploads, delete this line and the next.
    B2_APP_KEY: CHANGE_ME
