# Privileged mode with a self-signed webhook certificate, for evaluation.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../self-signed
components:
- ../../components/privileged
