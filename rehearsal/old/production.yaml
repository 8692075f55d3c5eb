# A production that was set up by hand: three Deployments, Redis and an Ingress, without TLS.
apiVersion: v1
kind: Namespace
metadata: { name: honeydue }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: honeydue-config, namespace: honeydue } # from deploy/prod.env
data:
  DEBUG: "false"
  ALLOWED_HOSTS: api.honeydue.test,honeydue.test
  CORS_ALLOWED_ORIGINS: https://admin.honeydue.test,https://honeydue.test
  BASE_URL: https://api.honeydue.test
  NEXT_PUBLIC_API_URL: https://api.honeydue.test
  DB_HOST: db.honeydue.test
  DB_PORT: "5432"
  DB_SSLMODE: require
  DB_MAX_OPEN_CONNS: "25"
  POSTGRES_DB: honeydue_prod
  POSTGRES_USER: honeydue_app
  EMAIL_HOST: smtp.honeydue.test
  EMAIL_PORT: "587"
  EMAIL_HOST_USER: noreply@honeydue.test
  APNS_KEY_ID: REHEARSAL1
  APNS_TEAM_ID: REHEARSAL2
  APNS_TOPIC: test.honeydue.rehearsal
  APNS_AUTH_KEY_PATH: /secrets/apns/apns_auth_key.p8
  FCM_PROJECT_ID: ""
  B2_BUCKET_NAME: honeydue-rehearsal
  B2_ENDPOINT: s3.honeydue.test
  TASK_REMINDER_HOUR: "16"
  WEATHER_URL: https://weather.honeydue.test
---
apiVersion: v1
kind: Secret
metadata: { name: honeydue-secrets, namespace: honeydue }
stringData:
  SECRET_KEY: hYv1u8Zr5QkXw3Nq7TmB2cLd9GfJs4Pa6EoRi0Uy
  POSTGRES_PASSWORD: rehearsal-database-1
  EMAIL_HOST_PASSWORD: rehearsal-mail
  REDIS_PASSWORD: rehearsal-redis
  REDIS_URL: redis://:rehearsal-redis@redis:6379/0
  B2_KEY_ID: rehearsal-b2-key
  B2_APP_KEY: rehearsal-b2-application-key
  STRIPE_KEY: rehearsal-stripe
---
apiVersion: v1
kind: Secret
metadata: { name: honeydue-apns-key, namespace: honeydue }
stringData:
  apns_auth_key.p8: |
    -----BEGIN PRIVATE KEY-----
    AAAA
    -----END PRIVATE KEY-----
---
apiVersion: v1
kind: Secret
type: kubernetes.io/dockerconfigjson
metadata: { name: gitea-credentials, namespace: honeydue }
stringData:
  .dockerconfigjson: >-
    {"auths": {"gitea.honeydue.test": {"username": "treyt", "password": "rehearsal-registry"}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: api, namespace: honeydue }
spec:
  replicas: 3
  selector: { matchLabels: { app.kubernetes.io/name: api } }
  template:
    metadata: { labels: { app.kubernetes.io/name: api } }
    spec:
      imagePullSecrets: [{ name: gitea-credentials }]
      containers:
        - name: api
          image: gitea.honeydue.test/admin/honeydue-api:a3c680a
          envFrom:
            - configMapRef: { name: honeydue-config }
            - secretRef: { name: honeydue-secrets }
          volumeMounts:
            - { name: apns-key, mountPath: /secrets/apns, readOnly: true }
      volumes:
        - { name: apns-key, secret: { secretName: honeydue-apns-key } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: worker, namespace: honeydue }
spec:
  replicas: 1
  selector: { matchLabels: { app.kubernetes.io/name: worker } }
  template:
    metadata: { labels: { app.kubernetes.io/name: worker } }
    spec:
      imagePullSecrets: [{ name: gitea-credentials }]
      containers:
        - name: worker
          image: gitea.honeydue.test/admin/honeydue-worker:a3c680a
          envFrom:
            - configMapRef: { name: honeydue-config }
            - secretRef: { name: honeydue-secrets }
          volumeMounts:
            - { name: apns-key, mountPath: /secrets/apns, readOnly: true }
      volumes:
        - { name: apns-key, secret: { secretName: honeydue-apns-key } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: admin, namespace: honeydue }
spec:
  replicas: 1
  selector: { matchLabels: { app.kubernetes.io/name: admin } }
  template:
    metadata: { labels: { app.kubernetes.io/name: admin } }
    spec:
      imagePullSecrets: [{ name: gitea-credentials }]
      containers:
        - name: admin
          image: gitea.honeydue.test/admin/honeydue-admin:a3c680a
          envFrom:
            - configMapRef: { name: honeydue-config }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: redis, namespace: honeydue }
spec:
  replicas: 1
  selector: { matchLabels: { app.kubernetes.io/name: redis } }
  template:
    metadata: { labels: { app.kubernetes.io/name: redis } }
    spec:
      containers:
        - name: redis
          image: redis:7-alpine
          command: [redis-server, --requirepass, $(REDIS_PASSWORD), --appendonly, "yes"]
          envFrom:
            - secretRef: { name: honeydue-secrets }
---
apiVersion: v1
kind: Service
metadata: { name: api, namespace: honeydue }
spec:
  selector: { app.kubernetes.io/name: api }
  ports: [{ port: 8000 }]
---
apiVersion: v1
kind: Service
metadata: { name: admin, namespace: honeydue }
spec:
  selector: { app.kubernetes.io/name: admin }
  ports: [{ port: 3000 }]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: honeydue, namespace: honeydue }
spec:
  ingressClassName: traefik
  rules:
    - host: api.honeydue.test
      http: &api
        paths:
          - path: /
            pathType: Prefix
            backend: { service: { name: api, port: { number: 8000 } } }
    - host: honeydue.test
      http: *api
    - host: admin.honeydue.test
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: { service: { name: admin, port: { number: 3000 } } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: dozzle, namespace: honeydue }
spec:
  replicas: 1
  selector: { matchLabels: { app.kubernetes.io/name: dozzle } }
  template:
    metadata: { labels: { app.kubernetes.io/name: dozzle } }
    spec:
      containers: [{ name: dozzle, image: "amir20/dozzle:v8" }]
