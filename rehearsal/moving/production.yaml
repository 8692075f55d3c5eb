# A manually built production. It has more than Pulumi.rehearsal.yaml declares: another
# SECRET_KEY, a password for the admin panel, middlewares, a nightly job and a log collector.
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
metadata: { name: redis, namespace: honeydue }
spec:
  selector: { app.kubernetes.io/name: redis }
  ports: [{ port: 6379 }]
---
apiVersion: v1
kind: ConfigMap
metadata: { name: honeydue-config, namespace: honeydue } # from deploy/prod.env
data:
  DEBUG: "false"
  BASE_URL: https://api.honeydue.test
  REDIS_URL: redis://redis:6379
  DB_HOST: db.honeydue.test
  DB_PORT: "5432"
  POSTGRES_DB: honeydue
  POSTGRES_USER: honeydue_app
---
apiVersion: v1
kind: Secret
metadata: { name: honeydue-secrets, namespace: honeydue }
stringData:
  SECRET_KEY: hYv1u8Zr5QkXw3Nq7TmBhYv1u8Zr5QkXw3Nq7TmB
  REDIS_PASSWORD: rehearsal@redis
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
      containers:
        - name: api
          image: gitea.honeydue.test/admin/honeydue-api:6878987
          ports: [{ name: http, containerPort: 8000 }]
          readinessProbe: { httpGet: { path: /api/health/, port: http } }
          envFrom:
            - configMapRef: { name: honeydue-config }
            - secretRef: { name: honeydue-secrets }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: worker, namespace: honeydue }
spec:
  selector: { matchLabels: { app.kubernetes.io/name: worker } }
  template:
    metadata: { labels: { app.kubernetes.io/name: worker } }
    spec:
      containers:
        - name: worker
          image: gitea.honeydue.test/admin/honeydue-worker:6878987
          envFrom:
            - configMapRef: { name: honeydue-config }
            - secretRef: { name: honeydue-secrets }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: admin, namespace: honeydue }
spec:
  selector: { matchLabels: { app.kubernetes.io/name: admin } }
  template:
    metadata: { labels: { app.kubernetes.io/name: admin } }
    spec:
      containers:
        - name: admin
          image: gitea.honeydue.test/admin/honeydue-admin:6878987
          readinessProbe: { httpGet: { path: /, port: 3000 } }
          env: [{ name: NEXT_PUBLIC_API_URL, value: "https://api.honeydue.test" }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: redis, namespace: honeydue }
spec:
  selector: { matchLabels: { app.kubernetes.io/name: redis } }
  template:
    metadata: { labels: { app.kubernetes.io/name: redis } }
    spec:
      containers:
        - name: redis
          image: redis:7-alpine
          command: [redis-server, --requirepass, $(REDIS_PASSWORD), --save, ""]
          envFrom: [{ secretRef: { name: honeydue-secrets } }]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: { name: logs, namespace: honeydue }
spec:
  selector: { matchLabels: { app.kubernetes.io/name: logs } }
  template:
    metadata: { labels: { app.kubernetes.io/name: logs } }
    spec:
      containers: [{ name: logs, image: "fluent/fluent-bit:3.2" }]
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
          image: gitea.honeydue.test/admin/honeydue-api:6878987
          args: [migrate, up]
---
apiVersion: batch/v1
kind: CronJob
metadata: { name: cleanup, namespace: honeydue }
spec:
  schedule: 0 3 * * *
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: cleanup
              image: gitea.honeydue.test/admin/honeydue-api:6878987
              args: [cleanup]
---
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: { name: security-headers, namespace: honeydue }
spec: { headers: { frameDeny: true, contentTypeNosniff: true } }
---
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: { name: cloudflare-only, namespace: honeydue }
# The fake Cloudflare connects from a loopback address.
spec: { ipAllowList: { sourceRange: [173.245.48.0/20, 104.16.0.0/13, 127.0.0.0/8] } }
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
    traefik.ingress.kubernetes.io/router.middlewares: honeydue-security-headers@kubernetescrd
spec:
  tls: [{ secretName: origin }] # old_production.py creates it
  rules:
    - host: api.honeydue.test
      http: &api
        { paths: [{ path: /, pathType: Prefix, backend: { service: { name: api, port: { number: 8000 } } } }] }
    - { host: honeydue.test, http: *api }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: admin
  namespace: honeydue
  annotations:
    traefik.ingress.kubernetes.io/router.middlewares: honeydue-cloudflare-only@kubernetescrd,honeydue-admin-auth@kubernetescrd
spec:
  rules:
    - host: admin.honeydue.test
      http:
        { paths: [{ path: /, pathType: Prefix, backend: { service: { name: admin, port: { number: 3000 } } } }] }
