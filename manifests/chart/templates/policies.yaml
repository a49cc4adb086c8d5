# The API server enforces these policies itself, even if the Remora webhook is missing or another
# mutating webhook runs after it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: injected.remora.dev}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods], scope: Namespaced}]
  matchConditions:
  - name: asks-for-volumes
    expression: >-
      has(object.metadata.annotations) && 'remora.dev/volumes' in object.metadata.annotations &&
      !('remora.dev/inject' in object.metadata.annotations && object.metadata.annotations['remora.dev/inject'] == 'false') &&
      !(has(object.metadata.labels) && 'remora.dev/inject' in object.metadata.labels && object.metadata.labels['remora.dev/inject'] == 'false')
  validations:
  - expression: "'remora.dev/status' in object.metadata.annotations"
    message: >-
      the pod asks for Remora volumes and was not injected, so it would lose its data; allowed: pods that the Remora webhook has
      processed, which excludes those of kube-system and of Remora's namespace; fix: kubectl label namespace NAME
      remora.dev/injection=enabled; if it has that label, check that the MutatingWebhookConfiguration remora exists
  - expression: >-
      !('remora.dev/status' in object.metadata.annotations) || !object.metadata.annotations['remora.dev/status'].contains('"containers":["remora"]') ||
      (has(object.spec.initContainers) && object.spec.initContainers.exists(c, c.name == 'remora' && has(c.restartPolicy) && c.restartPolicy == 'Always'))
    message: >-
      another mutating webhook removed the sidecar "remora" or its restartPolicy Always, so the pod would never start;
      fix: configure that webhook to skip init containers named remora (kubectl get mutatingwebhookconfigurations)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: injected.remora.dev}
spec: {policyName: injected.remora.dev, validationActions: [Deny]}
---
# The policy above would reject the pods of an annotated workload in a namespace that has not opted in.
# This one tells the user who applies the workload. Updates that keep the pod template are allowed.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: not-opted-in.remora.dev}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - {apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments, statefulsets, daemonsets], scope: Namespaced}
    - {apiGroups: [batch], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [jobs, cronjobs], scope: Namespaced}
  variables:
  - {name: template, expression: "object.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template"}
  validations:
  - expression: >-
      !variables.template.metadata.?annotations[?'remora.dev/volumes'].hasValue() ||
      variables.template.metadata.?annotations[?'remora.dev/inject'].orValue('') == 'false' ||
      variables.template.metadata.?labels[?'remora.dev/inject'].orValue('') == 'false' ||
      request.operation == 'UPDATE' &&
      variables.template == (object.kind == 'CronJob' ? oldObject.spec.jobTemplate.spec.template : oldObject.spec.template)
    messageExpression: >-
      'the pod template has the annotation remora.dev/volumes, but its pods would get no volumes, because the namespace has not ' +
      'opted in; fix: kubectl label namespace ' + request.namespace + ' --overwrite remora.dev/injection=enabled'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: not-opted-in.remora.dev}
spec:
  policyName: not-opted-in.remora.dev
  validationActions: [Deny]
  matchResources:
    namespaceSelector:
      matchExpressions: [{key: remora.dev/injection, operator: NotIn, values: [enabled]}]
---
# This policy warns about mistyped namespace labels. Such a label does not enable injection, and the
# resulting pod error ("volumeMounts[0].name: Not found") does not point to the cause.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: labels.remora.dev}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [namespaces], scope: Cluster}]
  matchConditions:
  - {name: labelled, expression: "has(object.metadata.labels) && object.metadata.labels.exists(k, k.startsWith('remora.dev/'))"}
  validations:
  - expression: "!('remora.dev/injection' in object.metadata.labels) || object.metadata.labels['remora.dev/injection'] in ['enabled', 'disabled']"
    message: "the label remora.dev/injection has an unknown value, so injection is not enabled; fix: kubectl label namespace NAME --overwrite remora.dev/injection=enabled"
  - expression: "!('remora.dev/privileged' in object.metadata.labels) || object.metadata.labels['remora.dev/privileged'] == 'allowed'"
    message: "the label remora.dev/privileged has an unknown value, so privileged sidecars are not allowed; fix: kubectl label namespace NAME --overwrite remora.dev/privileged=allowed"
  - expression: "object.metadata.labels.all(k, !k.startsWith('remora.dev/') || k in ['remora.dev/injection', 'remora.dev/privileged', 'remora.dev/metrics', 'remora.dev/revision', 'remora.dev/selftest'])"
    message: "unknown remora.dev label on a namespace; allowed: remora.dev/injection=enabled, remora.dev/privileged=allowed, remora.dev/metrics=allowed, remora.dev/revision"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: labels.remora.dev}
spec:
  policyName: labels.remora.dev
  validationActions: [Warn]
