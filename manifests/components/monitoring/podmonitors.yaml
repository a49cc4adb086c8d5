# Each node plugin serves the metrics of its node's sidecars, with their namespaces and pods as labels.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: remora-sidecars, namespace: remora-system}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: remora-node}}
  podMetricsEndpoints:
  - port: http
    path: /metrics/sidecars
    interval: 15s
    params: {exemplars: ["true"]}
    authorization: {credentials: {name: remora-metrics, key: token}}
    honorLabels: true
    relabelings: [{replacement: remora-sidecar, targetLabel: job}]
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: remora, namespace: remora-system}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [remora-node, remora-webhook, remora-keeper, remora-controller]}]
  podMetricsEndpoints:
  - port: metrics
  - port: http
    authorization: {credentials: {name: remora-metrics, key: token}}
    # Label the replicas that a keeper serves with their tenant's namespace, so that they are
    # grouped with the replica in the pod.
    metricRelabelings: [{sourceLabels: [tenant], regex: (.+), targetLabel: namespace}]
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: remora-bucket, namespace: remora-system}
spec:
  jobLabel: app.kubernetes.io/name
  namespaceSelector: {matchNames: [remora-bucket]}
  selector: {matchLabels: {app.kubernetes.io/name: remora-bucket}}
  podMetricsEndpoints: [{port: bucket-metrics}]
