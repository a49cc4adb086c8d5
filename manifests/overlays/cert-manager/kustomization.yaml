# cert-manager issues and renews the webhook's certificate, and injects the CA certificate into the
# webhook configurations.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../base
- certificate.yaml
patches:
- target: {kind: Deployment, name: remora-webhook}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --tls-dir=/tls}
    - op: add
      path: /spec/template/spec/containers/0/volumeMounts
      value: [{name: tls, mountPath: /tls, readOnly: true}]
    - op: add
      path: /spec/template/spec/volumes
      value: [{name: tls, secret: {secretName: remora-webhook-tls, defaultMode: 0444}}]
- target: {group: admissionregistration.k8s.io, name: remora|00-remora-mesh}
  patch: |
    - op: add
      path: /metadata/annotations/cert-manager.io~1inject-ca-from
      value: remora-system/remora-webhook
