apiVersion: apps/v1
kind: Deployment
metadata:
  annotations:
    honeydue.com/declared: '{"replicas": 1}'
    honeydue.com/spec-copy: 'spec={"replicas": 1, "revision_history_limit": 10, "progress_deadline_seconds":
      600, "selector": {"match_labels": {"app.kubernetes.io/name": "redis"}}, "strategy":
      {"type": "RollingUpdate", "rolling_update": {"max_unavailable": 0, "max_surge":
      1}}, "template": {"metadata": {"labels": {"app.kubernetes.io/name": "redis",
      "app.kubernetes.io/part-of": "honeydue", "app.kubernetes.io/managed-by": "pulumi",
      "honeydue.com/redis-copy": "true", "honeydue.com/hands-over": "true"}, "annotations":
      {"kubectl.kubernetes.io/default-container": "redis"}}, "spec": {"containers":
      [{"name": "redis", "image": "public.ecr.aws/docker/library/redis:8.2.6-alpine@sha256:ea5a07305d6c66f99df5a5ff8d9659e8f6cb598e6e586dc8dd92b7fcd915746e",
      "image_pull_policy": "IfNotPresent", "env": [{"name": "REDISCLI_AUTH", "value_from":
      {"secret_key_ref": {"name": "honeydue-redis-50d3dafdf0", "key": "password"}}},
      {"name": "POD_IP", "value_from": {"field_ref": {"field_path": "status.podIP"}}},
      {"name": "SERVICE", "value": "redis.honeydue.svc.cluster.local"}, {"name": "PEERS",
      "value": "redis-peers.honeydue.svc.cluster.local"}, {"name": "COPIES", "value":
      "redis-copies.honeydue.svc.cluster.local"}, {"name": "DNS_SECONDS", "value":
      "7"}, {"name": "PATIENCE", "value": "10"}, {"name": "FILES_PORT", "value": "6380"},
      {"name": "DATA", "value": "/data"}], "security_context": {"allow_privilege_escalation":
      false, "capabilities": {"drop": ["ALL"]}, "read_only_root_filesystem": true},
      "volume_mounts": [{"name": "data", "mount_path": "/data"}, {"name": "config",
      "mount_path": "/etc/redis", "read_only": true}], "command": ["sh", "/etc/redis/redis.sh",
      "start"], "ports": [{"name": "redis", "container_port": 6379, "protocol": "TCP"}],
      "resources": {"requests": {"cpu": "100m", "memory": "384Mi"}, "limits": {"memory":
      "384Mi"}}, "startup_probe": {"exec_": {"command": ["sh", "/etc/redis/redis.sh",
      "ready"]}, "timeout_seconds": 3, "period_seconds": 1, "failure_threshold": 300},
      "readiness_probe": {"exec_": {"command": ["sh", "/etc/redis/redis.sh", "ready"]},
      "timeout_seconds": 3, "period_seconds": 5, "failure_threshold": 3}, "liveness_probe":
      {"tcp_socket": {"port": "redis"}, "timeout_seconds": 3, "period_seconds": 10,
      "failure_threshold": 6}, "lifecycle": {"pre_stop": {"exec_": {"command": ["sh",
      "/etc/redis/redis.sh", "stop"]}}}}], "affinity": {"pod_anti_affinity": {"preferred_during_scheduling_ignored_during_execution":
      [{"weight": 100, "pod_affinity_term": {"topology_key": "kubernetes.io/hostname",
      "label_selector": {"match_labels": {"app.kubernetes.io/name": "redis-standby"}}}}]}},
      "automount_service_account_token": false, "enable_service_links": false, "share_process_namespace":
      true, "priority_class_name": "honeydue-serving", "tolerations": [{"key": "node.kubernetes.io/not-ready",
      "operator": "Exists", "effect": "NoExecute", "toleration_seconds": 5}, {"key":
      "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute",
      "toleration_seconds": 5}], "termination_grace_period_seconds": 180, "security_context":
      {"run_as_non_root": true, "run_as_user": 999, "run_as_group": 1000, "fs_group":
      1000, "seccomp_profile": {"type": "RuntimeDefault"}}, "init_containers": [{"name":
      "files", "image": "public.ecr.aws/docker/library/redis:8.2.6-alpine@sha256:ea5a07305d6c66f99df5a5ff8d9659e8f6cb598e6e586dc8dd92b7fcd915746e",
      "image_pull_policy": "IfNotPresent", "env": [{"name": "REDISCLI_AUTH", "value_from":
      {"secret_key_ref": {"name": "honeydue-redis-50d3dafdf0", "key": "password"}}},
      {"name": "POD_IP", "value_from": {"field_ref": {"field_path": "status.podIP"}}},
      {"name": "SERVICE", "value": "redis.honeydue.svc.cluster.local"}, {"name": "PEERS",
      "value": "redis-peers.honeydue.svc.cluster.local"}, {"name": "COPIES", "value":
      "redis-copies.honeydue.svc.cluster.local"}, {"name": "DNS_SECONDS", "value":
      "7"}, {"name": "PATIENCE", "value": "10"}, {"name": "FILES_PORT", "value": "6380"},
      {"name": "DATA", "value": "/data"}], "security_context": {"allow_privilege_escalation":
      false, "capabilities": {"drop": ["ALL"]}, "read_only_root_filesystem": true},
      "volume_mounts": [{"name": "data", "mount_path": "/data"}, {"name": "config",
      "mount_path": "/etc/redis", "read_only": true}], "command": ["sh", "/etc/redis/redis.sh",
      "files"], "resources": {"requests": {"cpu": "1m", "memory": "32Mi"}, "limits":
      {"memory": "32Mi"}}, "restart_policy": "Always"}], "volumes": [{"name": "data",
      "empty_dir": {"size_limit": "5Gi"}}, {"name": "config", "config_map": {"name":
      "honeydue-redis-config-430df95eef"}}]}}}'
    honeydue.com/spec-hash: b9d7a36557
    pulumi.com/patchFieldManager: pulumi-kubernetes-honeydue
    pulumi.com/patchForce: 'true'
    pulumi.com/skipAwait: 'true'
  labels:
    app.kubernetes.io/managed-by: pulumi
    app.kubernetes.io/name: redis
    app.kubernetes.io/part-of: honeydue
  name: redis
  namespace: honeydue
spec:
  progressDeadlineSeconds: 600
  replicas: 1
  revisionHistoryLimit: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: redis
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: redis
      labels:
        app.kubernetes.io/managed-by: pulumi
        app.kubernetes.io/name: redis
        app.kubernetes.io/part-of: honeydue
        honeydue.com/hands-over: 'true'
        honeydue.com/redis-copy: 'true'
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: redis-standby
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - command:
        - sh
        - /etc/redis/redis.sh
        - start
        env:
        - name: REDISCLI_AUTH
          valueFrom:
            secretKeyRef:
              key: password
              name: honeydue-redis-50d3dafdf0
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: SERVICE
          value: redis.honeydue.svc.cluster.local
        - name: PEERS
          value: redis-peers.honeydue.svc.cluster.local
        - name: COPIES
          value: redis-copies.honeydue.svc.cluster.local
        - name: DNS_SECONDS
          value: '7'
        - name: PATIENCE
          value: '10'
        - name: FILES_PORT
          value: '6380'
        - name: DATA
          value: /data
        image: public.ecr.aws/docker/library/redis:8.2.6-alpine@sha256:ea5a07305d6c66f99df5a5ff8d9659e8f6cb598e6e586dc8dd92b7fcd915746e
        imagePullPolicy: IfNotPresent
        lifecycle:
          preStop:
            exec:
              command:
              - sh
              - /etc/redis/redis.sh
              - stop
        livenessProbe:
          failureThreshold: 6
          periodSeconds: 10
          tcpSocket:
            port: redis
          timeoutSeconds: 3
        name: redis
        ports:
        - containerPort: 6379
          name: redis
          protocol: TCP
        readinessProbe:
          exec:
            command:
            - sh
            - /etc/redis/redis.sh
            - ready
          failureThreshold: 3
          periodSeconds: 5
          timeoutSeconds: 3
        resources:
          limits:
            memory: 384Mi
          requests:
            cpu: 100m
            memory: 384Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          exec:
            command:
            - sh
            - /etc/redis/redis.sh
            - ready
          failureThreshold: 300
          periodSeconds: 1
          timeoutSeconds: 3
        volumeMounts:
        - mountPath: /data
          name: data
        - mountPath: /etc/redis
          name: config
          readOnly: true
      enableServiceLinks: false
      initContainers:
      - command:
        - sh
        - /etc/redis/redis.sh
        - files
        env:
        - name: REDISCLI_AUTH
          valueFrom:
            secretKeyRef:
              key: password
              name: honeydue-redis-50d3dafdf0
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: SERVICE
          value: redis.honeydue.svc.cluster.local
        - name: PEERS
          value: redis-peers.honeydue.svc.cluster.local
        - name: COPIES
          value: redis-copies.honeydue.svc.cluster.local
        - name: DNS_SECONDS
          value: '7'
        - name: PATIENCE
          value: '10'
        - name: FILES_PORT
          value: '6380'
        - name: DATA
          value: /data
        image: public.ecr.aws/docker/library/redis:8.2.6-alpine@sha256:ea5a07305d6c66f99df5a5ff8d9659e8f6cb598e6e586dc8dd92b7fcd915746e
        imagePullPolicy: IfNotPresent
        name: files
        resources:
          limits:
            memory: 32Mi
          requests:
            cpu: 1m
            memory: 32Mi
        restartPolicy: Always
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /data
          name: data
        - mountPath: /etc/redis
          name: config
          readOnly: true
      priorityClassName: honeydue-serving
      securityContext:
        fsGroup: 1000
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 999
        seccompProfile:
          type: RuntimeDefault
      shareProcessNamespace: true
      terminationGracePeriodSeconds: 180
      tolerations:
      - effect: NoExecute
        key: node.kubernetes.io/not-ready
        operator: Exists
        tolerationSeconds: 5
      - effect: NoExecute
        key: node.kubernetes.io/unreachable
        operator: Exists
        tolerationSeconds: 5
      volumes:
      - emptyDir:
          sizeLimit: 5Gi
        name: data
      - configMap:
          name: honeydue-redis-config-430df95eef
        name: config
