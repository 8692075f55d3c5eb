# A manually built production after forty days of use: it has no TLS, and has leftover objects.
apiVersion: v1
kind: Namespace
metadata: { name: honeydue }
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
apiVersion: v1
kind: Service
metadata: { name: web, namespace: honeydue }
spec:
  selector: { app.kubernetes.io/name: web }
  ports: [{ port: 80, targetPort: 3000 }]
---
apiVersion: v1
kind: Service
metadata: { name: queue, namespace: honeydue }
spec:
  selector: { app.kubernetes.io/name: redis }
  ports: [{ port: 6379 }]
---
apiVersion: v1
kind: ConfigMap
metadata: { name: honeydue-config, namespace: honeydue } # from deploy/prod.env
data:
  DEBUG: "false"
  ALLOWED_HOSTS: api.honeydue.test,honeydue.test,www.honeydue.test
  CORS_ALLOWED_ORIGINS: https://admin.honeydue.test,https://honeydue.test
  BASE_URL: https://api.honeydue.test
  SMTP_PASS: rehearsal-in-a-configmap
  REDIS_URL: redis://queue.honeydue.svc:6379
  REDIS_DB: "2"
  SECRETS_DIR: /etc/honeydue/secrets
  DB_HOST: db-pooler.honeydue.test
  DB_PORT: "5432"
  DB_SSLMODE: require
  DB_MAX_OPEN_CONNS: "8"
  POSTGRES_DB: honeydue_prod
  POSTGRES_USER: honeydue_app
  EMAIL_HOST: smtp.honeydue.test
  EMAIL_PORT: "587"
  EMAIL_HOST_USER: noreply@honeydue.test
  APNS_KEY_ID: REHEARSAL1
  APNS_TEAM_ID: REHEARSAL2
  APNS_TOPIC: test.honeydue.rehearsal
  APNS_AUTH_KEY_PATH: /secrets/apns/apns_auth_key.p8
  B2_REGION: ""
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
          ports: [{ name: http, containerPort: 8000 }]
          readinessProbe: { httpGet: { path: /api/health/, port: http } }
          securityContext: { readOnlyRootFilesystem: true, runAsUser: 1000 }
          env:
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: HOOK_URL, value: $(BASE_URL)/hooks }
          envFrom: [{ configMapRef: { name: honeydue-config } }]
          volumeMounts:
            - { name: secrets, mountPath: /etc/honeydue/secrets, readOnly: true }
            - { name: apns-key, mountPath: /secrets/apns, readOnly: true }
      volumes:
        - { name: secrets, secret: { secretName: honeydue-secrets } }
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
        - name: logs
          image: fluent/fluent-bit:3.2
          env: [{ name: SECRET_KEY, value: the-key-of-the-sidecar }]
        - name: main
          image: gitea.honeydue.test/admin/honeydue-worker:bf1cfa9
          livenessProbe: { httpGet: { path: /health, port: 6060 } }
          securityContext: { readOnlyRootFilesystem: true, runAsUser: 1000 }
          envFrom: [{ configMapRef: { name: honeydue-config } }]
          volumeMounts:
            - { name: secrets, mountPath: /etc/honeydue/secrets, readOnly: true }
            - { name: apns-key, mountPath: /secrets/apns, readOnly: true }
      volumes:
        - { name: secrets, secret: { secretName: honeydue-secrets } }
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
          image: gitea.honeydue.test/admin/honeydue-admin:bf1cfa9
          env: [{ name: NEXT_PUBLIC_API_URL, value: "https://api.honeydue.test" }]
          envFrom: [{ configMapRef: { name: honeydue-config } }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web, namespace: honeydue }
spec:
  replicas: 2
  selector: { matchLabels: { app.kubernetes.io/name: web } }
  template:
    metadata: { labels: { app.kubernetes.io/name: web } }
    spec:
      imagePullSecrets: [{ name: gitea-credentials }]
      securityContext: { runAsUser: 1001 }
      containers:
        - name: web
          image: gitea.honeydue.test/admin/honeydue-web:latest
          readinessProbe: { httpGet: { path: /, port: 3000 } }
          resources: { requests: { cpu: 50m }, limits: { memory: 256Mi } }
          env:
            - { name: API_URL, value: "http://api.honeydue.svc.cluster.local:8000" }
            - { name: SESSION_STORE, value: "redis://:rehearsal%40redis@queue:6379/0" }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: vmagent, namespace: honeydue }
spec:
  replicas: 1
  selector: { matchLabels: { app.kubernetes.io/name: vmagent } }
  template:
    metadata: { labels: { app.kubernetes.io/name: vmagent } }
    spec:
      serviceAccountName: vmagent
      containers:
        - name: vmagent
          image: victoriametrics/vmagent:v1.106.1
          args:
            - -promscrape.config=/etc/vmagent/scrape.yaml
            - -remoteWrite.url=https://metrics.honeydue.test/api/v1/write
            - -remoteWrite.bearerToken=rehearsal-metrics-token
          resources: { limits: { memory: 128Mi } }
          volumeMounts:
            - { name: config, mountPath: /etc/vmagent }
            - { name: buffer, mountPath: /vmagent-remotewrite-data }
      volumes:
        - { name: config, configMap: { name: vmagent } }
        - { name: buffer, emptyDir: {} }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: vmagent, namespace: honeydue }
data:
  scrape.yaml: |
    scrape_configs:
      - job_name: api
        kubernetes_sd_configs: [{ role: pod, namespaces: { names: [honeydue] } }]
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: vmagent, namespace: honeydue }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: vmagent, namespace: honeydue }
rules: [{ apiGroups: [""], resources: [pods], verbs: [get, list, watch] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: vmagent, namespace: honeydue }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: vmagent }
subjects: [{ kind: ServiceAccount, name: vmagent, namespace: honeydue }]
---
apiVersion: batch/v1
kind: Job
metadata: { name: honeydue-migrate, namespace: honeydue }
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: migrate
          image: gitea.honeydue.test/admin/honeydue-api:latest
          args: [migrate, up]
          envFrom: [{ configMapRef: { name: honeydue-config } }]
          env:
            - { name: DB_HOST, value: direct.honeydue.test }
            - name: POSTGRES_PASSWORD
              valueFrom: { secretKeyRef: { name: honeydue-secrets, key: POSTGRES_PASSWORD } }
---
apiVersion: batch/v1
kind: CronJob
metadata: { name: cleanup, namespace: honeydue }
spec:
  schedule: 0 3 * * *
  jobTemplate:
    spec:
      template:
        metadata: { labels: { app.kubernetes.io/name: cleanup } }
        spec:
          restartPolicy: Never
          containers:
            - name: cleanup
              image: gitea.honeydue.test/admin/honeydue-api:latest
              args: [cleanup]
              envFrom:
                - configMapRef: { name: honeydue-config }
                - secretRef: { name: honeydue-secrets }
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
          command: [redis-server, --requirepass, $(REDIS_PASSWORD), --appendonly, "yes", --dir, /data]
          envFrom: [{ secretRef: { name: honeydue-secrets } }]
          volumeMounts: [{ name: data, mountPath: /data }]
      volumes: [{ name: data, persistentVolumeClaim: { claimName: redis-data } }]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: redis, namespace: honeydue }
spec:
  podSelector: { matchLabels: { app.kubernetes.io/name: redis } }
  ingress:
    - ports: [{ port: 6379 }]
      from:
        - podSelector:
            matchExpressions:
              - { key: app.kubernetes.io/name, operator: In, values: [api, worker, web, cleanup] }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: redis-data, namespace: honeydue }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 5Gi } } }
---
apiVersion: k8up.io/v1
kind: Schedule
metadata: { name: volumes, namespace: honeydue }
spec: { backup: { schedule: "@daily" } }
---
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: { name: security-headers, namespace: honeydue }
spec:
  headers: { stsSeconds: 31536000, forceSTSHeader: true, frameDeny: true, contentTypeNosniff: true }
---
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: { name: rate-limit, namespace: honeydue }
spec: { rateLimit: { average: 100, burst: 200 } }
---
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: { name: every-host, namespace: honeydue }
spec: { chain: { middlewares: [{ name: security-headers }, { name: rate-limit }] } }
---
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: { name: login-limit, namespace: honeydue }
spec: { rateLimit: { average: 5, period: 1m, burst: 20 } }
---
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: { name: cloudflare-only, namespace: honeydue }
# The fake Cloudflare connects from a loopback address.
spec: { ipAllowList: { sourceRange: [173.245.48.0/20, 104.16.0.0/13, "2606:4700::/32", 127.0.0.0/8] } }
---
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: { name: admin-auth, namespace: honeydue }
spec: { basicAuth: { secret: admin-auth } }
---
apiVersion: v1
kind: Secret
metadata: { name: admin-auth, namespace: honeydue }
stringData: { users: "trey:{SHA}1ss7oyNWfIDRKWfQbB4uF5VgA0Q=" } # the password is "rehearsal"
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: honeydue
  namespace: honeydue
  annotations:
    traefik.ingress.kubernetes.io/router.middlewares: honeydue-every-host@kubernetescrd
spec:
  rules:
    - host: api.honeydue.test
      http: &api
        { paths: [{ path: /, pathType: Prefix, backend: { service: { name: api, port: { number: 8000 } } } }] }
    - { host: honeydue.test, http: *api }
    - { host: www.honeydue.test, http: *api }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: login
  namespace: honeydue
  annotations:
    traefik.ingress.kubernetes.io/router.middlewares: honeydue-every-host@kubernetescrd,honeydue-login-limit@kubernetescrd
spec:
  rules:
    - host: api.honeydue.test
      http:
        { paths: [{ path: /api/auth/login, pathType: Prefix, backend: { service: { name: api, port: { number: 8000 } } } }] }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: admin
  namespace: honeydue
  annotations:
    traefik.ingress.kubernetes.io/router.middlewares: honeydue-cloudflare-only@kubernetescrd,honeydue-every-host@kubernetescrd,honeydue-admin-auth@kubernetescrd
spec:
  rules:
    - host: admin.honeydue.test
      http:
        { paths: [{ path: /, pathType: Prefix, backend: { service: { name: admin, port: { number: 3000 } } } }] }
---
apiVersion: traefik.io/v1alpha1
kind: IngressRoute
metadata: { name: web, namespace: honeydue }
spec:
  routes:
    - kind: Rule
      match: Host(`app.honeydue.test`)
      middlewares: [{ name: every-host }]
      services: [{ name: web, port: 80 }]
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
