{{- if eq .Values.mode "node" }}
# Roles and the admission policy for snapshots (docs/backup/snapshots.md).
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: remora-edit
  labels: {rbac.authorization.k8s.io/aggregate-to-edit: "true", app.kubernetes.io/component: copies}
rules:
- {apiGroups: [remora.dev], resources: [snapshots, snapshotschedules], verbs: [get, list, watch, create, update, patch, delete]}
---
# The installation does not bind this role. To enable snapshot hooks in a namespace, bind the role
# to the controller there.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-hooks, labels: {app.kubernetes.io/component: copies}}
rules:
- {apiGroups: [""], resources: [pods/exec], verbs: [get, create]}
---
# Only users who may exec into pods may create or change a spec that has hooks. Every change to such
# a spec is checked, because a different selector would run the hooks in different pods. The
# controller is exempt, because it copies hooks from SnapshotSchedules to Snapshots.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: hooks.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [remora.dev], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: [snapshots, snapshotschedules]}]
  matchConditions:
  - {name: not-the-controller, expression: "request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:remora-controller'"}
  validations:
  - expression: >-
      !has(object.spec.hooks) || oldObject != null && object.spec == oldObject.spec ||
      authorizer.group('').resource('pods').subresource('exec').namespace(request.namespace).check('create').allowed()
    reason: Forbidden
    message: hooks run commands in pods, and you may not exec into the pods of this namespace; remove spec.hooks, or ask an administrator for the pods/exec permission
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: hooks.remora.dev, labels: {app.kubernetes.io/component: copies}}
spec: {policyName: hooks.remora.dev, validationActions: [Deny]}
{{- end }}
