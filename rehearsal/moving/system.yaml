# The old cluster's Traefik.
apiVersion: v1
kind: ServiceAccount
metadata: { name: traefik, namespace: kube-system }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: traefik }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin }
subjects: [{ kind: ServiceAccount, name: traefik, namespace: kube-system }]
---
# Lets a test identify which cluster served a request.
apiVersion: traefik.io/v1alpha1
kind: Middleware
metadata: { name: old, namespace: kube-system }
spec: { headers: { customResponseHeaders: { X-Cluster: old } } }
---
apiVersion: apps/v1
kind: DaemonSet
metadata: { name: traefik, namespace: kube-system }
spec:
  selector: { matchLabels: { app: traefik } }
  template:
    metadata: { labels: { app: traefik } }
    spec:
      hostNetwork: true
      serviceAccountName: traefik
      containers:
        - name: traefik
          image: rancher/mirrored-library-traefik:3.6.10
          args:
            - --global.checkNewVersion=false
            - --entryPoints.web.address=:80/tcp
            - --entryPoints.web.forwardedHeaders.trustedIPs=173.245.48.0/20
            - --entryPoints.web.http.middlewares=kube-system-old@kubernetescrd
            - --entryPoints.websecure.address=:443/tcp
            - --entryPoints.websecure.forwardedHeaders.trustedIPs=173.245.48.0/20
            - --entryPoints.websecure.http.middlewares=kube-system-old@kubernetescrd
            - --entryPoints.websecure.http.tls=true
            - --providers.kubernetesingress
            - --providers.kubernetescrd
