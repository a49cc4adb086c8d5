# Lets the sidecars of a namespace reach Remora's keepers (docs/operate/replication.md#network). Apply it only
# where egress is already restricted: a pod that a policy selects may send only what some policy allows.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: remora
spec:
  podSelector: {}
  policyTypes: [Egress]
  egress:
    - to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: remora-system
      ports:
        - {protocol: TCP, port: 9442}
    # Spans go to a collector, which the sidecar finds by DNS. Adapt these two rules to your cluster.
    - to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: tracing
      ports:
        - {protocol: TCP, port: 4317}
        - {protocol: TCP, port: 4318}
    - to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: kube-system
      ports:
        - {protocol: UDP, port: 53}
        - {protocol: TCP, port: 53}
