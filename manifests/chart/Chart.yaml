apiVersion: v2
name: remora
description: Replicated storage for Kubernetes, served by a sidecar in each pod
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.30.0-0"
