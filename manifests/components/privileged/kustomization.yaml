# Privileged mode is for clusters that do not permit the node plugin (docs/operate/privileged.md). Sidecars
# mount their own volumes, in namespaces where an administrator allows it. Add this component to any
# overlay:
#   components: [../../components/privileged]
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
- rbac.yaml
patches:
- target: {kind: Deployment, name: remora-webhook}
  patch: |
    - {op: test, path: /spec/template/spec/containers/0/args/1, value: --mode=node}
    - {op: replace, path: /spec/template/spec/containers/0/args/1, value: --mode=privileged}
- {patch: '{$patch: delete, apiVersion: apps/v1, kind: DaemonSet, metadata: {name: remora-node, namespace: remora-system}}'}
- {patch: '{$patch: delete, apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: remora.dev}}'}
- {patch: '{$patch: delete, apiVersion: v1, kind: ServiceAccount, metadata: {name: remora-node, namespace: remora-system}}'}
- {patch: '{$patch: delete, apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: remora-node}}'}
- {patch: '{$patch: delete, apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: remora-node}}'}
- {patch: '{$patch: delete, apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: remora-node, namespace: remora-system}}'}
- {patch: '{$patch: delete, apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: remora-node, namespace: remora-system}}'}
- {patch: '{$patch: delete, apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: remora-node-openshift, namespace: remora-system}}'}
- target: {labelSelector: app.kubernetes.io/component=copies}
  patch: '{$patch: delete, apiVersion: v1, kind: Any, metadata: {name: any}}'
