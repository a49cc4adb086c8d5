# Any kind with a pod template is injected, including custom resources.
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata: {name: web}
spec:
  replicas: 2
  strategy: {canary: {maxSurge: 0, maxUnavailable: 1}}
  template:
    metadata: {labels: {app: web}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi, config.linkerd.io/skip-outbound-ports: "9442", remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","data"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}', traffic.sidecar.istio.io/excludeOutboundPorts: "9442"}}
    spec: {containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}], volumes: [{name: remora-disks, csi: {driver: remora.dev, volumeAttributes: {kind: disks}}}, {name: data, csi: {driver: remora.dev, volumeAttributes: {kind: mount, volume: data}}}], initContainers: [{name: remora, image: 'remora-storage/remora:0.3.0', args: [sidecar, --mode=node, '--volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every', --disks=/remora/disks, '--holder=unix:/remora/disks/run/node.sock', '--authority=unix:/remora/disks/run/node.sock', '--keys=unix:/remora/disks/run/node.sock', '--listen=:9440'], env: [{name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}, {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}, {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}], resources: {requests: {cpu: 50m, memory: 64Mi}}, restartPolicy: Always, volumeMounts: [{name: remora-disks, mountPath: /remora/disks}], readinessProbe: {exec: {command: [/bin/remora-init, ready, "09440"]}, timeoutSeconds: 30, periodSeconds: 30, failureThreshold: 1}, lifecycle: {postStart: {exec: {command: [/bin/remora-init, ready, "9440"]}}}, securityContext: {capabilities: {drop: [ALL]}, privileged: false, runAsUser: 65534, runAsGroup: 65534, runAsNonRoot: true, readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, seccompProfile: {type: RuntimeDefault}}}]}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: old}
spec:
  template:
    metadata: {labels: {app: web}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi, config.linkerd.io/skip-outbound-ports: "9442", remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","data"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}', traffic.sidecar.istio.io/excludeOutboundPorts: "9442"}}
    spec: {containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}], volumes: [{name: remora-disks, csi: {driver: remora.dev, volumeAttributes: {kind: disks}}}, {name: data, csi: {driver: remora.dev, volumeAttributes: {kind: mount, volume: data}}}], initContainers: [{name: remora, image: 'remora-storage/remora:0.3.0', args: [sidecar, --mode=node, '--volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every', --disks=/remora/disks, '--holder=unix:/remora/disks/run/node.sock', '--authority=unix:/remora/disks/run/node.sock', '--keys=unix:/remora/disks/run/node.sock', '--listen=:9440'], env: [{name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}, {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}, {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}], resources: {requests: {cpu: 50m, memory: 64Mi}}, restartPolicy: Always, volumeMounts: [{name: remora-disks, mountPath: /remora/disks}], readinessProbe: {exec: {command: [/bin/remora-init, ready, "09440"]}, timeoutSeconds: 30, periodSeconds: 30, failureThreshold: 1}, lifecycle: {postStart: {exec: {command: [/bin/remora-init, ready, "9440"]}}}, securityContext: {capabilities: {drop: [ALL]}, privileged: false, runAsUser: 65534, runAsGroup: 65534, runAsNonRoot: true, readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, seccompProfile: {type: RuntimeDefault}}}]}
---
apiVersion: apps.kruise.io/v1beta1
kind: StatefulSet
metadata: {name: kruise, annotations: {remora.dev/volumes: data, kustomize: writes it at both places}}
spec:
  template:
    metadata: {labels: {app: web}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi, config.linkerd.io/skip-outbound-ports: "9442", remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","data"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}', traffic.sidecar.istio.io/excludeOutboundPorts: "9442"}}
    spec: {containers: [{name: app, image: web, volumeMounts: [{name: data, mountPath: /data}]}], volumes: [{name: remora-disks, csi: {driver: remora.dev, volumeAttributes: {kind: disks}}}, {name: data, csi: {driver: remora.dev, volumeAttributes: {kind: mount, volume: data}}}], initContainers: [{name: remora, image: 'remora-storage/remora:0.3.0', args: [sidecar, --mode=node, '--volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every', --disks=/remora/disks, '--holder=unix:/remora/disks/run/node.sock', '--authority=unix:/remora/disks/run/node.sock', '--keys=unix:/remora/disks/run/node.sock', '--listen=:9440'], env: [{name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}, {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}, {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}], resources: {requests: {cpu: 50m, memory: 64Mi}}, restartPolicy: Always, volumeMounts: [{name: remora-disks, mountPath: /remora/disks}], readinessProbe: {exec: {command: [/bin/remora-init, ready, "09440"]}, timeoutSeconds: 30, periodSeconds: 30, failureThreshold: 1}, lifecycle: {postStart: {exec: {command: [/bin/remora-init, ready, "9440"]}}}, securityContext: {capabilities: {drop: [ALL]}, privileged: false, runAsUser: 65534, runAsGroup: 65534, runAsNonRoot: true, readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, seccompProfile: {type: RuntimeDefault}}}]}
---
apiVersion: monitoring.coreos.com/v1
kind: Prometheus
metadata: {name: k8s}
spec: {podMetadata: {annotations: {remora.dev/volumes: prometheus-k8s-db}}}
---
apiVersion: v1
kind: Service
metadata: {name: web, annotations: {remora.dev/volumes: data}}
---
apiVersion: v1
kind: Namespace
metadata: {name: shop, labels: {remora.dev/injection: enabled}}
---
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: DeploymentConfig
  metadata: {name: composed}
  spec:
    strategy: {type: Recreate}
    template:
      metadata: {labels: {app: db}, annotations: {remora.dev/volumes: data, data.remora.dev/size: 1Gi, config.linkerd.io/skip-outbound-ports: "9442", remora.dev/status: '{"revision":"1","mode":"node","containers":["remora"],"volumes":["data"],"added":["remora-disks","data"],"annotations":["config.linkerd.io/skip-outbound-ports","traffic.sidecar.istio.io/excludeOutboundPorts"]}', traffic.sidecar.istio.io/excludeOutboundPorts: "9442"}}
      spec: {containers: [{name: app, image: db, volumeMounts: [{name: data, mountPath: /data}]}], volumes: [{name: remora-disks, csi: {driver: remora.dev, volumeAttributes: {kind: disks}}}, {name: data, csi: {driver: remora.dev, volumeAttributes: {kind: mount, volume: data}}}], initContainers: [{name: remora, image: 'remora-storage/remora:0.3.0', args: [sidecar, --mode=node, '--volume=name=data,size=1073741824,class=replicated,replicas=3,sealing=on,trace=every', --disks=/remora/disks, '--holder=unix:/remora/disks/run/node.sock', '--authority=unix:/remora/disks/run/node.sock', '--keys=unix:/remora/disks/run/node.sock', '--listen=:9440'], env: [{name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}, {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}, {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}], resources: {requests: {cpu: 50m, memory: 64Mi}}, restartPolicy: Always, volumeMounts: [{name: remora-disks, mountPath: /remora/disks}], readinessProbe: {exec: {command: [/bin/remora-init, ready, "09440"]}, timeoutSeconds: 30, periodSeconds: 30, failureThreshold: 1}, lifecycle: {postStart: {exec: {command: [/bin/remora-init, ready, "9440"]}}}, securityContext: {capabilities: {drop: [ALL]}, privileged: false, runAsUser: 65534, runAsGroup: 65534, runAsNonRoot: true, readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, seccompProfile: {type: RuntimeDefault}}}]}
