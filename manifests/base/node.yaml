# Generated from manifests/chart/templates/node.yaml by go generate; change that file.
# The node plugin mounts volumes, keeps the FUSE file descriptors of the mounts open, and assigns
# disk directories on the node to pods (docs/reference/components.md#node-plugin).
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: remora-node
  namespace: remora-system
  labels: {app.kubernetes.io/name: remora-node, app.kubernetes.io/part-of: remora}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: remora-node}}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 1}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: remora-node, app.kubernetes.io/part-of: remora}
      # The pod must run until the node's replicas have moved.
      annotations: {cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"}
    spec:
      serviceAccountName: remora-node
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{"operator":"Exists"}]
      terminationGracePeriodSeconds: 30
      containers:
      - name: node
        image: remora-storage/remora:0.3.0
        # Set --eviction-hard to the kubelet's eviction thresholds if the kubelet does not report
        # them (docs/reference/components.md#node-plugin).
        args:
        - node
        - --kubelet-dir=/var/lib/kubelet
        - --root=/var/lib/remora
        - --node=$(NODE_NAME)
        - --namespace=$(POD_NAMESPACE)
        - --listen=:9441
        - --kubelet=$(HOST_IP)
        - --eviction-hard=
        env:
        - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        ports: [{name: http, containerPort: 9441}, {name: report, containerPort: 9444}]
        livenessProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 10, failureThreshold: 6}
        readinessProbe: {httpGet: {path: /readyz, port: http}, periodSeconds: 2}
        resources: {"requests":{"cpu":"20m","memory":"48Mi"}}
        # Privileges are needed to open /dev/fuse, to set disk quotas, and to call mount(2) on the
        # kubelet's target paths with propagation to the host.
        securityContext: {privileged: true, runAsUser: 0, runAsGroup: 0, readOnlyRootFilesystem: true}
        # If the kubelet uses a different root directory, see ../components/k0s or
        # ../components/microk8s for the paths to change.
        volumeMounts:
        - {name: pods, mountPath: /var/lib/kubelet/pods, mountPropagation: Bidirectional}
        - {name: plugin, mountPath: /var/lib/kubelet/plugins/remora.dev}
        - {name: registry, mountPath: /var/lib/kubelet/plugins_registry}
        - {name: root, mountPath: /var/lib/remora, mountPropagation: HostToContainer}
        - {name: keys, mountPath: /run/remora}
        - {name: devices, mountPath: /var/lib/kubelet/plugins/kubernetes.io/csi/volumeDevices/publish, mountPropagation: Bidirectional}
        - {name: locks, mountPath: /host/locks, readOnly: true}
      volumes:
      - {name: pods, hostPath: {path: /var/lib/kubelet/pods, type: Directory}}
      - {name: plugin, hostPath: {path: /var/lib/kubelet/plugins/remora.dev, type: DirectoryOrCreate}}
      - {name: registry, hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}}
      - {name: root, hostPath: {path: /var/lib/remora, type: DirectoryOrCreate}}
      - {name: keys, emptyDir: {medium: Memory}}
      - {name: devices, hostPath: {path: /var/lib/kubelet/plugins/kubernetes.io/csi/volumeDevices/publish, type: DirectoryOrCreate}}
      # Linux does not pass locks on directories to a file system, so shared volumes look them up.
      - {name: locks, hostPath: {path: /proc/locks}}
