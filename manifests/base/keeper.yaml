# Generated from manifests/chart/templates/keeper.yaml by go generate; change that file.
# The keeper serves the replicas on its node whose pods run on other nodes (docs/operate/replication.md). It has
# no API permissions and no service account token.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: remora-keeper
  namespace: remora-system
  labels: {app.kubernetes.io/component: copies}
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: remora-keeper
  namespace: remora-system
  labels: {app.kubernetes.io/name: remora-keeper, app.kubernetes.io/part-of: remora, app.kubernetes.io/component: copies}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: remora-keeper}}
  # The new keeper starts and waits for the lock before the old keeper requests a shutdown permit.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: remora-keeper, app.kubernetes.io/part-of: remora}
      # The pod must run until the node's replicas have moved.
      annotations: {cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"}
    spec:
      serviceAccountName: remora-keeper
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{"operator":"Exists"}]
      terminationGracePeriodSeconds: 330 # --leave-wait plus time to shut down
      # The node plugin gives this group access to the tenants' directories. The type spc_t is
      # needed with SELinux, where each directory has the label of the last pod that used it.
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 59442, seccompProfile: {type: RuntimeDefault}, seLinuxOptions: {type: spc_t}}
      containers:
      - name: keeper
        image: remora-storage/remora:0.3.0
        args: [keeper, --root=/var/lib/remora]
        env:
        - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        ports: [{name: peers, containerPort: 9442}, {name: http, containerPort: 9445}]
        readinessProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 2}
        resources: {"requests":{"cpu":"100m","memory":"192Mi"}}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
        volumeMounts:
        - {name: root, mountPath: /var/lib/remora, mountPropagation: HostToContainer}
        - {name: run, mountPath: /run/remora}
      volumes:
      - {name: root, hostPath: {path: /var/lib/remora, type: DirectoryOrCreate}}
      - {name: run, emptyDir: {medium: Memory}}
