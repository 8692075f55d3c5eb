# yaml-language-server: $schema=docs/reference/stack.schema.json
# The rehearsal: runs the production program against local fakes, without any vendor account.
# Every value is safe to publish. The secrets are encrypted in the CLI's own format, with the
# passphrase "rehearsal" (PULUMI_CONFIG_PASSPHRASE).
encryptionsalt: v1:43gxdXNKHLs=:v1:2mmmfrxGxFd7sh/R:tt6y/MbWYRL2sZUmNK2KZyHTjGwKpg==
config:
  # The application's services. All fields: docs/reference/settings.md#services
  honeydue:services:
    api:
      build: { target: api }
      primary: true
      replicas: 3
      port: 8000
      hosts: [api, "@"] # "@" is the domain itself
      healthcheck: /api/health/
      # A release that fails one of these requests is rejected.
      smokeTest: [/api/database, { path: /api/me, login: true }]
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
      build: { target: admin, args: { NEXT_PUBLIC_API_URL: "https://api.honeydue.test" } }
      environment: { NEXT_PUBLIC_API_URL: "https://api.honeydue.test" }
      replicas: 2
      port: 3000
      hosts: [admin]
      user: 1001
      memory: 384Mi
      writable: [/app/.next/cache]

  honeydue:verifySeconds: "5" # Production observes new pods for 60 seconds.
  honeydue:smokeTestHeader: # Authorization: Token rehearsal-token
    secure: v1:NXA+uSYzW/tlj3Pq:i73Fk4s/xS77bcmdLdn0TToVTKCc+K1cYs/f3IBx8dzr/Z75gvOIc4QBYcMrSSa6t2SypA==

  honeydue:hcloudToken:
    secure: v1:luG9jXyb97v2WJAe:JTKYm2cxFdP8VnLzpQmF8IxrLjLBQWTO40YpiqmgerBaNv37SPBexY+SEjuQrWD9MrLPAcD//I6XUpG0BXXqu9GGU/0rAd5O8EYEfkFO21k=
  honeydue:cloudflareToken:
    secure: v1:nwtdem8wIYmv9+F2:kCaiyr8kbqB7PYV/RrKa/AXXOdec1RpMPYQ+p8UUWJl33LC/tmCIkHS8qrV926qdNZDUVt4+ZKhAoKzJDx03KNOA

  honeydue:operator:
    # Documentation ranges (RFC 5737, RFC 3849): the fake firewall is stored but not enforced.
    apiCidrs: [203.0.113.7/32, "2001:db8:0:1::/64"]
    sshCidrs: [198.51.100.0/24]
    # The private key was discarded.
    sshPublicKey: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIA/4AcrDxjAnAP7yhVhAEhVXak29R6z9KFYsO+Rj4mBR rehearsal

  honeydue:cluster:
    name: honeydue
    location: nbg1
    nodes:
      - { name: honeydue-1 }
      - { name: honeydue-2 }
      - { name: honeydue-3 }

  honeydue:dns:
    zoneId: 0123456789abcdef0123456789abcdef
    zone: honeydue.test
    suffix: "" # api.honeydue.test, as in production; the default is api-rehearsal.honeydue.test
    ssl: strict

  # A local registry, which runs only with IMAGES=1. Otherwise a fake registry returns fake digests,
  # and the pods are simulated.
  docker:registryAuth:
    - address: http://127.0.0.1:5443
      username: admin
      password: # rehearsal/registry/gitea.py
        secure: v1:G3QGDbMRTvWAjseM:jwMRF78rmYQ6PAr/zDnYf/NlZz0PAL0itpNVZ6qCJe+ln4y9d3oSq5ibsW3tvOuGZpTJYped7VI=
  honeydue:registry:
    namespace: admin
    token: # rehearsal-registry
      secure: v1:5HkY1Sr0AZoCKqOl:D70/7SRPrKdg/ZE/VCdpWEq68RFxtmSQYZgZ6jJvMN3CPw==

  # The first commit of .rehearsal/app: a Git repository created from rehearsal/app with fixed dates.
  honeydue:release: "6878987"
  honeydue:app:
    path: .rehearsal/app

  # A real PostgreSQL, backed up to the rehearsal's bucket regardless of the endpoint.
  honeydue:database:
    backups:
      endpoint: s3.honeydue.test
      bucket: honeydue
      region: nbg1
      accessKey:
        secure: v1:MKSNNH0QG/85QEu9:PKo2LAscwT2+KLPBd/IyWlgQds58KhAp60va/4Xb8Ec=
      secretKey:
        secure: v1:c6lJ4MYf1FrQU3vv:rsIc8QoA6V+dZMGBZvqdOv7afkE4BnSNfXGDg7WqMd07Uh0D
      password:
        secure: v1:45brlZCUgDiRZNOG:Fi81XuoMMWnIbt1Y4REMaAUG680qGmnUjrSogCyzl3GVUw2oh1NNSh/5EpOGOceeOuzRmOWHFdBnQw9e0dgyXWiGn1Os3hEf4y0=

  honeydue:alerts: # at a fake Healthchecks: python -m rehearsal alerts
    urgentUrl:
      secure: v1:utq2+vTEjfk+fLUt:IuGt8Z0R4M6lTx4017pb2sLc77fvMU256bqYYGBvfmNovyu2CQWGolEK6uTeNh3fWl3zWK40AKBI9KwkrkKgCj1pOgYKITPq
    warningUrl:
      secure: v1:7yy6kfFPPZ049SRx:i6qVmwzGG44OPV8ajjChrymnfgjMCdCED31D+a1cH6YU573wWafjkiBLeZbghJCDiUHHGcJrA6uHIpzymgcWwS1PeETK/CMW

  # The hosts do not exist.
  honeydue:environment:
    DEBUG: "false"
    ALLOWED_HOSTS: api.honeydue.test,honeydue.test
    CORS_ALLOWED_ORIGINS: https://admin.honeydue.test,https://honeydue.test
    BASE_URL: https://api.honeydue.test
    DB_PORT: "5432"
    DB_SSLMODE: verify-full
    DB_MAX_OPEN_CONNS: "13" # A rollout runs 7 pods, and PostgreSQL allows 100 connections.
    EMAIL_PORT: "587" # Hetzner blocks 25 and 465.
    EMAIL_USE_TLS: "true"
    DEFAULT_FROM_EMAIL: honeyDue <noreply@honeydue.test>
    APNS_USE_SANDBOX: "false"
    DB_HOST: db.honeydue.test
    POSTGRES_DB: honeydue
    POSTGRES_USER: honeydue_app
    EMAIL_HOST: smtp.honeydue.test
    EMAIL_HOST_USER: noreply@honeydue.test
    APNS_KEY_ID: REHEARSAL1
    APNS_AUTH_KEY_ID: REHEARSAL1
    APNS_AUTH_KEY_PATH: /secrets/apns/apns_auth_key.p8
    APNS_TEAM_ID: REHEARSAL2
    APNS_TOPIC: test.honeydue.rehearsal
    APPLE_CLIENT_ID: test.honeydue.rehearsal
    B2_BUCKET_NAME: honeydue-rehearsal
    B2_ENDPOINT: s3.honeydue.test

  honeydue:secrets:
    SECRET_KEY:
      secure: v1:1o4LMd0LPjr29HUP:AlwZTEbPsRKeE7KBfyD/1UoO/b/U975KMwuLorweiZPFwpeFKcf+cq/We4QlvUESWsqpm0o1aA9qEKUpZ3e5ochaCTszsJr4+MzkKi4=
    POSTGRES_PASSWORD:
      secure: v1:VEr9qOQdzARMLSHF:Y5rIEgBu7yas5BRVMDI3kwSYVwORu53MIrEaTElDu2WAKPmA19e1DfZ7AMw=
    EMAIL_HOST_PASSWORD:
      secure: v1:zI3EOqIXIh8igRyw:MsYuUh5JIETf6bJDiyIGLE0tmOu9BVgE7gNOoZO2hudNGI0KYH1aRA==
    APNS_AUTH_KEY:
      secure: v1:31x/SdUqbvARORP6:GMpj/+G+V/XRajPVafhGCcWo8cvuVr13AyLQsK6l227a8CInZi4ybCFjfR+n/aJ4Iwm8AqIujjaShFhHfgf52AE4wgSm2/DKqhit2eWozvc75FkqeCVP+9YCCtswILBuifC0SrdIdAgimFhkccbYqMCevDaiSSIoVwzE2ctMlnIVmCixuisSrkMHBtLwPtI4Fl+zqmY2Wc9IDwBTTbO2PZlbrLLWvqp69r3gxMFH/iEzMVazs1rmClKptWr/wkOmhDVhHzsatID1OK39FbMV16zvXhzocdtHrol7XaZETuRrJpbMLbItYYCNZjcxhDzMDPbHbDcspz9qCTJMJaq0ZvM=
    B2_KEY_ID:
      secure: v1:ZUENC7wfPWJp+MTV:ObW0LCj4VVwMFRgPDL3+MbSZN4o+zBb9WS+qN30dYNMtDrD1
    B2_APP_KEY:
      secure: v1:YOYJdLoT2AL97jGt:eUI4M84zka6QBRFa9yT+zA7yS4QIhdpgop5tW/vVBx5B16HeDqqw8TkLwYmo
