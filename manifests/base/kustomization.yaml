# The base contains everything except the webhook's certificate, which comes from an overlay:
# ../overlays/cert-manager or ../overlays/self-signed.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- namespace.yaml
- quota.yaml
- crd-volumeclasses.yaml
- crd-volumes.yaml
- crd-snapshots.yaml
- crd-reports.yaml
- csidriver.yaml
- claims.yaml
- rbac-node.yaml
- rbac-controller.yaml
- rbac-webhook.yaml
- rbac-users.yaml
- rbac-openshift.yaml
- node.yaml
- keeper.yaml
- controller.yaml
- injector
- webhooks-mesh.yaml
- policies.yaml
- policies-copies.yaml
- policies-accounts.yaml
- snapshots.yaml
