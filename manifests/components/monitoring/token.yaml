# The keepers and the controller serve the metrics of tenants only to a client with this permission.
# The token can read metrics and nothing else.
apiVersion: v1
kind: ServiceAccount
metadata: {name: remora-metrics, namespace: remora-system}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Secret
metadata:
  name: remora-metrics
  namespace: remora-system
  annotations: {kubernetes.io/service-account.name: remora-metrics}
type: kubernetes.io/service-account-token
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: remora-metrics}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: remora-metrics}
subjects: [{kind: ServiceAccount, name: remora-metrics, namespace: remora-system}]
