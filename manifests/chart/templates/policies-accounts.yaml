# These policies limit what Remora's service accounts may write, where RBAC cannot (docs/operate/security.md).
{{- if eq .Values.mode "node" }}
# The namespace allows privileged pods, so whoever may create any pod in it controls every node.
# The controller only needs guards. Their image is not checked, because it changes during an upgrade.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: guard-pods.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [pods]}]
  matchConditions:
  - {name: the-controller, expression: "request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:remora-controller'"}
  - {name: own-namespace, expression: "request.namespace == '{{ .Release.Namespace }}'"}
  variables:
  - {name: containers, expression: "object.spec.containers + object.spec.?initContainers.orValue([])"}
  validations:
  - expression: >-
      [object, oldObject].all(pod, pod == null || pod.metadata.name.startsWith('remora-guard-') &&
      pod.metadata.?labels[?'app.kubernetes.io/name'].orValue('') == 'remora-guard')
    reason: Forbidden
    message: >-
      in its own namespace, the controller may only create and update guard pods; allowed: the name remora-guard-NODE
      with the label app.kubernetes.io/name=remora-guard
  # An older controller gives guards its own account until the upgrade has replaced it.
  - expression: "object.spec.?serviceAccountName.orValue('') in ['remora-guard', 'remora-controller']"
    reason: Forbidden
    message: a guard pod must use the service account remora-guard
  - expression: >-
      !object.spec.?hostNetwork.orValue(false) && !object.spec.?hostPID.orValue(false) && !object.spec.?hostIPC.orValue(false) &&
      variables.containers.all(c, c.?ports.orValue([]).all(port, port.?hostPort.orValue(0) == 0)) &&
      object.spec.?volumes.orValue([]).all(v, has(v.emptyDir) || has(v.projected) || has(v.downwardAPI) || has(v.configMap) || has(v.secret))
    reason: Forbidden
    message: >-
      a guard pod may not use the node's namespaces, ports or storage; fix: if a mutating webhook adds them, configure it to
      skip pods with the label app.kubernetes.io/name=remora-guard
  - expression: >-
      variables.containers.all(c, !c.?securityContext.?privileged.orValue(false) &&
      size(c.?securityContext.?capabilities.?add.orValue([])) == 0 &&
      c.?securityContext.?procMount.orValue('Default') == 'Default') &&
      ([object.spec] + variables.containers).all(s, s.?securityContext.?seLinuxOptions.?type.orValue('container_t') == 'container_t' &&
      s.?securityContext.?seccompProfile.?type.orValue('') != 'Unconfined' &&
      s.?securityContext.?appArmorProfile.?type.orValue('') != 'Unconfined' &&
      !s.?securityContext.?windowsOptions.?hostProcess.orValue(false))
    reason: Forbidden
    message: >-
      a guard pod may not be privileged, add capabilities or turn off its confinement; fix: if a mutating webhook does that,
      configure it to skip pods with the label app.kubernetes.io/name=remora-guard
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: guard-pods.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec: {policyName: guard-pods.remora.dev, validationActions: [Deny]}
---
# Changing the image of a container runs any code with that container's privileges.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: pod-images.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [pods]}]
  matchConditions:
  - {name: the-controller, expression: "request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:remora-controller'"}
  validations:
  - expression: >-
      object.spec.containers.map(c, c.image) == oldObject.spec.containers.map(c, c.image) &&
      object.spec.?initContainers.orValue([]).all(c, c.name == 'remora' && !c.?securityContext.?privileged.orValue(false) ||
      oldObject.spec.initContainers.exists(old, old.name == c.name && old.image == c.image))
    reason: Forbidden
    message: the controller may only change the image of an unprivileged sidecar (the init container remora)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: pod-images.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec: {policyName: pod-images.remora.dev, validationActions: [Deny]}
---
# Kubernetes fills a Secret of type kubernetes.io/service-account-token with the token of any service
# account in its namespace. A key that an administrator has restored by hand can have the type Opaque.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: key-secrets.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE, DELETE], resources: [secrets]}]
  matchConditions:
  - {name: the-controller, expression: "request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:remora-controller'"}
  variables:
  - {name: secret, expression: "request.operation == 'DELETE' ? oldObject : object"}
  validations:
  - expression: >-
      variables.secret.metadata.name.startsWith('volume-') && variables.secret.type in ['remora.dev/volume-key', 'Opaque'] ||
      request.namespace == 'remora-keys' && variables.secret.metadata.name == 'controller-identity' && variables.secret.type == 'Opaque'
    reason: Forbidden
    message: >-
      the controller may only write its own Secrets; allowed: volume-ID of type remora.dev/volume-key, and
      remora-keys/controller-identity
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: key-secrets.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec: {policyName: key-secrets.remora.dev, validationActions: [Deny]}
---
{{- end }}
# A webhook with a self-signed certificate creates a Secret and publishes its CA. RBAC names that Secret
# for the verb update, but cannot for create. A canary has the same service account, so this policy is
# installed with every kind of certificate.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: webhook-certificate.remora.dev}
spec:
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [secrets]}
    - apiGroups: [admissionregistration.k8s.io]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations]
  matchConditions:
  - {name: the-webhook, expression: "request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:remora-webhook'"}
  validations:
  - expression: >-
      request.kind.kind != 'Secret' || object.type == 'kubernetes.io/tls' &&
      authorizer.group('').resource('secrets').namespace(request.namespace).name(object.metadata.name).check('update').allowed()
    reason: Forbidden
    message: >-
      the webhook may only create the Secret for its certificate; allowed: the type kubernetes.io/tls, with a name that the
      Role remora-webhook-self-signed lists
  - expression: >-
      request.kind.kind == 'Secret' || size(object.webhooks) == size(oldObject.webhooks) &&
      object.webhooks.all(hook, oldObject.webhooks.exists(old, hook.name == old.name && hook.?rules == old.?rules &&
      hook.?namespaceSelector == old.?namespaceSelector && hook.?objectSelector == old.?objectSelector &&
      hook.?matchConditions == old.?matchConditions && hook.failurePolicy == old.failurePolicy &&
      hook.clientConfig.?service == old.clientConfig.?service && hook.clientConfig.?url == old.clientConfig.?url))
    reason: Forbidden
    message: the webhook may not change which requests it receives, or their destination; allowed are changes of caBundle
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: webhook-certificate.remora.dev}
spec: {policyName: webhook-certificate.remora.dev, validationActions: [Deny]}
