# One injector: the webhook Deployment, its Service and PodDisruptionBudget, and the webhook
# configurations. ../../overlays/canary installs a second injector from these files.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- webhook.yaml
- webhooks.yaml
