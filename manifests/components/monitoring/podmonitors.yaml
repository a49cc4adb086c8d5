# A sidecar adds no label and no port to its pod, so it is found by the pod's annotation and its own name.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: remora-sidecars, namespace: remora-system}
spec:
  namespaceSelector: {any: true}
  selector: {}
  podMetricsEndpoints:
  - interval: 15s
    params: {exemplars: ["true"]}
    relabelings:
    - action: keep
      sourceLabels: [__meta_kubernetes_pod_annotationpresent_remora_dev_status, __meta_kubernetes_pod_container_name]
      regex: true;remora
    # With hostNetwork it does not listen.
    - {action: dropequal, sourceLabels: [__meta_kubernetes_pod_ip], targetLabel: __meta_kubernetes_pod_host_ip}
    - {sourceLabels: [__meta_kubernetes_pod_ip], regex: '([^:]+)', replacement: '$1:9440', targetLabel: __address__}
    - {sourceLabels: [__meta_kubernetes_pod_ip], regex: '(.*:.*)', replacement: '[$1]:9440', targetLabel: __address__}
    - {replacement: remora-sidecar, targetLabel: job}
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
    # The copies that a keeper serves belong beside their pod's.
    metricRelabelings: [{sourceLabels: [tenant], regex: (.+), targetLabel: namespace}]
