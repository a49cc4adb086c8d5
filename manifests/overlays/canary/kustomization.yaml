# A second injector, for testing another version (docs/reference/components.md#webhook). It handles the namespaces and
# pods labeled remora.dev/revision=canary. The default injector must be installed too, and ignores
# them. The canary has its own self-signed certificate.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../base/injector
- rbac.yaml
nameSuffix: -canary
labels: [{pairs: {app.kubernetes.io/name: remora-webhook-canary}, includeSelectors: true}]
patches:
- target: {kind: Deployment}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --self-signed}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --revision=canary}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --service=remora-webhook-canary}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --secret=remora-webhook-canary-tls}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --configuration=remora-canary}
# Each webhook is registered twice: for everything in a labeled namespace, and for labeled pods in
# any opted-in namespace.
- target: {kind: MutatingWebhookConfiguration}
  patch: |
    - {op: remove, path: /webhooks/4} # the default revision handles strategies, guards, classes and schedules
    - {op: remove, path: /webhooks/3}
    - {op: remove, path: /webhooks/2}
    - {op: copy, from: /webhooks/0, path: /webhooks/-}
    - {op: copy, from: /webhooks/1, path: /webhooks/-}
    - {op: replace, path: /webhooks/0/namespaceSelector/matchExpressions/1, value: {key: remora.dev/revision, operator: In, values: [canary]}}
    - {op: replace, path: /webhooks/1/namespaceSelector/matchExpressions/1, value: {key: remora.dev/revision, operator: In, values: [canary]}}
    - {op: replace, path: /webhooks/2/name, value: labelled.pods.remora.dev}
    - {op: replace, path: /webhooks/3/name, value: labelled.workloads.remora.dev}
    - {op: remove, path: /webhooks/2/namespaceSelector/matchExpressions/1}
    - {op: remove, path: /webhooks/3/namespaceSelector/matchExpressions/1}
    - {op: replace, path: /webhooks/2/objectSelector/matchExpressions/1, value: {key: remora.dev/revision, operator: In, values: [canary]}}
    - {op: replace, path: /webhooks/3/objectSelector/matchExpressions/0, value: {key: remora.dev/revision, operator: In, values: [canary]}}
- target: {kind: ValidatingWebhookConfiguration}
  patch: |
    - {op: copy, from: /webhooks/0, path: /webhooks/-}
    - {op: copy, from: /webhooks/1, path: /webhooks/-}
    - {op: copy, from: /webhooks/2, path: /webhooks/-}
    - {op: replace, path: /webhooks/0/namespaceSelector/matchExpressions/1, value: {key: remora.dev/revision, operator: In, values: [canary]}}
    - {op: replace, path: /webhooks/1/namespaceSelector/matchExpressions/1, value: {key: remora.dev/revision, operator: In, values: [canary]}}
    - {op: replace, path: /webhooks/2/namespaceSelector/matchExpressions/1, value: {key: remora.dev/revision, operator: In, values: [canary]}}
    - {op: replace, path: /webhooks/3/name, value: labelled.pods.remora.dev}
    - {op: replace, path: /webhooks/4/name, value: labelled.skipped.pods.remora.dev}
    - {op: replace, path: /webhooks/5/name, value: labelled.workloads.remora.dev}
    - {op: remove, path: /webhooks/3/namespaceSelector/matchExpressions/1}
    - {op: remove, path: /webhooks/4/namespaceSelector/matchExpressions/1}
    - {op: remove, path: /webhooks/5/namespaceSelector/matchExpressions/1}
    - {op: replace, path: /webhooks/3/objectSelector/matchExpressions/0, value: {key: remora.dev/revision, operator: In, values: [canary]}}
    - {op: replace, path: /webhooks/4/objectSelector/matchExpressions/0, value: {key: remora.dev/revision, operator: In, values: [canary]}}
    - {op: replace, path: /webhooks/5/objectSelector/matchExpressions/0, value: {key: remora.dev/revision, operator: In, values: [canary]}}
