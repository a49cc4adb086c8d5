# Generated from manifests/chart/templates/webhook.yaml by go generate; change that file.
# The admission webhook (docs/reference/components.md#webhook). It runs as two pods, on different nodes if possible,
# because annotated pods in opted-in namespaces cannot be created while the webhook is down.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: remora-webhook
  namespace: remora-system
  labels: {app.kubernetes.io/name: remora-webhook, app.kubernetes.io/part-of: remora}
spec:
  replicas: 2
  selector: {matchLabels: {app.kubernetes.io/name: remora-webhook}}
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: remora-webhook, app.kubernetes.io/part-of: remora}
    spec:
      serviceAccountName: remora-webhook
      priorityClassName: system-cluster-critical
      nodeSelector: {kubernetes.io/os: linux}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {app.kubernetes.io/name: remora-webhook}}
      # Prefer different zones. A second spread constraint would disable the first on nodes without a zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: topology.kubernetes.io/zone
              labelSelector: {matchLabels: {app.kubernetes.io/name: remora-webhook}}
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: webhook
        image: remora-storage/remora:0.3.0
        args:
        - webhook
        - --mode=node
        - --image=remora-storage/remora:0.3.0
        - --listen=:9443
        - --metrics=:8080
        - --health=:8081
        env:
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        ports: [{name: webhook, containerPort: 9443}, {name: metrics, containerPort: 8080}, {name: health, containerPort: 8081}]
        livenessProbe: {httpGet: {path: /healthz, port: health}, periodSeconds: 10, failureThreshold: 6}
        readinessProbe: {httpGet: {path: /readyz, port: health}, periodSeconds: 1}
        resources: {"requests":{"cpu":"100m","memory":"48Mi"}}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata: {name: remora-webhook, namespace: remora-system}
spec:
  selector: {app.kubernetes.io/name: remora-webhook}
  ports: [{name: webhook, port: 443, targetPort: webhook}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: remora-webhook, namespace: remora-system}
spec:
  minAvailable: 1
  selector: {matchLabels: {app.kubernetes.io/name: remora-webhook}}
