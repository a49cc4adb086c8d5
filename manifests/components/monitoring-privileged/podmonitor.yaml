# Injection adds no label or port to a pod, so sidecars are discovered by the pod's
# remora.dev/status annotation and by the container name.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: remora-privileged-sidecars, namespace: remora-system}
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
    # Skip pods with hostNetwork, whose sidecars do not listen on the metrics port.
    - {action: dropequal, sourceLabels: [__meta_kubernetes_pod_ip], targetLabel: __meta_kubernetes_pod_host_ip}
    - {sourceLabels: [__meta_kubernetes_pod_ip], regex: '([^:]+)', replacement: '$1:9440', targetLabel: __address__}
    - {sourceLabels: [__meta_kubernetes_pod_ip], regex: '(.*:.*)', replacement: '[$1]:9440', targetLabel: __address__}
    # The status annotation has the port of a sidecar whose pod needs 9440 itself.
    - sourceLabels: [__address__, __meta_kubernetes_pod_annotation_remora_dev_status]
      regex: '(.*):9440;.*"port":(\d+).*'
      replacement: '$1:$2'
      targetLabel: __address__
    - {replacement: remora-sidecar, targetLabel: job}
