# Generated from manifests/chart/templates/rbac-self-signed.yaml by go generate; change that file.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: remora-webhook-self-signed}
rules:
- apiGroups: [admissionregistration.k8s.io]
  resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations]
  resourceNames: [remora, 00-remora-mesh]
  verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: remora-webhook-self-signed}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: remora-webhook-self-signed}
subjects: [{kind: ServiceAccount, name: remora-webhook, namespace: remora-system}]
---
# RBAC cannot restrict create by resource name. Read access is limited to the webhook's own Secret,
# because this namespace also holds volume keys.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: remora-webhook-self-signed, namespace: remora-system}
rules:
- {apiGroups: [""], resources: [secrets], verbs: [create]}
- {apiGroups: [""], resources: [secrets], resourceNames: [remora-webhook-tls], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: remora-webhook-self-signed, namespace: remora-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: remora-webhook-self-signed}
subjects: [{kind: ServiceAccount, name: remora-webhook, namespace: remora-system}]
