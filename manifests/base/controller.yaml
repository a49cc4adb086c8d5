# Generated from manifests/chart/templates/controller.yaml by go generate; change that file.
# The controller places replicas, moves pods off lost nodes, and delays node drains until they are
# safe (docs/operate/replication.md). Of the two controller pods, only the elected leader is active.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: remora-controller
  namespace: remora-system
  labels: {app.kubernetes.io/name: remora-controller, app.kubernetes.io/part-of: remora, app.kubernetes.io/component: copies}
spec:
  replicas: 2
  selector: {matchLabels: {app.kubernetes.io/name: remora-controller}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: remora-controller, app.kubernetes.io/part-of: remora}
    spec:
      serviceAccountName: remora-controller
      priorityClassName: system-cluster-critical
      nodeSelector: {kubernetes.io/os: linux}
      # Keep the two pods on different nodes if more than one node exists. Otherwise, no controller
      # would be left to detect the failure of their node.
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor
        matchLabelKeys: [pod-template-hash]
        labelSelector: {matchLabels: {app.kubernetes.io/name: remora-controller}}
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        matchLabelKeys: [pod-template-hash]
        labelSelector: {matchLabels: {app.kubernetes.io/name: remora-controller}}
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: controller
        image: remora-storage/remora:0.3.0
        args:
        - controller
        - --namespace=$(POD_NAMESPACE)
        - --listen=:9446
        env:
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        ports: [{name: http, containerPort: 9446}]
        readinessProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 2}
        resources: {"requests":{"cpu":"50m","memory":"64Mi"}}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
---
# Keep one controller running. Without a controller, a node drain would never finish.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: remora-controller, namespace: remora-system, labels: {app.kubernetes.io/component: copies}}
spec:
  minAvailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app.kubernetes.io/name: remora-controller}}
---
# This budget restricts nothing. It owns the guard pods, which hold back the drain of a node, so that
# uninstalling Remora deletes them.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: remora-guard, namespace: remora-system, labels: {app.kubernetes.io/component: copies}}
spec:
  minAvailable: 0
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app.kubernetes.io/name: remora-guard}
    matchExpressions: [{key: remora.dev/may-go, operator: DoesNotExist}]
