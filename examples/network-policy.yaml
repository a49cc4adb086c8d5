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
