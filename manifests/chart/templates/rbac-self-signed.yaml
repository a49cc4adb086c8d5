{{- if eq .Values.certificate "self-signed" }}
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
subjects: [{kind: ServiceAccount, name: remora-webhook, namespace: {{ .Release.Namespace }}}]
---
# RBAC cannot restrict create by resource name. Read access is limited to the webhook's own Secret,
# because this namespace also holds volume keys.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: remora-webhook-self-signed, namespace: {{ .Release.Namespace }}}
rules:
- {apiGroups: [""], resources: [secrets], verbs: [create]}
- {apiGroups: [""], resources: [secrets], resourceNames: [remora-webhook-tls], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: remora-webhook-self-signed, namespace: {{ .Release.Namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: remora-webhook-self-signed}
subjects: [{kind: ServiceAccount, name: remora-webhook, namespace: {{ .Release.Namespace }}}]
{{- end }}
