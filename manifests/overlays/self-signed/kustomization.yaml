# For evaluation. The webhook generates its own CA and certificate, stores them in a Secret, and
# writes the CA certificate into its webhook configurations. rbac.yaml grants the write access that
# this requires.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../base
- rbac.yaml
patches:
- target: {kind: Deployment, name: remora-webhook}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --self-signed}
