# A kind cluster for docs/start/quickstart.md: kind create cluster --config examples/kind/cluster.yaml
# The control plane's node is tainted and stores no replica, so three replicas need three workers.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
nodes:
  - role: control-plane
  - role: worker
  - role: worker
  - role: worker
