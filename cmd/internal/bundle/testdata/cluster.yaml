# Every value with SECRET must stay out of a bundle. The objects of a kind are sorted by UID.
- {apiVersion: v1, kind: Secret, metadata: {uid: s, name: SECRET, namespace: shop}}
- {apiVersion: v1, kind: ConfigMap, metadata: {uid: m, name: SECRET, namespace: shop}}
- apiVersion: v1
  kind: Pod
  metadata:
    uid: p1
    name: db-0
    namespace: shop
    annotations:
      kubectl.kubernetes.io/last-applied-configuration: '{env: SECRET}'
      token: SECRET
      remora.dev/status: '{replaced: /SECRET}'
      data.remora.dev/size: 2Gi
    managedFields: [{manager: kubectl, fieldsV1: {SECRET: {}}}]
  spec:
    initContainers:
    - {name: remora, args: [sidecar, --mode=node], env: [{name: OTEL_EXPORTER_OTLP_HEADERS, value: SECRET}]}
    containers:
    - name: app
      command: [SECRET]
      args: [SECRET]
      workingDir: /SECRET
      terminationMessagePath: /SECRET
      env: [{name: SECRET, value: SECRET}]
      readinessProbe: {httpGet: {port: 80, httpHeaders: [{name: Authorization, value: SECRET}]}}
      lifecycle: {preStop: {exec: {command: [SECRET]}}}
      volumeMounts: [{name: data, mountPath: /SECRET, subPath: SECRET}]
      volumeDevices: [{name: disk, devicePath: /SECRET}]
    ephemeralContainers: [{name: debug, command: [SECRET]}]
    volumes:
    - {name: data, persistentVolumeClaim: {claimName: data-db-0}}
    - {name: host, hostPath: {path: /SECRET}}
    - {name: files, secret: {secretName: tls, items: [{key: SECRET, path: SECRET}]}}
    - {name: inline, csi: {driver: smb.example, volumeAttributes: {password: SECRET}}}
  status:
    message: SECRET
    initContainerStatuses: [{name: remora, state: {running: {}}, lastState: {terminated: {reason: OOMKilled}}}]
    containerStatuses:
    - name: app
      state: {waiting: {message: SECRET}}
      lastState: {terminated: {message: SECRET}}
      volumeMounts: [{name: data, mountPath: /SECRET}]
- apiVersion: v1
  kind: Pod
  metadata: {uid: p2, name: webhook-1, namespace: remora-system, labels: {app.kubernetes.io/name: remora-webhook}}
  spec:
    containers:
    - {name: webhook, args: [--otlp-variable=A=SECRET, --otlp-variable, B=SECRET, '--otlp=https://u:SECRET@collector']}
    - {name: proxy, args: [SECRET]}
  status: {containerStatuses: [{name: webhook, state: {running: {}}}, {name: proxy, state: {running: {}}}]}
- {apiVersion: v1, kind: Pod, metadata: {uid: p3, name: SECRET, namespace: shop}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {uid: d, name: remora-webhook, namespace: remora-system, labels: {app.kubernetes.io/name: remora-webhook}}
  spec: {template: {spec: {containers: [{env: [{value: SECRET}]}]}}}
- apiVersion: v1
  kind: PersistentVolume
  metadata: {uid: v1, name: share, annotations: {remora.dev/migration: '{SECRET}'}}
  spec: {mountOptions: [password=SECRET], csi: {driver: smb.example, volumeHandle: SECRET, volumeAttributes: {a: SECRET}}}
- {apiVersion: v1, kind: PersistentVolume, metadata: {uid: v2, name: local}, spec: {local: {path: /SECRET}}, status: {message: SECRET}}
- apiVersion: v1
  kind: PersistentVolume
  metadata: {uid: v3, name: pvc-1}
  spec: {claimRef: {namespace: shop}, csi: {driver: csi.remora.dev, volumeHandle: shop/pvc-1/1}}
- {apiVersion: v1, kind: Namespace, metadata: {uid: n1, name: shop}}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {uid: c, name: smb}, parameters: {key: SECRET}, mountOptions: [SECRET]}
- apiVersion: remora.dev/v1alpha1
  kind: VolumeClass
  metadata: {uid: vc, name: backed-up}
  spec: {bucket: {url: 'https://u:SECRET@s3.example/backups', recoveryKey: SECRET, retiredKey: SECRET}}
- apiVersion: remora.dev/v1alpha1
  kind: Snapshot
  metadata: {uid: sn, name: monday, namespace: shop}
  spec: {hooks: {before: [{command: [psql, SECRET], timeout: 2m}]}}
  status: {message: 'hook before (SECRET) in pod db-0: exit code 1'}
- apiVersion: admissionregistration.k8s.io/v1
  kind: MutatingWebhookConfiguration
  metadata: {uid: w, name: mesh}
  webhooks: [{name: mesh.example, clientConfig: {url: 'https://mesh.example/SECRET'}}]
- {apiVersion: v1, kind: Event, metadata: {uid: e1, name: e1, namespace: shop}, involvedObject: {uid: p1}, reason: Unhealthy, message: SECRET}
- {apiVersion: v1, kind: Event, metadata: {uid: e2, name: e2, namespace: shop}, involvedObject: {uid: p1}, reason: FailedScheduling, message: 0/3 nodes}
- {apiVersion: v1, kind: Event, metadata: {uid: e3, name: e3, namespace: shop}, involvedObject: {uid: p3}, reason: Started, message: SECRET}
- apiVersion: v1
  kind: Event
  metadata: {uid: e4, name: e4, namespace: shop}
  source: {component: remora-node}
  message: 'volume "data" lost 1 file; affected: "/SECRET" bytes 0-1'
- {apiVersion: v1, kind: Event, metadata: {uid: e5, name: e5, namespace: remora-system}, involvedObject: {uid: p2}, reason: Unhealthy, message: probe of the webhook}
