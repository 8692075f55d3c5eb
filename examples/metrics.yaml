# vmagent reads /metrics of api's pods, and sends it to any vendor that accepts Prometheus' remote
# write. Merge this into your stack file: docs/monitoring.md#keep-logs-and-metrics
# For a bearer token, replace the two basicAuth lines with -remoteWrite.bearerTokenFile.
honeydue:services:
  metrics:
    image: victoriametrics/vmagent:v1.130.0@sha256:… # docker buildx imagetools inspect victoriametrics/vmagent:v1.130.0
    command:
      - -promscrape.config=/etc/vmagent/scrape.yaml
      - -remoteWrite.url=https://metrics.vendor.net/api/prom/push
      - -remoteWrite.basicAuth.username=123456
      - -remoteWrite.basicAuth.passwordFile=/etc/vmagent/token
      - -remoteWrite.tmpDataPath=/tmp/vmagent # the queue, while the vendor is down
      - -remoteWrite.maxDiskUsagePerURL=1GB
    singleton: true # two would send everything twice
    readsPods: true
    calls: [api]
    memory: 256Mi
    disk: 2Gi
    files:
      /etc/vmagent/token: { secret: METRICS_TOKEN }
      /etc/vmagent/scrape.yaml:
        text: |
          scrape_configs:
            - job_name: api
              scrape_interval: 60s
              kubernetes_sd_configs:
                - role: pod
                  namespaces: { own_namespace: true }
                  selectors: [{ role: pod, label: app.kubernetes.io/name=api }]
              relabel_configs:
                - { source_labels: [__meta_kubernetes_pod_name], target_label: instance }
