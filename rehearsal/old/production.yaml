# A production that was set up by hand, without TLS, and as untidy as real ones are.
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
  SMTP_PASS: rehearsal-in-a-configmap
  REDIS_DB: "2"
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
  SECRET_KEY: hYv1u8Zr5QkXw3Nq7TmB
  POSTGRES_PASSWORD: honeydue_app-100%
  EMAIL_HOST_PASSWORD: rehearsal-mail
  REDIS_PASSWORD: rehearsal@redis
  REDIS_URL: redis://:rehearsal%40redis@queue.honeydue.svc:6379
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
          image: gitea.honeydue.test/admin/honeydue-api:latest
          env:
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: HOOK_URL, value: $(BASE_URL)/hooks }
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
---
apiVersion: v1
kind: Service
metadata: { name: queue, namespace: honeydue }
spec:
  selector: { app.kubernetes.io/name: redis }
  ports: [{ port: 6379 }]
---
# A second application, with the same names and labels.
apiVersion: v1
kind: Namespace
metadata: { name: blog }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: api, namespace: blog }
spec:
  selector: { matchLabels: { app.kubernetes.io/name: api } }
  template:
    metadata: { labels: { app.kubernetes.io/name: api } }
    spec:
      containers:
        - name: api
          image: gitea.honeydue.test/admin/blog-api:1234567
          env:
            - { name: SECRET_KEY, value: the-key-of-the-blog }
            - { name: REDIS_URL, value: "redis://redis:6379" }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: redis, namespace: blog }
spec:
  selector: { matchLabels: { app.kubernetes.io/name: redis } }
  template:
    metadata: { labels: { app.kubernetes.io/name: redis } }
    spec:
      containers: [{ name: redis, image: "redis:7-alpine", command: [redis-server, --save, ""] }]
---
apiVersion: v1
kind: Service
metadata: { name: redis, namespace: blog }
spec:
  selector: { app.kubernetes.io/name: redis }
  ports: [{ port: 6379 }]
---
apiVersion: v1
kind: Service
metadata: { name: api, namespace: blog }
spec:
  selector: { app.kubernetes.io/name: api }
  ports: [{ port: 8000 }]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: blog, namespace: blog }
spec:
  rules:
    - host: www.honeydue.test
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: { service: { name: api, port: { number: 8000 } } }
