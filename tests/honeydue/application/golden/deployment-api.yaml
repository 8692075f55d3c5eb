apiVersion: apps/v1
kind: Deployment
metadata:
  annotations:
    honeydue.com/declared: '{"replicas": 3, "images": {"api": "gitea.treytartt.com/admin/honeydue-api@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"}}'
    honeydue.com/image-tag: 237c6b8
    honeydue.com/revision: '1'
    honeydue.com/spec-hash: 7e6ae94a27
    kubernetes.io/change-cause: honeydue revision 1, commit 237c6b8
    pulumi.com/patchFieldManager: pulumi-kubernetes-honeydue
    pulumi.com/patchForce: 'true'
    pulumi.com/skipAwait: 'true'
  labels:
    app.kubernetes.io/managed-by: pulumi
    app.kubernetes.io/name: api
    app.kubernetes.io/part-of: honeydue
  name: api
  namespace: honeydue
spec:
  minReadySeconds: 5
  progressDeadlineSeconds: 840
  replicas: 3
  revisionHistoryLimit: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: api
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: api
      labels:
        app.kubernetes.io/managed-by: pulumi
        app.kubernetes.io/name: api
        app.kubernetes.io/part-of: honeydue
    spec:
      automountServiceAccountToken: false
      containers:
      - env:
        - name: PORT
          value: '8000'
        envFrom:
        - configMapRef:
            name: honeydue-config-api-b98608ba48
        - secretRef:
            name: honeydue-secrets-4d111667c0
        image: gitea.treytartt.com/admin/honeydue-api@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
        imagePullPolicy: IfNotPresent
        lifecycle:
          preStop:
            sleep:
              seconds: 10
        livenessProbe:
          failureThreshold: 6
          periodSeconds: 10
          tcpSocket:
            port: http
          timeoutSeconds: 3
        name: api
        ports:
        - containerPort: 8000
          name: http
          protocol: TCP
        readinessProbe:
          failureThreshold: 3
          httpGet:
            httpHeaders:
            - name: Host
              value: api.myhoneydue.com
            - name: X-Forwarded-Proto
              value: https
            path: /api/health/
            port: http
          periodSeconds: 5
          timeoutSeconds: 3
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 250m
            memory: 512Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 96
          httpGet:
            httpHeaders:
            - name: Host
              value: api.myhoneydue.com
            - name: X-Forwarded-Proto
              value: https
            path: /api/health/
            port: http
          periodSeconds: 5
          timeoutSeconds: 3
        volumeMounts:
        - mountPath: /tmp
          name: tmp
      enableServiceLinks: false
      imagePullSecrets:
      - name: gitea-credentials
      initContainers:
      - command:
        - sh
        - -c
        - "# Waits until each HOST:PORT takes connections, for at most TIMEOUT seconds\
          \ in all.\nend=$(($(date +%s) + TIMEOUT))\nfor callee; do\n  passed=0\n\
          \  while [ $passed -lt 12 ]; do # Each node learns of a new pod by itself.\n\
          \    if timeout 2 nc \"${callee%:*}\" \"${callee#*:}\" -e true 2> /dev/null;\
          \ then\n      passed=$((passed + 1))\n    elif [ \"$(date +%s)\" -lt $end\
          \ ]; then\n      passed=0\n      sleep 0.2\n    else\n      echo \"${callee%:*}\
          \ takes no connection. This pod starts all the same.\"\n      break\n  \
          \  fi\n  done\ndone\n"
        - sh
        - redis:6379
        env:
        - name: TIMEOUT
          value: '20'
        image: public.ecr.aws/docker/library/redis:8.2.6-alpine@sha256:ea5a07305d6c66f99df5a5ff8d9659e8f6cb598e6e586dc8dd92b7fcd915746e
        imagePullPolicy: IfNotPresent
        name: wait-for-calls
        resources:
          limits:
            memory: 32Mi
          requests:
            cpu: 10m
            memory: 32Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
      priorityClassName: honeydue-serving
      securityContext:
        fsGroup: 1000
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 660
      tolerations:
      - effect: NoExecute
        key: node.kubernetes.io/not-ready
        operator: Exists
        tolerationSeconds: 5
      - effect: NoExecute
        key: node.kubernetes.io/unreachable
        operator: Exists
        tolerationSeconds: 5
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/name: api
        matchLabelKeys:
        - pod-template-hash
        maxSkew: 1
        nodeTaintsPolicy: Honor
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
      volumes:
      - emptyDir:
          sizeLimit: 5Gi
        name: tmp
