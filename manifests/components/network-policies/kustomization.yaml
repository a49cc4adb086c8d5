# A NetworkPolicy for Remora's own pods (docs/operate/replication.md#network). Add this component to any
# overlay:
#   components: [../../components/network-policies]
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
- networkpolicies.yaml
