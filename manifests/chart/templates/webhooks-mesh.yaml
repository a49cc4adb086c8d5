# This webhook only adds the annotations that keep replication out of a service mesh. The API server
# calls configurations in the order of their names, and those of Istio and Linkerd must come later.
#
# It receives the same pods as pods.remora.dev, and also those of other revisions. Failures are ignored,
# because the webhook of an earlier release lacks this path during an upgrade and after a rollback.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: 00-remora-mesh{{ template "remora.webhookAnnotations" . }}}
webhooks:
- name: mesh.remora.dev
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: {{ .Release.Namespace }}, name: remora-webhook, path: /mesh}{{ template "remora.caBundle" . }}}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods], scope: Namespaced}]
  namespaceSelector:
    matchExpressions:
    - {key: remora.dev/injection, operator: In, values: [enabled]}
    - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, kube-public, kube-node-lease, {{ .Release.Namespace }}]}
  objectSelector:
    matchExpressions: [{key: remora.dev/inject, operator: NotIn, values: ["false"]}]
  matchConditions:
  - name: asks
    expression: >-
      (has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.lowerAscii().contains('remora.dev/')) ||
      has(object.spec.volumes) && object.spec.volumes.exists(v, has(v.persistentVolumeClaim) || has(v.ephemeral) ||
      has(v.csi) && v.csi.driver == 'remora.dev')) &&
      (!has(object.metadata.annotations) || 'remora.dev/status' in object.metadata.annotations ||
      !('remora.dev/inject' in object.metadata.annotations) || object.metadata.annotations['remora.dev/inject'] != 'false')
  failurePolicy: Ignore
  sideEffects: None
  timeoutSeconds: 5
