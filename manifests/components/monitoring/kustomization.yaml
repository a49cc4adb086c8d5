# Scrape configuration and alerts for the Prometheus Operator, and Grafana dashboards
# (docs/reference/metrics.md). Add this component to any overlay:
#   components: [../../components/monitoring]
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [podmonitors.yaml, token.yaml, alerts.yaml]
configMapGenerator:
- name: remora-dashboard
  namespace: remora-system
  files: [remora.json=dashboard.json, remora-cluster.json=cluster.json]
  options: {disableNameSuffixHash: true, labels: {grafana_dashboard: "1"}}
