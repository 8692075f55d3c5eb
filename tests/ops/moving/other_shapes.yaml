# An old production that has nothing in common with honeyDue's.
apiVersion: v1
kind: Secret
metadata: { name: shop }
stringData:
  DATABASE_URL: postgres://shop:canary-database@postgres:5432/shop
  SIGNING_KEY: canary-signing
---
apiVersion: v1
kind: Secret
metadata: { name: identity }
stringData: { DATABASE_URL: "postgres://identity:canary-identity@db.vendor.net/identity" }
---
apiVersion: v1
kind: Secret
type: kubernetes.io/basic-auth
metadata: { name: staff }
stringData: { username: staff, password: canary-staff }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: identity }
data:
  identity.yml: "smtp:\n  password: canary-in-a-file\n"
  schema.json: '{"type": "object"}'
binaryData: { logo.png: /9j/AA== }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: shop, annotations: { reloader.stakater.com/auto: "true" } }
spec:
  replicas: 2
  selector: { matchLabels: { app: shop } }
  template:
    metadata: { labels: { app: shop }, annotations: { prometheus.io/scrape: "true" } }
    spec:
      hostAliases: [{ ip: 192.0.2.7, hostnames: [erp] }]
      imagePullSecrets: [{ name: "" }]
      initContainers: [{ name: assets, image: busybox }]
      containers:
        - { name: envoy, image: envoyproxy/envoy, ports: [{ containerPort: 9901 }] }
        - name: django
          image: ghcr.io/somebody/shop:2.1
          command: [gunicorn]
          args: [--password, canary-argument, shop.wsgi]
          ports: [{ name: web, containerPort: 8080 }]
          resources: { limits: { memory: 1.2Gi } }
          lifecycle: { postStart: { exec: { command: [warm-up] } } }
          envFrom: [{ secretRef: { name: shop } }]
          env:
            - { name: LOG_LEVEL, value: info }
            - { name: STRIPE, value: sk_live_canary1234567890 }
            - { name: LOGIN_URL, value: "http://login.shapes:80/self-service" }
            - { name: ADMIN_URL, value: "http://login:4434" }
            - { name: SEARCH, value: "http://meili.search.svc:7700" }
            - { name: spring.profile, value: live }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: celery }
spec:
  replicas: 2
  selector: { matchLabels: { app: celery } }
  template:
    metadata: { labels: { app: celery } }
    spec:
      containers:
        - name: celery
          image: ghcr.io/somebody/shop:2.1
          args: [celery, worker]
          envFrom: [{ secretRef: { name: shop } }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: identity }
spec:
  selector: { matchLabels: { app: identity } }
  template:
    metadata: { labels: { app: identity } }
    spec:
      securityContext: { runAsUser: 0 }
      containers:
        - name: kratos
          image: oryd/kratos:v1.3
          envFrom: [{ secretRef: { name: identity } }]
          readinessProbe: { httpGet: { path: /health/ready, port: 4433 } }
          volumeMounts: [{ name: config, mountPath: /etc/kratos }]
      volumes: [{ name: config, configMap: { name: identity } }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: postgres }
spec:
  selector: { matchLabels: { app: postgres } }
  template:
    metadata: { labels: { app: postgres } }
    spec: { containers: [{ name: postgres, image: "postgres:17" }] }
---
apiVersion: batch/v1
kind: Job
metadata: { name: shop-migrate-41 }
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: migrate
          image: ghcr.io/somebody/shop:2.1
          command: [python, manage.py, migrate]
          envFrom: [{ secretRef: { name: shop } }]
---
apiVersion: batch/v1
kind: Job
metadata: { name: delete-test-orders }
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{ name: once, image: "ghcr.io/somebody/shop:2.1", args: [flush] }]
---
apiVersion: batch/v1
kind: Job
metadata: { name: undo-last }
spec:
  template:
    spec:
      restartPolicy: Never
      imagePullSecrets: [{ name: "" }]
      containers: [{ name: once, image: "ghcr.io/somebody/shop:2.1", args: [migrate, down] }]
---
apiVersion: v1
kind: Service
metadata: { name: celery }
spec: { selector: { app: celery }, ports: [{ name: metrics, port: 9808 }] }
---
apiVersion: batch/v1
kind: CronJob
metadata: { name: invoices }
spec:
  schedule: "@daily"
  timeZone: Europe/Berlin
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{ name: invoices, image: "ghcr.io/somebody/shop:2.1", args: [invoices] }]
---
apiVersion: v1
kind: Service
metadata: { name: shop }
spec: { selector: { app: shop }, ports: [{ port: 80, targetPort: web }] }
---
apiVersion: v1
kind: Service
metadata: { name: login }
spec:
  selector: { app: identity }
  ports: [{ name: public, port: 80, targetPort: 4433 }, { name: admin, port: 4434 }]
---
apiVersion: v1
kind: Service
metadata: { name: postgres }
spec: { selector: { app: postgres }, ports: [{ port: 5432 }] }
---
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: { name: staff }
spec: { basicAuth: { secret: staff } }
---
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: { name: token }
spec: { headers: { customRequestHeaders: { X-Api-Key: canary-header } } }
---
apiVersion: traefik.io/v1alpha1
kind: IngressRoute
metadata: { name: shop }
spec:
  routes:
    - match: Host(`myhoneydue.com`) || Host(`shop.other.org`)
      middlewares: [{ name: token }, { name: compress@file }]
      services: [{ name: shop, port: 80 }]
    - match: Host(`myhoneydue.com`) && PathPrefix(`/staff`)
      middlewares: [{ name: staff }]
      services: [{ name: shop, port: 80 }]
    - match: Host(`myhoneydue.com`) && PathPrefix(`/login`)
      services: [{ name: login, port: public }]
    - match: Host(`myhoneydue.com`) && Method(`DELETE`)
      middlewares: [{ name: staff }]
      services: [{ name: shop, port: 80 }]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: { name: shop }
spec: { maxReplicas: 2, scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: gone } }
---
apiVersion: k8up.io/v1
kind: Schedule
metadata: { name: nightly }
