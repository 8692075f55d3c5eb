# Alloy reads the logs of your services' pods, and sends them to any vendor that accepts Loki's
# protocol. Merge this into your stack file: docs/monitoring.md#keep-logs-and-metrics
# Traefik's log is not sent. A new Alloy pod sends every pod's log again from its beginning.
honeydue:services:
  logs:
    image: grafana/alloy:v1.17.1@sha256:… # docker buildx imagetools inspect grafana/alloy:v1.17.1
    command: [run, /etc/alloy/config.alloy, --storage.path=/tmp/alloy, --disable-reporting]
    singleton: true
    readsPods: true
    user: 473 # the image's user alloy
    files:
      /etc/alloy/token: { secret: LOGS_TOKEN }
      /etc/alloy/config.alloy:
        text: |
          discovery.kubernetes "pods" {
            role = "pod"
            namespaces {
              own_namespace = true
            }
          }
          discovery.relabel "pods" {
            targets = discovery.kubernetes.pods.targets
            rule {
              source_labels = ["__meta_kubernetes_pod_label_app_kubernetes_io_name"]
              target_label  = "service"
            }
            rule { // What you see in `ops run` and `ops database psql` stays here.
              source_labels = ["service"]
              regex         = ".*[.]run"
              action        = "drop"
            }
          }
          loki.source.kubernetes "pods" {
            targets    = discovery.relabel.pods.output
            forward_to = [loki.write.vendor.receiver]
          }
          loki.write "vendor" {
            endpoint {
              url = "https://logs.vendor.net/loki/api/v1/push"
              basic_auth {
                username      = "123456"
                password_file = "/etc/alloy/token"
              }
            }
          }
