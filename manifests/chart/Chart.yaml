apiVersion: v2
name: remora
description: Replicated storage for Kubernetes, served by a sidecar in each pod
type: application
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.30.0-0"
