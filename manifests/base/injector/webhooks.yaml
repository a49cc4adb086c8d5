# What reaches the webhook: in namespaces with the label remora.dev/injection=enabled, pods and workloads that mention Remora. The
# conditions (Kubernetes 1.30) leave all others alone, so a pod without annotations, or with one that says no, starts even while
# the webhook is down; a pod that asks for volumes waits for it (Fail), because without them it would write into the void.
# A revision other than the default has its own configurations, and takes what carries the label remora.dev/revision
# (../../overlays/canary).
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: remora}
webhooks:
- name: pods.remora.dev
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: remora-system, name: remora-webhook, path: /mutate-pods}}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods], scope: Namespaced}]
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
  # Keys in another case are none of ours, but somebody means them: they are refused, not ignored. A status is an earlier injection,
  # which an opt-out takes away.
  - name: asks
    expression: >-
      has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.lowerAscii().contains('remora.dev/')) &&
      ('remora.dev/status' in object.metadata.annotations || !('remora.dev/inject' in object.metadata.annotations) ||
      object.metadata.annotations['remora.dev/inject'] != 'false')
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  sideEffects: None
  timeoutSeconds: 5
# The API server wants a volume for every mount of a template; a missing one becomes an emptyDir, which the pods' injection replaces. Without the
# webhook such a template would be refused anyway (volumeMounts[0].name: Not found), so Fail costs nobody anything, and says whose webhook is away.
# And a StatefulSet is made without the claims in whose place Remora volumes come: afterwards they could not go. A template whose volume takes the place
# of another claim gets that one's size, so that its pods do not need the claim any more.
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
# A class or schedule that is wrong would stop its pods at their next start, or its snapshots. Nothing is changed: it stands here to be
# asked before the schema, whose errors say neither what is allowed nor the fix. Updates of a Volume, and of a claim that a Volume
# replaces, are refused if they would have no effect.
- name: objects.remora.dev
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: remora-system, name: remora-webhook, path: /validate-objects}}
  rules:
  - {apiGroups: [remora.dev], apiVersions: [v1alpha1], operations: [CREATE, UPDATE], resources: [volumeclasses, snapshotschedules]}
  - {apiGroups: [remora.dev], apiVersions: [v1alpha1], operations: [UPDATE], resources: [volumes]}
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
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: remora}
webhooks:
# No label for inject=false: whoever says no to injection and brings a sidecar or a volume of the driver all the same is looked at.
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
  # Of a running pod only what is looked at: the sidecar's image, our annotations, ephemeral containers. Controllers write finalizers, labels and owners
  # into pods, and a Job never ends if it cannot.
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
# Only to say in an event why a pod was left alone; nobody waits for that.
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
# Advice for who applies a workload. The pods are refused for the same reasons, so nothing gets through while the webhook is away;
# and controllers that update workloads must not wait for it.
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
