# Generated from manifests/chart/templates/webhooks.yaml by go generate; change that file.
# In namespaces labeled remora.dev/injection=enabled, the webhook receives the pods and workloads
# that mention Remora, and the pods with claims. The match conditions (Kubernetes 1.30) exclude all
# others, so a pod that has neither, or that opts out, can start while the webhook is down. A pod
# that may need volumes is rejected until the webhook is back (failurePolicy Fail), because a sidecar
# cannot be added later.
#
# A non-default revision has its own webhook configurations and handles the objects that have the
# label remora.dev/revision (../../overlays/canary).
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: remora, annotations: {admissions.enforcer/disabled: "true"}}
webhooks:
- name: pods.remora.dev
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: remora-system, name: remora-webhook, path: /mutate-pods}}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [pods], scope: Namespaced}]
  namespaceSelector:
    matchExpressions:
    - {key: remora.dev/injection, operator: In, values: [enabled]}
    - {key: remora.dev/revision, operator: DoesNotExist}
    - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, kube-public, kube-node-lease, remora-system]}
  objectSelector:
    matchExpressions:
    - {key: remora.dev/inject, operator: NotIn, values: ["false"]}
    - {key: remora.dev/revision, operator: DoesNotExist}
  matchConditions:
  # Keys are matched case-insensitively, so that a key with wrong capitalization is rejected instead
  # of ignored. A remora.dev/status annotation comes from an earlier injection, which the webhook
  # removes if the pod opts out. A condition cannot see the StorageClass of a claim.
  - name: asks
    expression: >-
      (has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.lowerAscii().contains('remora.dev/')) ||
      has(object.spec.volumes) && object.spec.volumes.exists(v, has(v.persistentVolumeClaim) || has(v.ephemeral) ||
      has(v.csi) && v.csi.driver == 'remora.dev')) &&
      (!has(object.metadata.annotations) || 'remora.dev/status' in object.metadata.annotations ||
      !('remora.dev/inject' in object.metadata.annotations) || object.metadata.annotations['remora.dev/inject'] != 'false')
  # An update is sent only if it changes what the injection may have replaced, as a second kubectl
  # apply does. Those fields are immutable, except for the affinity of a pod with scheduling gates.
  - name: reverts
    expression: >-
      request.operation != 'UPDATE' || has(oldObject.metadata.annotations) && 'remora.dev/status' in oldObject.metadata.annotations &&
      (object.spec.?volumes != oldObject.spec.?volumes || object.spec.?affinity != oldObject.spec.?affinity ||
      object.spec.containers.map(c, c.?volumeMounts) != oldObject.spec.containers.map(c, c.?volumeMounts) ||
      object.spec.?initContainers.orValue([]).map(c, c.?volumeMounts) != oldObject.spec.?initContainers.orValue([]).map(c, c.?volumeMounts))
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  sideEffects: None
  timeoutSeconds: 5
# This webhook changes the pod templates of workloads in three ways:
#
# - The API server requires a volume for every volume mount. The webhook adds an emptyDir for each
#   missing volume, and pod injection replaces the emptyDir later.
# - A StatefulSet is created without the claim templates that Remora volumes replace, because claim
#   templates cannot be removed later.
# - If a volume replaces an existing claim, the claim's size is written into the template, so that
#   the pods no longer need the claim.
#
# Without the webhook, a template with a missing volume would be rejected anyway
# ("volumeMounts[0].name: Not found"). So failurePolicy Fail costs nothing, and its error names the
# webhook that is unavailable.
- name: workloads.remora.dev
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: remora-system, name: remora-webhook, path: /mutate-workloads}}
  rules:
  - {apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments, statefulsets, daemonsets], scope: Namespaced}
  - {apiGroups: [batch], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [jobs, cronjobs], scope: Namespaced}
  namespaceSelector:
    matchExpressions:
    - {key: remora.dev/injection, operator: In, values: [enabled]}
    - {key: remora.dev/revision, operator: DoesNotExist}
    - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, kube-public, kube-node-lease, remora-system]}
  objectSelector:
    matchExpressions: [{key: remora.dev/revision, operator: DoesNotExist}]
  matchConditions:
  - name: asks
    expression: >-
      [(object.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template).metadata].exists(m,
      has(m.annotations) && 'remora.dev/volumes' in m.annotations)
  - name: volumes-differ
    expression: >-
      [(object.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template).metadata].exists(m,
      has(m.annotations) && m.annotations.exists(k, k.endsWith('.remora.dev/replaces'))) ||
      [(object.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template).spec].exists(p,
      ((has(p.containers) ? p.containers : []) + (has(p.initContainers) ? p.initContainers : [])).exists(c, has(c.volumeMounts) && c.volumeMounts.exists(m,
      !(has(p.volumes) && p.volumes.exists(v, v.name == m.name)) &&
      !(has(object.spec.volumeClaimTemplates) && object.spec.volumeClaimTemplates.exists(t, t.metadata.name == m.name)))))
  failurePolicy: Fail
  sideEffects: None
  timeoutSeconds: 5
# An invalid VolumeClass would block its pods at their next start, and an invalid SnapshotSchedule
# would stop taking snapshots. This webhook only validates. It is registered as a mutating webhook
# so that it runs before schema validation, whose errors give neither the allowed values nor a fix.
# It also rejects updates that would have no effect, to a Volume or to a claim that a Volume
# replaces, and keeps a VolumeClass that is still needed.
- name: objects.remora.dev
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: remora-system, name: remora-webhook, path: /validate-objects}}
  rules:
  - {apiGroups: [remora.dev], apiVersions: [v1alpha1], operations: [CREATE, UPDATE], resources: [volumeclasses, snapshotschedules]}
  - {apiGroups: [remora.dev], apiVersions: [v1alpha1], operations: [UPDATE], resources: [volumes]}
  - {apiGroups: [remora.dev], apiVersions: [v1alpha1], operations: [DELETE], resources: [volumeclasses]}
  - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [persistentvolumeclaims]}
  objectSelector:
    matchExpressions: [{key: remora.dev/revision, operator: DoesNotExist}]
  matchConditions:
  - name: changes
    expression: request.operation != 'UPDATE' || !has(object.spec) || object.spec != oldObject.spec
  - name: not-by-remora
    expression: request.kind.kind != 'Volume' || !request.userInfo.username.startsWith('system:serviceaccount:remora-system:')
  - name: claim-modified
    expression: >-
      request.kind.kind != 'PersistentVolumeClaim' || object.spec.resources != oldObject.spec.resources ||
      has(object.spec.volumeAttributesClassName) && (!has(oldObject.spec.volumeAttributesClassName) ||
      object.spec.volumeAttributesClassName != oldObject.spec.volumeAttributesClassName)
  failurePolicy: Ignore
  sideEffects: None
  timeoutSeconds: 5
# This webhook holds back the drain of a node until the controller releases its guard pod. It does
# not see the evictions of other pods.
- name: guards.remora.dev
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: remora-system, name: remora-webhook, path: /mutate-evictions}}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods/eviction], scope: Namespaced}]
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: remora-system}}
  matchConditions: [{name: guard, expression: "request.name.startsWith('remora-guard-')"}]
  failurePolicy: Fail
  sideEffects: None
  timeoutSeconds: 5
# This webhook makes a Deployment stop its old pod before it starts the new one, if its volumes allow
# only one writer. Its failures are ignored, because the node plugin then makes the new pod wait.
- name: strategy.remora.dev
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: remora-system, name: remora-webhook, path: /mutate-strategy}}
  rules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments], scope: Namespaced}]
  namespaceSelector:
    matchExpressions:
    - {key: remora.dev/injection, operator: In, values: [enabled]}
    - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, kube-public, kube-node-lease, remora-system]}
  matchConditions:
  - name: rolls
    expression: >-
      object.spec.strategy.type == 'RollingUpdate' && (request.operation == 'CREATE' ||
      object.spec.template != oldObject.spec.template || object.spec.strategy != oldObject.spec.strategy)
  - name: has-volumes
    expression: >-
      has(object.spec.template.metadata.annotations) && 'remora.dev/volumes' in object.spec.template.metadata.annotations ||
      has(object.spec.template.spec.volumes) && object.spec.template.spec.volumes.exists(v, has(v.persistentVolumeClaim))
  failurePolicy: Ignore
  sideEffects: None
  timeoutSeconds: 5
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: remora, annotations: {admissions.enforcer/disabled: "true"}}
webhooks:
# This webhook does not exclude pods labeled remora.dev/inject=false. A pod that opts out but
# declares its own sidecar or a volume of the Remora CSI driver must still be validated.
- name: pods.remora.dev
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: remora-system, name: remora-webhook, path: /validate-pods}}
  rules:
  - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [pods], scope: Namespaced}
  - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [pods/ephemeralcontainers], scope: Namespaced}
  namespaceSelector: &namespaces
    matchExpressions:
    - {key: remora.dev/injection, operator: In, values: [enabled]}
    - {key: remora.dev/revision, operator: DoesNotExist}
    - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, kube-public, kube-node-lease, remora-system]}
  objectSelector: &revision
    matchExpressions: [{key: remora.dev/revision, operator: DoesNotExist}]
  matchConditions:
  - name: ours
    expression: >-
      (has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.lowerAscii().contains('remora.dev/')) &&
      !('remora.dev/inject' in object.metadata.annotations && object.metadata.annotations['remora.dev/inject'] == 'false') &&
      !(has(object.metadata.labels) && 'remora.dev/inject' in object.metadata.labels && object.metadata.labels['remora.dev/inject'] == 'false')) ||
      (has(object.spec.volumes) && object.spec.volumes.exists(v, has(v.csi) && v.csi.driver == 'remora.dev')) ||
      (has(object.spec.initContainers) && object.spec.initContainers.exists(c, c.name == 'remora'))
  # Updates are validated only if they change the sidecar's image, Remora's annotations or the
  # ephemeral containers. Controllers must be able to update finalizers, labels and owner references
  # while the webhook is down, or a Job would never complete.
  - name: changes
    expression: >-
      request.operation != 'UPDATE' || (has(request.subResource) && request.subResource == 'ephemeralcontainers') ||
      (has(object.spec.initContainers) && object.spec.initContainers.exists(c, c.name == 'remora' &&
      !oldObject.spec.initContainers.exists(o, o.name == c.name && o.image == c.image))) ||
      (has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.contains('remora.dev/') &&
      !(has(oldObject.metadata.annotations) && k in oldObject.metadata.annotations && oldObject.metadata.annotations[k] == object.metadata.annotations[k]))) ||
      (has(oldObject.metadata.annotations) && oldObject.metadata.annotations.exists(k, k.contains('remora.dev/') &&
      !(has(object.metadata.annotations) && k in object.metadata.annotations)))
  failurePolicy: Fail
  sideEffects: NoneOnDryRun
  timeoutSeconds: 5
# This webhook only records an event that explains why a pod was not injected. It never blocks the
# pod.
- name: skipped.pods.remora.dev
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: remora-system, name: remora-webhook, path: /validate-pods}}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods], scope: Namespaced}]
  namespaceSelector: *namespaces
  objectSelector: *revision
  matchConditions:
  - name: says-no
    expression: >-
      has(object.metadata.annotations) && 'remora.dev/inject' in object.metadata.annotations && object.metadata.annotations['remora.dev/inject'] == 'false' &&
      !(has(object.spec.volumes) && object.spec.volumes.exists(v, has(v.csi) && v.csi.driver == 'remora.dev')) &&
      !(has(object.spec.initContainers) && object.spec.initContainers.exists(c, c.name == 'remora'))
  failurePolicy: Ignore
  sideEffects: NoneOnDryRun
  timeoutSeconds: 1
# This webhook gives early feedback to the user who applies a workload. Its failures are ignored,
# because controllers that update workloads must not be blocked by it. That is safe: the pods are
# subject to the same checks, so nothing invalid runs while the webhook is unavailable.
- name: workloads.remora.dev
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: remora-system, name: remora-webhook, path: /validate-workloads}}
  rules:
  - {apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments, statefulsets, daemonsets], scope: Namespaced}
  - {apiGroups: [batch], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [jobs, cronjobs], scope: Namespaced}
  namespaceSelector: *namespaces
  objectSelector: *revision
  matchConditions:
  - name: annotated
    expression: >-
      [object.metadata, (object.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template).metadata].exists(m,
      has(m.annotations) && m.annotations.exists(k, k.lowerAscii().contains('remora.dev/')))
  failurePolicy: Ignore
  sideEffects: None
  timeoutSeconds: 5
