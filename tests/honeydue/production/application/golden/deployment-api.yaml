apiVersion: apps/v1
kind: Deployment
metadata:
  annotations:
    honeydue.com/declared: '{"replicas": 3}'
    honeydue.com/image-tag: 237c6b8
    honeydue.com/revision: '1'
    honeydue.com/spec-copy: 'spec={"replicas": 3, "revision_history_limit": 10, "progress_deadline_seconds":
      840, "min_ready_seconds": 5, "selector": {"match_labels": {"app.kubernetes.io/name":
      "api"}}, "strategy": {"type": "RollingUpdate", "rolling_update": {"max_unavailable":
      0, "max_surge": 1}}, "template": {"metadata": {"labels": {"app.kubernetes.io/name":
      "api", "app.kubernetes.io/part-of": "honeydue", "app.kubernetes.io/managed-by":
      "pulumi"}, "annotations": {"kubectl.kubernetes.io/default-container": "api"}},
      "spec": {"automount_service_account_token": false, "enable_service_links": false,
      "image_pull_secrets": [{"name": "gitea-credentials"}], "priority_class_name":
      "honeydue-serving", "termination_grace_period_seconds": 660, "security_context":
      {"run_as_non_root": true, "run_as_user": 1000, "run_as_group": 1000, "fs_group":
      1000, "seccomp_profile": {"type": "RuntimeDefault"}}, "containers": [{"name":
      "api", "image": "gitea.treytartt.com/admin/honeydue-api@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
      "image_pull_policy": "IfNotPresent", "resources": {"requests": {"cpu": "250m",
      "memory": "512Mi"}, "limits": {"memory": "512Mi"}}, "security_context": {"allow_privilege_escalation":
      false, "capabilities": {"drop": ["ALL"]}, "read_only_root_filesystem": true},
      "volume_mounts": [{"name": "tmp", "mount_path": "/tmp"}], "env_from": [{"config_map_ref":
      {"name": "honeydue-config-api-b98608ba48"}}, {"secret_ref": {"name": "honeydue-secrets-4d111667c0"}}],
      "env": [{"name": "PORT", "value": "8000"}], "ports": [{"name": "http", "container_port":
      8000, "protocol": "TCP"}], "startup_probe": {"http_get": {"path": "/api/health/",
      "port": "http", "http_headers": [{"name": "Host", "value": "api.myhoneydue.com"},
      {"name": "X-Forwarded-Proto", "value": "https"}]}, "timeout_seconds": 3, "period_seconds":
      5, "failure_threshold": 96}, "readiness_probe": {"http_get": {"path": "/api/health/",
      "port": "http", "http_headers": [{"name": "Host", "value": "api.myhoneydue.com"},
      {"name": "X-Forwarded-Proto", "value": "https"}]}, "timeout_seconds": 3, "period_seconds":
      5, "failure_threshold": 3}, "liveness_probe": {"tcp_socket": {"port": "http"},
      "timeout_seconds": 3, "period_seconds": 10, "failure_threshold": 6}, "lifecycle":
      {"pre_stop": {"sleep": {"seconds": 10}}}}], "volumes": [{"name": "tmp", "empty_dir":
      {"size_limit": "5Gi"}}], "init_containers": [{"name": "wait-for-calls", "image":
      "public.ecr.aws/docker/library/redis:8.2.6-alpine@sha256:ea5a07305d6c66f99df5a5ff8d9659e8f6cb598e6e586dc8dd92b7fcd915746e",
      "image_pull_policy": "IfNotPresent", "command": ["sh", "-c", "# Waits until
      each HOST:PORT takes connections, for at most TIMEOUT seconds in all.\nend=$(($(date
      +%s) + TIMEOUT))\nfor callee; do\n  passed=0\n  while [ $passed -lt 12 ]; do
      # Each node learns of a new pod by itself.\n    if timeout 2 nc \"${callee%:*}\"
      \"${callee#*:}\" -e true 2> /dev/null; then\n      passed=$((passed + 1))\n    elif
      [ \"$(date +%s)\" -lt $end ]; then\n      passed=0\n      sleep 0.2\n    else\n      echo
      \"${callee%:*} takes no connection. This pod starts all the same.\"\n      break\n    fi\n  done\ndone\n",
      "sh", "redis:6379"], "env": [{"name": "TIMEOUT", "value": "20"}], "resources":
      {"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": {"memory": "32Mi"}},
      "security_context": {"allow_privilege_escalation": false, "capabilities": {"drop":
      ["ALL"]}, "read_only_root_filesystem": true}}], "tolerations": [{"key": "node.kubernetes.io/not-ready",
      "operator": "Exists", "effect": "NoExecute", "toleration_seconds": 5}, {"key":
      "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute",
      "toleration_seconds": 5}], "topology_spread_constraints": [{"max_skew": 1, "topology_key":
      "kubernetes.io/hostname", "when_unsatisfiable": "DoNotSchedule", "node_taints_policy":
      "Honor", "label_selector": {"match_labels": {"app.kubernetes.io/name": "api"}},
      "match_label_keys": ["pod-template-hash"]}]}}}'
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
