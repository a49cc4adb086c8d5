# The controller: places copies, moves the pods of lost nodes, holds drains back (docs/cluster.md). One of the two acts.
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
      # Never both on one node while there is another: nobody would be left to see that node die.
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor
        matchLabelKeys: [pod-template-hash]
        labelSelector: {matchLabels: {app.kubernetes.io/name: remora-controller}}
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: controller
        image: remora-storage/remora:0.1.0
        args: [controller, --namespace=$(POD_NAMESPACE), "--listen=:9446"]
        env:
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        ports: [{name: http, containerPort: 9446}]
        readinessProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 2}
        resources: {requests: {cpu: 50m, memory: 64Mi}}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
---
# Without a controller, no drain would ever end.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: remora-controller, namespace: remora-system, labels: {app.kubernetes.io/component: copies}}
spec:
  minAvailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app.kubernetes.io/name: remora-controller}}
---
# No guard is evicted before the controller has said that its node can be spared. The guards go with this object.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: remora-guard, namespace: remora-system, labels: {app.kubernetes.io/component: copies}}
spec:
  minAvailable: 1000000
  selector:
    matchLabels: {app.kubernetes.io/name: remora-guard}
    matchExpressions: [{key: remora.dev/may-go, operator: DoesNotExist}]
