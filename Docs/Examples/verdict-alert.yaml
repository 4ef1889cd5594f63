# Fires when `martlet status` has failed for two minutes, or no API server could be scraped.
# kube-prometheus-stack loads only rules with the label of its release. Plain Prometheus takes `spec` as a rule file.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: martlet
  labels:
    release: kube-prometheus-stack
spec:
  groups:
    - name: martlet
      rules:
        - alert: MartletClusterNotHealthy
          expr: max(martlet_cluster_verdict{verdict=~"failing|unknown"}) == 1 or absent(martlet_cluster_verdict)
          for: 2m
          labels:
            severity: critical
          annotations:
            summary: The cluster is failing, or a machine doesn't report.
            description: Run 'martlet status' on a control-plane machine for the cause.
