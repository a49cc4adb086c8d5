# Privileged mode has no node plugin to relay the metrics of sidecars. Add this component beside
# ../monitoring, so that Prometheus scrapes them directly.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [podmonitor.yaml]
