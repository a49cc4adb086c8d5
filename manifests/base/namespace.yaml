apiVersion: v1
kind: Namespace
metadata:
  name: remora-system
  labels:
    # The node plugin is privileged because it mounts file systems. No other container in this
    # namespace is privileged, and tenants' pods do not need to be.
    pod-security.kubernetes.io/enforce: privileged
    pod-security.kubernetes.io/warn: privileged
